//! Answers `CONFIG GET`, and records slow requests for `SLOWLOG`.
//!
//! Both concern only this node. `Service::answer` calls `answer_settings`, and the connection calls
//! `note_time` after each request that it has served.

use core::time::Duration;

use resp::decode::Args;
use resp::encode::Encoder;

use super::Service;
use crate::io::slow_log;
use crate::state::command::{self, Command, settings};
use crate::state::store::STRING_BYTES_MAX;

impl Service<'_> {
    /// Answers `CONFIG GET` for the patterns in `names`. This supplies the node's variable
    /// settings, and `settings::answer` adds the fixed ones.
    pub(super) fn answer_settings(&self, names: Args<'_>, encoder: &mut Encoder<'_>) {
        let current: [(_, &dyn ToString); _] = [
            ("maxmemory", &self.node.quota.max()),
            ("notify-keyspace-events", &self.engine.hub().notifications()),
            ("proto-max-bulk-len", &STRING_BYTES_MAX),
            (
                "slowlog-log-slower-than",
                &self.engine.slow_log().threshold_micros(),
            ),
            ("slowlog-max-len", &slow_log::LEN_MAX),
        ];
        settings::answer(names, &current, encoder);
    }

    /// Adds a request to the slow log if it was slow, unless it may contain a password.
    pub(crate) fn note_time(&self, args: Args<'_>, took: Duration) {
        let log = self.engine.slow_log();
        // `AUTH` and `HELLO` are session commands, and an invalid request may be a mistyped `AUTH`.
        if log.is_slow(took) && !matches!(command::parse(args), Err(_) | Ok(Command::Session(_))) {
            let client = (self.client.address, self.session.name());
            log.add(took, &Vec::from_iter(args.iter()), Some(client));
        }
    }
}
