//! The open file limit, and the number of clients that it allows.
//!
//! Each connection is an open file. With none left, peers could not connect, snapshots could not be
//! written, and an operator could not query the node. So clients get what remains after everything
//! else is reserved, and an excess client gets an error instead of hanging. The server calls
//! [`clients_max`] once, before it opens its client port.

use anyhow::{Context, bail};
use rlimit::Resource;
use tracing::warn;

/// The most clients at a time.
const CLIENTS_MAX: usize = 10_000;
/// With room for fewer clients than this, a server is of no use.
const CLIENTS_MIN: usize = 16;
/// The files reserved for the journal, snapshots, standard streams, listening sockets, and
/// connections that are about to be refused.
const OWN_MAX: usize = 64;
/// The files for connections from and to other shards. They count when the limit is raised. But
/// under a low limit they are not taken from the clients, because an unsharded group has no such
/// connections.
const SHARDS_MAX: usize = 768;

/// Raises the open file limit as far as needed and allowed. Returns how many clients fit beside
/// `others_max` other connections. Each client takes `per_client` files: two if its requests are
/// forwarded.
///
/// # Errors
/// The limit leaves room for too few clients.
pub fn clients_max(others_max: usize, per_client: usize) -> anyhow::Result<usize> {
    let wanted = u64::try_from(CLIENTS_MAX * per_client + OWN_MAX + SHARDS_MAX + others_max)?;
    let (current, _) = Resource::NOFILE
        .get()
        .context("cannot ask how many files may be open")?;
    let limit = if current < wanted {
        // If the system refuses, the current limit stays.
        rlimit::increase_nofile_limit(wanted).unwrap_or(current)
    } else {
        current
    };

    let clients = clients_within(
        usize::try_from(limit).unwrap_or(usize::MAX),
        others_max,
        per_client,
    );
    if clients < CLIENTS_MIN {
        let least = CLIENTS_MIN * per_client + OWN_MAX + others_max;
        bail!(
            "at most {limit} files may be open, which is too few: allow at least {least}, for example with `ulimit -n {least}`"
        );
    }
    if clients < CLIENTS_MAX {
        warn!(
            "at most {limit} files may be open: room for {clients} clients, not for {CLIENTS_MAX}"
        );
    }
    Ok(clients)
}

/// How many clients fit below a limit of open files.
fn clients_within(limit: usize, others_max: usize, per_client: usize) -> usize {
    let available = limit.saturating_sub(others_max).saturating_sub(OWN_MAX);
    (available / per_client).min(CLIENTS_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_get_what_the_others_leave() {
        assert_eq!(clients_within(1_000_000, 352, 1), CLIENTS_MAX);
        assert_eq!(
            clients_within(CLIENTS_MAX + OWN_MAX + 352, 352, 1),
            CLIENTS_MAX
        );
        assert_eq!(clients_within(1024, 352, 1), 1024 - 352 - OWN_MAX);
        assert_eq!(clients_within(1024, 352, 2), (1024 - 352 - OWN_MAX) / 2);
        assert_eq!(clients_within(300, 352, 1), 0);
    }
}
