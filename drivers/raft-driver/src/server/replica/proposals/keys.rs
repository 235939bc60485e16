//! Refuses the commands whose idempotency key [has expired](super::attempts).
//!
//! A command may wait long for a leader. So its key is checked when it arrives, and again whenever
//! it is about to be proposed, forwarded or retransmitted.

use clocks::Duration;

use super::attempts::{Attempts, HOSTED_KEYS_MAX, KEYS_MAX};
use super::{Proposals, Queued};
use crate::server::Error;
use crate::server::calls::call::Reply;
use crate::server::format::envelope;
use crate::server::replica::env::Env;

/// For how long a key may be sent again. The cluster counts until the leader stamps the retry, so
/// some time is left for the way there.
fn retry_time(env: &Env) -> Duration {
    let retention = Duration::from(env.settings.key_retention);
    retention.saturating_sub(env.stall_timeout().min(retention.saturating_div(4)))
}

/// Whether this is a command whose key must not be sent any more.
pub(super) fn has_expired(attempts: &mut Attempts, env: &Env, payload: &[u8]) -> bool {
    envelope::key_in(payload)
        .is_some_and(|key| attempts.is_expired(key, env.real(), retry_time(env)))
}

impl Proposals {
    /// Tracks the call of a command that has just arrived, if it has a key, or refuses it.
    pub(in crate::server::replica) fn note_key(
        &mut self,
        env: &Env,
        payload: &[u8],
        reply: &Reply,
    ) {
        let Some(key) = envelope::key_in(payload) else {
            return;
        };
        self.check_key(env, payload, reply);
        let keys_max = if env.is_hosted() {
            HOSTED_KEYS_MAX
        } else {
            KEYS_MAX
        };
        self.attempts.begin(key, env.real(), reply, keys_max);
    }

    /// Fails the calls of queued commands whose key has expired.
    pub(super) fn check_keys(&mut self, env: &Env, queued: &Queued) {
        match queued {
            _ if self.attempts.is_empty() => {}
            Queued::Local(proposal) => self.check_key(env, &proposal.bytes, &proposal.reply),
            Queued::Bundle(bundle) => {
                for (payload, reply) in bundle.commands() {
                    self.check_key(env, payload, reply);
                }
            }
            Queued::Forwarded(..) => {}
        }
    }

    fn check_key(&mut self, env: &Env, payload: &[u8], reply: &Reply) {
        if has_expired(&mut self.attempts, env, payload) {
            reply.fail(Error::KeyExpired);
        }
    }
}
