//! XXH64, the crate's default hash for byte strings. `Key::of` uses it.
//!
//! The constants and rotations are those of the xxHash specification, and so are the terms: the
//! input is consumed in *stripes* of 32 bytes, by four accumulators that are called *lanes*.

// The five primes of the specification.
const P1: u64 = 0x9e37_79b1_85eb_ca87;
const P2: u64 = 0xc2b2_ae3d_27d4_eb4f;
const P3: u64 = 0x1656_67b1_9e37_79f9;
const P4: u64 = 0x85eb_ca77_c2b2_ae63;
const P5: u64 = 0x27d4_eb2f_1656_67c5;

/// XXH64 `[Collet12]`, the 64-bit xxHash (not XXH3). It is fast, and uniform in all 64 bits.
///
/// Different seeds give independent hash functions. A seed does not protect against attacks, so use
/// [`sip24`](super::sip24) for keys from untrusted clients.
///
/// ```
/// use hashring::hash::xx64;
///
/// assert_eq!(xx64(0, b""), 0xef46_db37_51d8_e999);
/// assert_ne!(xx64(0, b"user:42"), xx64(1, b"user:42"));
/// ```
#[must_use]
pub const fn xx64(seed: u64, bytes: &[u8]) -> u64 {
    let mut rest = bytes;
    let mut hash = seed.wrapping_add(P5);
    if bytes.len() >= 32 {
        (hash, rest) = stripes(seed, bytes);
    }
    hash = hash.wrapping_add(bytes.len() as u64);

    // Mix in the bytes after the last stripe: eight at a time, then four, then one at a time.
    while let Some((word, after)) = rest.split_first_chunk::<8>() {
        hash ^= round(0, u64::from_le_bytes(*word));
        hash = hash.rotate_left(27).wrapping_mul(P1).wrapping_add(P4);
        rest = after;
    }
    if let Some((word, after)) = rest.split_first_chunk::<4>() {
        hash ^= (u32::from_le_bytes(*word) as u64).wrapping_mul(P1);
        hash = hash.rotate_left(23).wrapping_mul(P2).wrapping_add(P3);
        rest = after;
    }
    while let Some((byte, after)) = rest.split_first() {
        hash ^= (*byte as u64).wrapping_mul(P5);
        hash = hash.rotate_left(11).wrapping_mul(P1);
        rest = after;
    }

    // The final avalanche makes every output bit depend on every input bit.
    hash = (hash ^ (hash >> 33)).wrapping_mul(P2);
    hash = (hash ^ (hash >> 29)).wrapping_mul(P3);
    hash ^ (hash >> 32)
}

/// Hashes all complete 32-byte stripes in four independent lanes, and returns the hash so far
/// and the remaining bytes.
const fn stripes(seed: u64, bytes: &[u8]) -> (u64, &[u8]) {
    let mut rest = bytes;
    let mut a = seed.wrapping_add(P1).wrapping_add(P2);
    let mut b = seed.wrapping_add(P2);
    let mut c = seed;
    let mut d = seed.wrapping_sub(P1);
    while let Some((stripe, after)) = rest.split_first_chunk::<32>() {
        // The pattern always matches. It splits the stripe without a bounds check that could panic.
        if let ([w, x, y, z], _) = stripe.as_chunks::<8>() {
            a = round(a, u64::from_le_bytes(*w));
            b = round(b, u64::from_le_bytes(*x));
            c = round(c, u64::from_le_bytes(*y));
            d = round(d, u64::from_le_bytes(*z));
        }
        rest = after;
    }

    let hash = a
        .rotate_left(1)
        .wrapping_add(b.rotate_left(7))
        .wrapping_add(c.rotate_left(12))
        .wrapping_add(d.rotate_left(18));
    (merge(merge(merge(merge(hash, a), b), c), d), rest)
}

/// Mixes one word of input into a lane.
const fn round(lane: u64, word: u64) -> u64 {
    lane.wrapping_add(word.wrapping_mul(P2))
        .rotate_left(31)
        .wrapping_mul(P1)
}

/// Mixes the final value of a lane into the hash.
const fn merge(hash: u64, lane: u64) -> u64 {
    (hash ^ round(0, lane)).wrapping_mul(P1).wrapping_add(P4)
}
