//! Keeps calls away from a state that [may be wrong](crate::server::replica::divergence).
//!
//! After it was outvoted, a node holds its calls, because the comparison after its start decides
//! soon. A split lasts until an operator acts. So the application's calls are refused at once then,
//! and the operator's go on.

use super::Verifier;
use crate::server::apply::applier::StateAccess;
use crate::server::calls::call::Reply;
use crate::server::channels::mailbox::{Mail, Request};
use crate::server::format::envelope;
use crate::server::{Error, Waiting};

impl Verifier {
    /// Whether a call must not reach the state now.
    #[inline]
    pub(in crate::server::replica) fn must_intercept(&self, mail: &Mail) -> bool {
        self.divergence.is_suspect() && needs_state(mail, self.divergence.is_split())
    }

    /// Refuses such a call, or holds it until the next verdict.
    #[cold]
    pub(in crate::server::replica) fn intercept(&mut self, mail: Mail) {
        if !self.divergence.is_split() {
            return self.held.push(mail);
        }
        for call in mail.calls().into_iter().flat_map(|(calls, _)| calls) {
            call.fail(Error::Unavailable(Waiting::StatesDiffer));
        }
    }

    /// Frees the held calls that have ended.
    pub(in crate::server::replica) fn purge(&mut self) {
        let is_open = |(calls, _): (&[Reply], _)| calls.iter().any(|call| !call.is_done());
        self.held.retain(|mail| mail.calls().is_some_and(is_open));
    }
}

/// Whether the answer to a call comes from this node's state.
fn needs_state(mail: &Mail, is_split: bool) -> bool {
    match mail {
        Mail::Commands(..) => true,
        Mail::Call(request, ..) => match request {
            Request::Command(payload) => !(is_split && envelope::is_internal(payload)),
            Request::Read(access) | Request::LocalRead(access) => {
                !(is_split && matches!(access, StateAccess::Backup(_)))
            }
            Request::AboveQuota(_) | Request::Deferred(_) => true,
            Request::Inspect(_)
            | Request::Snapshot
            | Request::Verify
            | Request::Add(..)
            | Request::Create
            | Request::StopCheck(..) => false,
        },
        Mail::Done(_) | Mail::Shutdown => false,
    }
}
