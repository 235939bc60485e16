//! What the members of the treasury and their clerk share: the keys, the service, and the lines
//! that a member reads and writes.

pub mod keys;
pub mod ledger;
pub mod line;

use std::time;

use pbft_core::{Group, Instant, Replica};

/// The size of the group, which tolerates one Byzantine member.
pub const MEMBERS: u8 = 4;
/// The members and the clerk.
pub const PARTIES: usize = MEMBERS as usize + 1;
/// The longest command or result.
pub const COMMAND_BYTES: usize = 16;
/// The longest frame.
pub const FRAME_BYTES: usize = Replica::<keys::Keyring, 1, 8, 1, COMMAND_BYTES>::FRAME_BYTES;

/// Each run draws new keys, so all runs can use one identifier.
pub fn group() -> Group {
    Group::new(1, MEMBERS).expect("four members are a group")
}

/// Bytes from the operating system's generator.
pub fn random<const L: usize>() -> anyhow::Result<[u8; L]> {
    let mut bytes = [0; L];
    getrandom::fill(&mut bytes).map_err(anyhow::Error::msg)?;
    Ok(bytes)
}

/// The time since the process has started.
pub struct Clock(time::Instant);

impl Clock {
    /// Starts at zero.
    pub fn start() -> Clock {
        Clock(time::Instant::now())
    }

    /// The monotonic time.
    pub fn now(&self) -> Instant {
        Instant::from_micros(self.0.elapsed().as_micros() as u64)
    }

    /// How long a socket may wait. It takes no timeout of zero.
    pub fn until(&self, at: Option<Instant>) -> time::Duration {
        let micros = at.map_or(1_000_000, |at| at.saturating_since(self.now()).as_micros());
        time::Duration::from_micros(micros.max(1))
    }
}
