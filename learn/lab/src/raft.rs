//! What the experiments on a Raft cluster have in common.

use clocks::Duration;
use simulator::stage::Setting;

/// A cluster with fast disks, whose election timeouts lie between `timeout` and twice that.
pub(crate) fn setting(hosts: usize, latency: (Duration, Duration), timeout: Duration) -> Setting {
    Setting {
        hosts,
        latency,
        election_timeout: (timeout, timeout.saturating_mul(2)),
        heartbeat: timeout.saturating_div(4),
        write: (Duration::from_micros(100), Duration::from_micros(300)),
    }
}
