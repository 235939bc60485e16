//! Steps of a scenario that were impossible, and why.

use super::Played;
use crate::world::World;
use crate::world::decision::Decision;
use crate::world::happening::What;

/// How the note of a skipped step begins in a trace.
const SKIPPED: &str = "skipped ";

impl What {
    /// The step and the reason, if this is the note of a skipped step.
    pub(crate) fn skipped(&self) -> Option<&str> {
        match self {
            What::Words(words) if words.starts_with(SKIPPED) => Some(words),
            _ => None,
        }
    }
}

impl Played {
    /// The index of each step that was skipped, and why. Empty unless the trace was kept.
    pub fn skipped(&self) -> impl Iterator<Item = (usize, &str)> {
        let steps = (0..self.happened.len()).filter(|step| !self.happened[*step]);
        let notes = self.world.trace().happenings().iter();
        steps.zip(notes.filter_map(|happening| happening.what.skipped()))
    }
}

impl World {
    pub(super) fn note_skipped(&mut self, decision: &Decision) {
        let reason = self.obstacle(decision);
        let host = decision.host().filter(|host| *host < self.hosts.len());
        self.trace.note(self.now, host.unwrap_or(0), || {
            let step = decision.to_string();
            let step = step.split_whitespace().collect::<Vec<_>>().join(" ");
            What::Words(format!("{SKIPPED}`{step}`: {reason}"))
        });
    }

    fn obstacle(&self, decision: &Decision) -> &'static str {
        if decision.hosts().any(|host| host >= self.hosts.len()) {
            return "there is no such host";
        }
        let raft = decision
            .host()
            .and_then(|host| self.hosts[host].raft.as_ref());
        match (decision, raft) {
            (Decision::Image(_) | Decision::Rewind, _) => "it needs an injected fault",
            (Decision::Wipe(_), _) => "there is no cluster to join",
            (Decision::Store(_) | Decision::Fail(..), _) => "no write is pending",
            (Decision::Restart(_), None) => "the node is frozen",
            (_, None) => "the node is down",
            (Decision::Restart(_) | Decision::Rot(_), _) => "the node is running",
            (Decision::Deliver(_), _) => "no such message is in flight",
            (_, Some(raft)) if !raft.is_leader() => "the node is not the leader",
            _ => "it changes nothing",
        }
    }
}
