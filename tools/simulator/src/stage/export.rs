//! Exports a scripted run as a [`scenario`](crate::scenario), to replay, draw or shrink it.

use crate::oracle::Violation;
use crate::scenario::{Expected, Knobs, Scenario, Step};
use crate::stage::{Setting, Stage};
use crate::world::decision::Decision;
use crate::world::happening::What;
use crate::world::trace::Verbosity;

impl Stage {
    /// Like [`settled`](Stage::settled), but records every decision for [`story`](Stage::story),
    /// and limits frames to `frame_bytes`. Such a stage cannot be [watched](Stage::watch).
    ///
    /// # Errors
    ///
    /// As [`settled`](Stage::settled).
    pub fn recorded(setting: Setting, frame_bytes: usize, seed: u64) -> Result<Self, Violation> {
        let swarm = setting.with_frames(frame_bytes);
        Stage::begin(swarm, seed, Verbosity::Decisions)?.settle()
    }

    /// The scenario of a [recorded](Stage::recorded) stage, given its seed and its outcome.
    ///
    /// Every delivery, disk write and cut link has its own line. A pause has none: the events that
    /// it delayed simply come later. A scenario cannot express
    /// [requested snapshots](Stage::compact), or [harness faults](Stage::sabotage) that were
    /// enabled during the run.
    pub fn story(&self, seed: u64, ended: Option<&Violation>) -> Scenario {
        let mut steps = Vec::new();
        for happening in self.world.trace().happenings() {
            let What::Decided(decision) = &happening.what else {
                continue;
            };
            let is_undone = |step: &mut Step| {
                *decision == Decision::Heal
                    && step.at == Some(happening.at)
                    && matches!(step.decision, Decision::Cut(..) | Decision::Heal)
            };
            // Mending one link heals all and cuts the others again. The last such round suffices.
            while steps.pop_if(is_undone).is_some() {}
            steps.push(Step {
                at: Some(happening.at),
                decision: decision.clone(),
            });
        }
        Scenario {
            about: Vec::new(),
            mutant: None,
            knobs: Knobs::of(seed, self.world.swarm(), self.world.sabotage),
            steps,
            expected: ended.map_or(Expected::Sound, |found| Expected::Violation(found.oracle)),
            outcome: String::new(),
        }
    }
}

#[cfg(test)]
mod tests {
    use clocks::Duration;

    use super::*;
    use crate::stage::tests::SETTING;
    use crate::world::swarm::FRAME_BYTES_MAX;

    #[test]
    fn an_exported_scenario_replays_the_run() {
        let mut stage = Stage::recorded(SETTING, FRAME_BYTES_MAX, 8).unwrap();
        let part = Duration::from_millis(400);
        let old = stage.leader().unwrap();
        stage.propose(old, b"one").unwrap();
        stage.advance(part).unwrap();
        stage.split(&[old]);
        stage.propose(old, b"two").unwrap();
        stage.advance(part).unwrap();
        stage.heal();
        stage.crash((old + 1) % 3);
        stage.advance(part).unwrap();
        stage.restart((old + 1) % 3);
        stage.step_clock(old, 3_600_000_000);
        stage.advance(part).unwrap();
        let story = stage.story(8, None).to_string();
        assert_eq!(story.matches(" cut ").count(), 4);
        assert_eq!(story.matches(" heal\n").count(), 1);
        let story = Scenario::parse(&story).unwrap();
        let played = story.play();
        assert_eq!(played.violation, None);
        let logs = |world: &crate::World| {
            let machines = world.hosts.iter().filter_map(|host| host.raft.as_ref());
            let logs = machines.map(|raft| (raft.term(), raft.last(), raft.commit(), raft.role()));
            logs.collect::<Vec<_>>()
        };
        assert_eq!(logs(&played.world), logs(&stage.world));
        assert_eq!(logs(&stage.world).len(), 3);
    }
}
