//! Checks that the hosts of a scenario can start with its options.

use clocks::{Duration, Instant};
use raft_core::error::ConfigError;

use crate::scenario::{Knobs, ParseError};
use crate::world::host::{Machine, checked_config};
use crate::world::memory::{Memory, WINDOW_BYTES_MAX};

/// The largest frame and the largest padding of a snapshot. Buffers of these sizes are allocated.
const BYTES_MAX: u64 = 1 << 20;
/// The longest election timeout. The simulator's other times are multiples of it.
const ELECTION_TIMEOUT_MAX: Duration = Duration::from_millis(3_600_000);

/// Why the options do not work.
pub(super) struct Refusal {
    /// The options that can be the cause, the most likely one first.
    keywords: &'static [&'static str],
    what: String,
}

impl Refusal {
    /// Names the line to blame, given the number and the keyword of each line with an option.
    pub(super) fn at(self, options: &[(usize, String)]) -> ParseError {
        let find = |keyword: &&str| options.iter().rfind(|(_, other)| other == keyword);
        let (line, what) = match self.keywords.iter().find_map(find) {
            Some((line, keyword)) => (*line, format!("{keyword}: {}", self.what)),
            None => (1, self.what),
        };
        ParseError { line, what }
    }
}

pub(super) fn check(knobs: &Knobs) -> Result<(), Refusal> {
    let refuse = |keywords, what| Err(Refusal { keywords, what });
    if knobs.padding > BYTES_MAX {
        return refuse(&["padding"], format!("at most {BYTES_MAX} bytes"));
    }
    if !(0..=1_000_000).contains(&knobs.clock_rate) {
        return refuse(&["clock-rate"], "0 to 1000000 millionths".into());
    }
    let swarm = knobs.swarm();
    for host in 0..knobs.hosts {
        let size = swarm.size(host);
        if size.election_timeout.0.max(knobs.election_timeout) > ELECTION_TIMEOUT_MAX {
            let what = "a timeout is at most an hour".into();
            return refuse(&["election-timeout", "size"], what);
        }
        if size.window_bytes > WINDOW_BYTES_MAX {
            let what = format!("a window has at most {WINDOW_BYTES_MAX} bytes");
            return refuse(&["window", "size"], what);
        }
        if swarm.frame_bytes_max() as u64 > BYTES_MAX {
            let what = format!("a frame has at most {BYTES_MAX} bytes");
            return refuse(&["frame", "size"], what);
        }
        let config = match checked_config(host, &swarm) {
            Ok(config) => config,
            Err(error) => return refuse(causes(error), error.to_string()),
        };
        let memory = Memory::new(size.window_bytes);
        if let Err(error) = Machine::found(config, memory, 0, Instant::default()) {
            return refuse(&["window", "frame", "size"], error.to_string());
        }
    }
    Ok(())
}

fn causes(error: ConfigError) -> &'static [&'static str] {
    match error {
        ConfigError::HeartbeatIntervalZero | ConfigError::HeartbeatTooSlow => {
            &["heartbeat", "election-timeout", "size"]
        }
        ConfigError::PersistTimeoutZero => &["persist-timeout"],
        ConfigError::FrameTooSmall { .. } => &["frame", "size"],
        ConfigError::DriftTooLarge => &["lease"],
        ConfigError::InFlightTooSmall { .. } => &["in-flight"],
        ConfigError::HoldPercentTooLarge => &["hold-compaction"],
        ConfigError::QuietTooSoon | ConfigError::QuietTooLate | ConfigError::QuietLeftOut => {
            &["quiet"]
        }
        _ => &["election-timeout", "size"],
    }
}
