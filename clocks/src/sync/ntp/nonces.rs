//! Nonces that match responses to requests.
//!
//! An attacker who guesses the nonce of an outstanding request can forge its response. A malicious
//! server sees its own nonces, and must not be able to predict those sent to other servers. That
//! rules out [`Jitter`](crate::Jitter), whose state follows from one output.

use super::Timestamp;

/// Unguessable request nonces: SipHash-2-4 `[Aumasson12]` of a counter under a secret key.
///
/// It is not `Copy`. Avoid cloning it, because a clone draws the same nonces. `Debug` omits the
/// key.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct Nonces {
    key: [u64; 2],
    /// The number of nonces drawn so far. It is the counter that is hashed.
    drawn: u64,
}

impl Nonces {
    /// Creates a generator. `seed` must be secret, random and new at every start. With a constant
    /// seed, every response can be forged.
    #[must_use]
    pub const fn new(seed: [u64; 2]) -> Self {
        Self {
            key: seed,
            drawn: 0,
        }
    }

    /// The next nonce, as a packet timestamp. It is never [`Timestamp::UNKNOWN`].
    pub fn draw(&mut self) -> Timestamp {
        self.drawn = self.drawn.wrapping_add(1);
        Timestamp::from_bits(siphash(self.key, self.drawn).max(1))
    }
}

impl core::fmt::Debug for Nonces {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("Nonces")
            .field("drawn", &self.drawn)
            .finish_non_exhaustive()
    }
}

#[cfg(feature = "defmt")]
impl defmt::Format for Nonces {
    fn format(&self, f: defmt::Formatter<'_>) {
        defmt::write!(f, "Nonces {{ drawn: {}, .. }}", self.drawn);
    }
}

/// SipHash-2-4 of the eight little-endian bytes of `word`.
fn siphash([key_0, key_1]: [u64; 2], word: u64) -> u64 {
    // These are the initialisation constants of the SipHash specification.
    let mut state = [
        key_0 ^ 0x736f_6d65_7073_6575,
        key_1 ^ 0x646f_7261_6e64_6f6d,
        key_0 ^ 0x6c79_6765_6e65_7261,
        key_1 ^ 0x7465_6462_7974_6573,
    ];
    // The message block, then the final block, whose top byte is the message length.
    for block in [word, 8 << 56] {
        state[3] ^= block;
        state = sip_round(sip_round(state));
        state[0] ^= block;
    }

    // The finalisation has four rounds.
    state[2] ^= 0xff;
    let [a, b, c, d] = sip_round(sip_round(sip_round(sip_round(state))));
    a ^ b ^ c ^ d
}

/// One `SipRound` of the specification, on its four words of state.
const fn sip_round([mut a, mut b, mut c, mut d]: [u64; 4]) -> [u64; 4] {
    a = a.wrapping_add(b);
    b = b.rotate_left(13) ^ a;
    a = a.rotate_left(32);
    c = c.wrapping_add(d);
    d = d.rotate_left(16) ^ c;
    a = a.wrapping_add(d);
    d = d.rotate_left(21) ^ a;
    c = c.wrapping_add(b);
    b = b.rotate_left(17) ^ c;
    c = c.rotate_left(32);
    [a, b, c, d]
}

#[cfg(test)]
mod tests {
    use super::siphash;

    /// A test vector of the reference implementation: key 00..0f, message 00..07.
    #[test]
    fn output_is_that_of_the_reference_implementation() {
        let key = [0x0706_0504_0302_0100, 0x0f0e_0d0c_0b0a_0908];
        assert_eq!(siphash(key, 0x0706_0504_0302_0100), 0x93f5_f579_9a93_2462);
    }
}
