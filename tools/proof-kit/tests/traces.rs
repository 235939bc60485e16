//! Parsing, printing and shrinking of traces.

use proof_kit::storm::{self, Options};
use proof_kit::{Decision, Story};

use crate::flawed::{DOES_NOT_WAIT, Flawed, LENDS_EARLY, TAKES_ANY_ANSWER, TRUSTS_CLOCKS, storm};
use crate::lock::{Laws, Lock};

#[test]
fn a_trace_survives_printing_and_parsing() {
    for seed in 1..=50 {
        let options = Options {
            keeps_story: true,
            ..Default::default()
        };
        let story = storm::run::<Lock, Laws>(seed, options).story.unwrap();
        assert_eq!(story.to_string().parse(), Ok(story));
    }
}

#[test]
fn the_parser_tolerates_case_spacing_and_line_endings() {
    let plain = "seed 7\nfault forgets\nexpect tokens-grow\ndriver lazy\n\n+12.500 deliver 1>0 Want(3)\n\
                 cut 0,1>2\nwritten 0 0 stored\ncrash 1 0\nask 2 ()\n+3 clock 0 +50000\ncalm\n";
    let typed = "\u{feff}# A remark\r\n  SEED   7\r\n\tFault Forgets\r\nexpect Tokens-Grow\r\nDriver Lazy\r\n\r\n\r\n\
                 +12.5   Deliver 1 > 0   Want(3)  \r\n   # Another one\r\nCUT 0, 1 > 2\r\nwritten 0\r\n\
                 Crash 1\r\nask 2\r\n+3.0 clock 0 50000\r\ncalm";
    let plain: Story<()> = plain.parse().unwrap();
    for line_end in ["\r\n", "\n", "\r"] {
        let typed: Story<()> = typed.replace("\r\n", line_end).parse().unwrap();
        assert_eq!(typed.lines, plain.lines);
        let known = |story: &Story<()>| (story.seed, story.driver, story.expected::<Lock, Laws>());
        assert_eq!(known(&typed), known(&plain));
        assert!(typed.begin::<Lock, Laws>((3, ())).is_ok());
    }
    assert_eq!(plain.lines.len(), 7);
}

#[test]
fn a_parse_error_names_the_line_and_the_valid_form() {
    for (text, line, right) in [
        ("seed\n", 1, "a whole number"),
        ("seed -1\n", 1, "a whole number"),
        ("\n\nexplode 1\n", 3, "deliver, repeat, lose, wake"),
        ("seed 1\r\ndriver quick\r\n", 2, "slow, swift or lazy"),
        ("wake\n", 1, "numbered from 0"),
        ("wake n1\n", 1, "numbered from 0"),
        ("wake 64\n", 1, "numbered from 0"),
        ("wake 1 now\n", 1, "a member and nothing else"),
        ("calm down\n", 1, "the events are"),
        ("deliver 1-0 Want(1)\n", 1, "FROM>TO"),
        ("+1 wake 0\n+1,5 wake 0\n", 2, "as +12.5"),
        ("+1.2345 wake 0\n", 1, "as +12.5"),
        ("+99999999999 wake 0\n", 1, "as +12.5"),
        (&"+4000000000 wake 0\n".repeat(3), 3, "100 days"),
        ("+5\n", 1, "the events are"),
        (
            "written 0 0 lost\n",
            1,
            "stored, failed or failed-yet-stored",
        ),
        ("written 0 256 stored\n", 1, "from 0 to 255"),
        ("crash 0 all\n", 1, "how many writes"),
        ("clock 0 5%\n", 1, "as +50000"),
        ("ask 0 {}\n", 1, "cannot be asked"),
    ] {
        let error = text.parse::<Story<()>>().unwrap_err();
        assert!(error.starts_with(&format!("line {line}: ")), "{error}");
        assert!(error.contains(right), "{error}");
    }
    for (text, right) in [("fault sleeps", "forgets"), ("expect peace", "one-holder")] {
        let story: Story<()> = text.parse().unwrap();
        let expected = story.expected::<Lock, Laws>().err();
        let begun = story.begin::<Lock, Laws>((3, ())).err();
        let error = expected.or(begun).expect("it is unknown");
        assert!(error.contains(right), "{error}");
    }
}

#[test]
fn events_that_do_not_apply_are_skipped() {
    let text = "deliver 1>2 Lend(1, 2)\nlose 2>1 Want(1)\nwake 9\nstart 0\nwritten 0\ncrash 9\ncut 1>1\nmend 0>1\n";
    let story: Story<()> = text.parse().unwrap();
    let mut world = story.begin::<Lock, Laws>((3, ())).unwrap();
    for (_, decision) in story.lines {
        assert!(!world.perform(decision.clone()), "{decision}");
    }
    assert!(world.perform(Decision::Crash(0, 0)));
    assert!(world.perform(Decision::Start(0)));
}

/// Returns how many lines are left.
fn assert_shrinks<const FLAW: u8>() -> usize {
    let story = storm::<FLAW>(5_000).unwrap();
    let group = story.group::<Lock>();
    let short = story.shrink::<Flawed<FLAW>, Laws>(&group).unwrap();
    let breaks = |story: &Story<()>| {
        let breach = story.play::<Flawed<FLAW>, Laws>(group).unwrap();
        breach.map(|breach| breach.law.to_owned()) == story.expect
    };
    assert_eq!(short.expect, story.expect);
    assert!(breaks(&short), "{short}");
    for place in 0..short.lines.len() {
        let mut fewer = short.clone();
        fewer.lines.remove(place);
        assert!(!breaks(&fewer), "line {place} is not needed:\n{short}");
    }
    assert_eq!(short.to_string().parse(), Ok(short.clone()));
    assert_eq!(
        short.play::<Lock, Laws>(group),
        Ok(None),
        "sound members pass it"
    );
    short.lines.len()
}

#[slow]
#[test]
fn a_failing_seed_shrinks_to_a_short_trace_with_the_same_violation() {
    let lengths = [
        assert_shrinks::<TAKES_ANY_ANSWER>(),
        assert_shrinks::<DOES_NOT_WAIT>(),
        assert_shrinks::<TRUSTS_CLOCKS>(),
        assert_shrinks::<LENDS_EARLY>(),
    ];
    assert!(lengths.iter().all(|lines| *lines <= 15), "{lengths:?}");
}

#[test]
fn a_trace_without_a_violation_is_not_shrunk() {
    let story: Story<()> = "expect one-holder\nwake 1\n".parse().unwrap();
    let error = story.shrink::<Lock, Laws>(&(3, ())).unwrap_err();
    assert!(error.contains("violates no invariant"), "{error}");
}
