//! The kit's reports on common mistakes in a protocol, and their use as traces.

use std::collections::HashSet;
use std::fs;

use proof_kit::*;

use crate::lock::{Laws, Lock};
use crate::synod::{ANSWERS_EARLY, Agreement, BUG, DEFAULT, PANICS, SPINS, Synod};

fn check(word: Word) -> Result<String, String> {
    run::<Synod, Agreement>(&word, &[])
}

/// Saves a text, and runs a subcommand on the file.
fn with_file(text: &str, word: fn(std::path::PathBuf) -> Word) -> Result<String, String> {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("trace.txt");
    fs::write(&file, text).unwrap();
    check(word(file))
}

fn replay(text: &str) -> Result<String, String> {
    with_file(text, |file| Word::Replay { file })
}

#[test]
fn a_panic_is_reported_with_its_trace() {
    BUG.set(PANICS);
    let report = check(Word::Storms(DEFAULT)).unwrap_err();
    assert!(
        report.contains("deliver ") && report.lines().count() < 40,
        "{report}"
    );
    assert!(replay(&report).unwrap().starts_with("no-panic: "));
}

#[test]
fn a_timer_that_does_not_advance_is_reported() {
    BUG.set(SPINS);
    let report = check(Word::Storms(Seeds::first(1))).unwrap_err();
    assert!(
        report.contains("woken 1000 times at one moment"),
        "{report}"
    );
    assert!(report.lines().count() < 10, "{report}");
}

#[test]
fn graphs_demand_no_progress_from_a_checker_that_ignores_links() {
    let report = check(Word::Graphs(DEFAULT)).unwrap();
    assert!(report.contains("`Group::is_linked`"), "{report}");
    let report = run::<Lock, Laws>(&Word::Graphs(Seeds::first(1)), &[]).unwrap();
    assert!(report.starts_with("64 link graphs"), "{report}");
}

#[test]
fn the_report_of_a_failure_is_accepted_as_a_trace() {
    BUG.set(ANSWERS_EARLY);
    let report = check(Word::Storms(DEFAULT)).unwrap_err();
    let output = format!("20 seeds gave the same run twice\n{report}").replace('\n', "\r\n");
    let format = |file| Word::Draw {
        file,
        format: Format::Text,
    };
    let picture = with_file(&output, format).unwrap();
    assert!(picture.contains("✖ agreement"), "{picture}");
}

#[test]
fn events_that_do_not_apply_are_reported() {
    let said = replay("deliver 1>0 Prepair(4)\ncrash 2\n").unwrap();
    assert!(
        said.ends_with("1 of 2 events did not apply: `deliver 1>0 Prepair(4)`"),
        "{said}"
    );
    for line in ["crash 7", "cut 0>3", "wipe 3", "deliver 3>0 Prepare"] {
        assert!(replay(line).unwrap_err().contains("the nodes 0 to 2"));
    }
    assert!(replay("\u{feff}\r\n").unwrap_err().contains("empty"));
}

/// It reports the first element of a `HashSet`, and then it is silent for ever.
#[derive(Clone)]
struct Unordered(HashSet<u32>);

impl Process for Unordered {
    type Plan = ();
    type Wish = ();
    type Fact = u32;

    fn plan(_: &mut Random) -> (usize, ()) {
        (1, ())
    }
    fn start(_: Seat<'_, ()>) -> Self {
        Unordered((0..1_000).collect())
    }
    fn handle(&mut self, _: Instant, _: Input<'_, ()>, out: &mut Out<u32>) {
        self.0.drain().take(1).for_each(|first| out.tell(first));
    }
    fn poll_timeout(&self) -> Option<Instant> {
        None
    }
    fn print(&self, _: &mut Print<'_>) {}
    fn words(_: &[u8]) -> String {
        String::new()
    }
}

#[derive(Clone, Default)]
struct NeverContent;

impl Judge<Unordered> for NeverContent {
    fn laws() -> Vec<Law> {
        Vec::new()
    }
    fn look(&mut self, _: &Group<'_, Unordered>, _: &Event<'_, Unordered>, _: &mut Court) {}
    fn is_well(&self, _: &Group<'_, Unordered>) -> bool {
        false
    }
    fn print(&self, _: &mut Print<'_>) {}
}

#[slow]
#[test]
fn iterating_over_a_hash_set_is_found() {
    let report = determinism::check::<Unordered, NeverContent>(&DEFAULT).unwrap_err();
    assert!(
        report.contains("two runs differ") && report.contains("0 reports"),
        "{report}"
    );
    determinism::check::<Synod, Agreement>(&DEFAULT).unwrap();
}

#[test]
fn a_stuck_cluster_without_timers_is_reported() {
    let history = storm::run::<Unordered, NeverContent>(1, Default::default());
    assert_eq!(history.breach.map(|breach| breach.law), Some("ends"));
}

/// It broadcasts at each start.
#[derive(Clone)]
struct Chatty {
    has_greeted: bool,
}

impl Process for Chatty {
    type Plan = ();
    type Wish = ();
    type Fact = ();

    fn plan(_: &mut Random) -> (usize, ()) {
        (5, ())
    }
    fn start(_: Seat<'_, ()>) -> Self {
        Chatty { has_greeted: false }
    }
    fn handle(&mut self, _: Instant, _: Input<'_, ()>, out: &mut Out<()>) {
        if !std::mem::replace(&mut self.has_greeted, true) {
            (0..50).for_each(|to| out.say(to % 5, &()));
        }
    }
    fn poll_timeout(&self) -> Option<Instant> {
        None
    }
    fn print(&self, _: &mut Print<'_>) {}
    fn words(_: &[u8]) -> String {
        "Hello".into()
    }
}

#[derive(Clone, Default)]
struct Content;

impl Judge<Chatty> for Content {
    fn laws() -> Vec<Law> {
        Vec::new()
    }
    fn look(&mut self, _: &Group<'_, Chatty>, _: &Event<'_, Chatty>, _: &mut Court) {}
    fn print(&self, _: &mut Print<'_>) {}
}

#[test]
fn packets_and_immediate_restarts_do_not_multiply_each_other() {
    restarts::check::<Chatty, Content>(&Seeds::first(12)).unwrap();
}

/// It sends its random number at each start. Seed 0 draws a larger cluster than the other seeds.
#[derive(Clone)]
struct Lottery(u64);

impl Process for Lottery {
    type Plan = ();
    type Wish = ();
    type Fact = ();

    fn plan(random: &mut Random) -> (usize, ()) {
        let is_seed_0 = random.next_u64() == Random::new(0, random::Stream::Swarm).next_u64();
        (3 + usize::from(is_seed_0), ())
    }
    fn start(seat: Seat<'_, ()>) -> Self {
        Lottery(seat.seed)
    }
    fn handle(&mut self, _: Instant, input: Input<'_, ()>, out: &mut Out<()>) {
        match input {
            Input::Packet(..) => out.tell(()),
            Input::Time => out.say(1, &self.0),
            _ => {}
        }
    }
    fn poll_timeout(&self) -> Option<Instant> {
        None
    }
    fn print(&self, _: &mut Print<'_>) {}
    fn words(packet: &[u8]) -> String {
        words::<u64>(packet)
    }
}

#[derive(Clone, Default)]
struct Silence;

impl Judge<Lottery> for Silence {
    fn laws() -> Vec<Law> {
        vec![law("silence", "No packet arrives.", Fault::None)]
    }
    fn look(&mut self, _: &Group<'_, Lottery>, event: &Event<'_, Lottery>, court: &mut Court) {
        court.must("silence", !matches!(event, Event::Told(..)), String::new);
    }
    fn print(&self, _: &mut Print<'_>) {}
}

#[test]
fn a_violation_in_a_default_model_replays_whichever_seed_draws_the_cluster() {
    let report = run::<Lottery, Silence>(&Word::Search { world: None }, &[]).unwrap_err();
    let saved = tempfile::NamedTempFile::new().unwrap();
    fs::write(&saved, report).unwrap();
    let file = saved.path().into();
    let said = run::<Lottery, Silence>(&Word::Replay { file }, &[]).unwrap();
    assert!(said.starts_with("silence"), "{said}");
}

/// The length and the hash are fixed, so that a seed replays alike in every release.
#[test]
fn seeds_keep_their_histories() {
    let options = storm::Options {
        keeps_story: true,
        ..Default::default()
    };
    let traces = (1..=200).map(|seed| storm::run::<Lock, Laws>(seed, options).story.unwrap());
    let text: String = traces.map(|trace| trace.to_string()).collect();
    let hash = text.bytes().fold(0_u64, |hash, byte| {
        hash.wrapping_mul(31).wrapping_add(byte.into())
    });
    assert_eq!((text.len(), hash), (2042714, 18254050846196532827));
}

#[test]
fn a_run_without_undecided_histories_passes() {
    /// Reports as `Clients` does when every history has a verdict.
    #[derive(Clone, Default)]
    struct Decides;

    impl Judge<Lock> for Decides {
        fn laws() -> Vec<Law> {
            Vec::new()
        }
        fn look(&mut self, _: &Group<'_, Lock>, _: &Event<'_, Lock>, _: &mut Court) {}
        fn close(&mut self, _: &Group<'_, Lock>, court: &mut Court) {
            court.meet(clients::UNDECIDED, 0);
        }
        fn print(&self, _: &mut Print<'_>) {}
    }

    let report = run::<Lock, Decides>(&Word::Storms(Seeds::first(1_000)), &[]).unwrap();
    assert!(report.contains(clients::UNDECIDED), "{report}");
}
