//! Exports a run as a trace of the simulator, and says what the trace cannot hold.

use simulator::Bench;
use simulator::scenario::Scenario;
use simulator::world::decision::Decision;
use simulator::world::trace::Verbosity;

use crate::Play;
use crate::action::Deed;
use crate::film::{EXPORTED, NO_WRITE, WRITES, checksum};
use crate::link;
use crate::play::{FIRST_TICK, Fate};
use crate::scenario::{Kind, Story};

/// A trace, and a sentence for each thing that it lacks.
pub(crate) struct Export {
    pub(crate) text: String,
    pub(crate) lacks: Vec<String>,
}

impl Play {
    /// The run so far, as a scenario that the simulator can replay, draw and shrink.
    pub(crate) fn export(&self) -> Result<Export, String> {
        match self.story.kind {
            Kind::Raft | Kind::Narrow => Ok(self.export_raft()),
            Kind::Paxos => Err("Only Raft runs have a trace.".into()),
            Kind::Told => Ok(Export {
                text: self.story.trace.text.clone(),
                lacks: Vec::new(),
            }),
        }
    }

    fn export_raft(&self) -> Export {
        let mut cut = Cut {
            deeds: self.performed(),
            end: self.now,
            lack: None,
        };
        let is_snapshot = |deed| matches!(deed, Deed::Snapshot(_));
        cut.before(is_snapshot, "a snapshot that was requested");
        let mut scenario = self.record(&cut);
        // A trace has its injected bug from the start, which does not always change the run.
        let mut is_faithful = replays(&scenario);
        let is_bug = |deed| matches!(deed, Deed::Break(_));
        if !is_faithful && cut.before(is_bug, "a bug that was injected midway") {
            scenario = self.record(&cut);
            is_faithful = replays(&scenario);
        }
        let mut lacks = Vec::from_iter(cut.lack.take());
        if !is_faithful {
            let lack = "This trace replays as another run: its commands have other sizes.";
            lacks.push(lack.into());
        }
        lacks.extend(self.omissions(&cut).map(String::from));
        scenario.about.extend(lacks.iter().cloned());
        // It ends the header, so a copy that lacks only its beginning is refused too.
        scenario
            .about
            .push(checksum::comment(&scenario.to_string()));
        let text = scenario.to_string();
        if !link::holds(&text) {
            lacks.push("This trace is too long to be watched on this page.".into());
        }
        Export { text, lacks }
    }

    /// A sentence for each thing that happens in this part of the run, and not so in its trace.
    fn omissions(&self, cut: &Cut<'_>) -> impl Iterator<Item = &'static str> {
        let (deeds, wishes) = (cut.deeds.iter(), self.wishes.iter());
        let wishes = wishes.filter(|wish| wish.at <= cut.end);
        let is_late_bug =
            |(at, deed): &(u64, Deed)| *at > FIRST_TICK && matches!(deed, Deed::Break(_));
        let omissions = [
            (
                deeds.clone().any(is_late_bug),
                "A trace cannot switch a bug on or off midway. \
                 This one has the last setting from its start, so its run may differ.",
            ),
            (
                deeds.clone().any(|it| matches!(it.1, Deed::Pause(_))),
                "A trace does not mark a frozen node. Its events just come late.",
            ),
            (
                wishes.clone().any(|wish| wish.label.is_empty()),
                "A trace does not hold the answers to reads.",
            ),
            (
                wishes.clone().any(|wish| wish.fate == Fate::Refused),
                "A trace does not show rejected requests.",
            ),
        ];
        let omissions = omissions.into_iter();
        omissions.filter_map(|(is_omitted, words)| is_omitted.then_some(words))
    }

    /// Runs the story again, and records the simulator's decisions.
    fn record(&self, cut: &Cut<'_>) -> Scenario {
        let mut again = Play::recorded(Story {
            deeds: cut.deeds.to_vec(),
            ..self.story.clone()
        });
        let scenario_of = |play: &Play| play.group.scenario().expect("it is recorded");
        // The simulator proposes a command while it sets the group up.
        let setup = scenario_of(&again).steps.into_iter();
        let setup = setup.filter(|step| matches!(step.decision, Decision::Propose(..)));
        let mut labels = vec![NO_WRITE; setup.count()];
        again.go_to(cut.end);
        let mut scenario = scenario_of(&again);
        let writes = again.wishes.iter();
        let writes = writes.filter(|wish| !wish.label.is_empty() && wish.fate != Fate::Refused);
        labels.extend(writes.map(|wish| wish.label.as_str()));
        scenario.about = vec![
            EXPORTED.into(),
            format!("Its link is {}", link::format(&again.story, Some(cut.end))),
            format!("{WRITES} {}", labels.join(" ")),
        ];
        scenario
    }
}

/// The part of a run that is exported.
struct Cut<'a> {
    deeds: &'a [(u64, Deed)],
    end: u64,
    /// Why it ends early.
    lack: Option<String>,
}

impl Cut<'_> {
    /// Ends the part before the first such action. Returns whether there is one.
    fn before(&mut self, is_it: impl Fn(Deed) -> bool, what: &str) -> bool {
        let Some(place) = self.deeds.iter().position(|(_, deed)| is_it(*deed)) else {
            return false;
        };
        (self.end, self.deeds) = (self.deeds[place].0, &self.deeds[..place]);
        let seconds = self.end as f64 / 10_000.0;
        self.lack = Some(format!(
            "A trace cannot hold {what}, so this one ends before it, at {seconds:.3} s."
        ));
        true
    }
}

/// Whether every line happens in a replay, with the same outcome.
fn replays(scenario: &Scenario) -> bool {
    let played = scenario.play_with(Bench::ALL, Verbosity::Silent);
    played.happened.iter().all(|did| *did) && scenario.judge(played.violation.as_ref()).is_ok()
}
