//! The thread that tries a node's certificates with its peers, and the results of those *trials*.
//!
//! Open connections outlast a change of the certificates, so a mistake would otherwise show only
//! when they break, at all nodes at once. `Peers::open` starts the thread if the node has TLS.
//!
//! A member is tried at the address of its last handshake. One that this node has never reached has
//! no connection that could hide a mistake. A trial is repeated until the member accepts it, so an
//! alarm ends by itself when either node gets the right files.

use std::net::SocketAddr;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use quorum::NodeId;

use super::peers::State;
use super::probe::in_parallel;
use super::{Alarm, Peers};
use crate::sorted::SortedMap;
use crate::tls::{Tls, Verdict};

/// Anyone can make an incoming TLS handshake fail, so that causes trials at most this often.
const DOUBT_INTERVAL: Duration = Duration::from_secs(5);

/// What the trials have shown.
#[derive(Debug, Default)]
pub(super) struct Trials {
    peers: SortedMap<NodeId, Trial>,
    /// Whether this node's certificates have changed or expired since its start.
    has_changed: bool,
    has_expired: bool,
    has_unusable_files: bool,
    /// An incoming TLS handshake has failed. It may have been a member's trial of its new files.
    pub(super) is_in_doubt: bool,
}

#[derive(Debug)]
struct Trial {
    address: SocketAddr,
    is_due: bool,
    is_refused: bool,
    /// This node's files have changed, so the operator waits to read that the member accepts them.
    is_awaited: bool,
}

impl Trials {
    /// Records the address at which a handshake with `node` has succeeded.
    pub(super) fn note_address(&mut self, node: NodeId, address: SocketAddr) {
        let trial = Trial {
            address,
            // The handshake may have begun with the earlier certificates.
            is_due: self.has_changed,
            is_refused: false,
            is_awaited: self.has_changed,
        };
        self.peers.entry(node).or_insert(trial).address = address;
    }

    pub(super) fn alarms(&self) -> Vec<Alarm> {
        let refused = self.peers.iter().filter(|(_, trial)| trial.is_refused);
        let refused = refused.map(|(node, _)| Alarm::CertificateRefused(*node));
        let expired = self.has_expired.then_some(Alarm::CertificateExpired);
        let unusable = self
            .has_unusable_files
            .then_some(Alarm::CertificateUnusable);
        expired.into_iter().chain(unusable).chain(refused).collect()
    }

    /// Makes a trial due with each node, because this node's files have changed or expired.
    fn note_change(&mut self) {
        self.has_changed = true;
        for trial in self.peers.values_mut() {
            (trial.is_due, trial.is_awaited) = (true, true);
        }
    }
}

impl State {
    /// The members whose trial is due, with their addresses. Other nodes lose their alarms.
    fn due_trials(&mut self) -> Vec<(NodeId, SocketAddr)> {
        let mut due = Vec::new();
        for (node, trial) in self.trials.peers.iter_mut() {
            if !self.members.contains(node) {
                trial.is_refused = false;
            } else if trial.is_due {
                due.push((*node, trial.address));
            }
        }
        due
    }

    /// Records a verdict. Returns whether it is news for the operator.
    fn note_verdict(&mut self, node: NodeId, verdict: &Verdict) -> bool {
        let Some(trial) = self.trials.peers.get_mut(&node) else {
            return false;
        };
        let was_refused = trial.is_refused;
        trial.is_due = *verdict != Verdict::Accepted;
        trial.is_refused = match verdict {
            Verdict::Accepted => false,
            Verdict::Refused(_) => true,
            // Without a connection the member may be down, and a stranger may have its address.
            Verdict::Distrusted(_) => self.speakers.contains(node),
            // A refusal stands while the member is only slow, and ends when it is down.
            Verdict::Unknown => was_refused && self.speakers.contains(node),
        };
        let was_awaited = !trial.is_due && std::mem::take(&mut trial.is_awaited);
        was_awaited || trial.is_refused != was_refused
    }
}

/// Starts the thread, which ends when the node is dropped.
pub(super) fn start(peers: Peers, tls: Tls) -> std::io::Result<()> {
    // Each version of the files has a configuration of its own.
    let mut version = tls.for_nodes().1;
    let mut doubted_at: Option<Instant> = None;
    let run = move || {
        while peers.state().is_open() {
            let earlier = std::mem::replace(&mut version, tls.for_nodes().1);
            let has_just_expired = review_expiry(&peers, &tls);

            let mut guard = peers.state();
            let state = &mut *guard;
            state.trials.has_unusable_files = tls.has_unusable_files();
            if has_just_expired || !Arc::ptr_eq(&earlier, &version) {
                state.trials.note_change();
            }
            let may_doubt = doubted_at.is_none_or(|at| at.elapsed() >= DOUBT_INTERVAL);
            if may_doubt && std::mem::take(&mut state.trials.is_in_doubt) {
                doubted_at = Some(Instant::now());
                // The failure of a member without a connection is plain to see already.
                for (node, trial) in state.trials.peers.iter_mut() {
                    trial.is_due |= state.speakers.contains(*node);
                }
            }
            let due = state.due_trials();
            drop(guard);

            in_parallel(&due, |(node, address)| {
                try_member(&peers, &tls, *node, *address)
            });
            thread::sleep(peers.settings().redial_time_max());
        }
    };
    let thread = thread::Builder::new().name("trials".into());
    thread.spawn(run).map(drop)
}

/// Raises or ends the alarm of the expiry. Returns whether it has raised it.
fn review_expiry(peers: &Peers, tls: &Tls) -> bool {
    let has_expired = tls.has_expired();
    let had_expired = std::mem::replace(&mut peers.state().trials.has_expired, has_expired);
    let is_raised = has_expired && !had_expired;
    if is_raised {
        crate::log!(warn, "{}", Alarm::CertificateExpired);
    }
    is_raised
}

fn try_member(peers: &Peers, tls: &Tls, node: NodeId, address: SocketAddr) {
    let verdict = tls.try_with(node, address, peers.settings().timeout);
    let mut state = peers.state();
    if !state.note_verdict(node, &verdict) {
        return;
    }
    let is_refused = state
        .trials
        .peers
        .get(&node)
        .is_some_and(|it| it.is_refused);
    drop(state);
    match verdict {
        Verdict::Refused(why) | Verdict::Distrusted(why) if is_refused => {
            let alarm = Alarm::CertificateRefused(node);
            crate::log!(warn, "{alarm} (node {node} at {address}: {why})");
        }
        Verdict::Accepted => {
            crate::log!(
                info,
                "this node and node {node} accept each other's certificates"
            );
        }
        Verdict::Refused(_) | Verdict::Distrusted(_) | Verdict::Unknown => {}
    }
}
