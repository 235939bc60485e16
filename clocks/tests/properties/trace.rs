//! Recorded histories against the happens-before oracle, and rendered output against its parsers.

use std::collections::BTreeMap;
use std::fmt::{self, Write};
use std::fs;
use std::path::Path;
use std::sync::LazyLock;

use clocks::Causality;
use clocks::trace::{Event, History, Kind, Recorder, arrange};
use clocks::vector::Dense;
use proptest::prelude::*;
use regex::Regex;

use crate::history;

mod drawing;

const NAMES: [&str; 4] = ["a", "b", "c", "d"];

/// Builds events with vector timestamps. Each step is the process, the send event that it receives
/// if any, whether it sends, and its label.
fn stamped<W, const N: usize>(
    steps: impl IntoIterator<Item = (usize, Option<usize>, bool, W)>,
) -> Vec<Event<W, N>> {
    let mut clocks = vec![Dense::new(); N];
    let mut events: Vec<Event<W, N>> = Vec::new();
    for (process, received, sends, what) in steps {
        let clock = &mut clocks[process];
        let mut kind = if sends { Kind::Send } else { Kind::Local };
        if let Some(sent) = received {
            let Event {
                process: from,
                stamp,
                ..
            } = &events[sent];
            clock.observe(process, stamp).unwrap();
            let sent = stamp.counters()[*from];
            kind = Kind::Receive { from: *from, sent };
        } else {
            clock.tick(process).unwrap();
        }
        let stamp = clock.clone();
        events.push(Event {
            process,
            kind,
            what,
            stamp,
        });
    }
    events
}

/// The events of a history, all with the same label.
fn recorded<W: Clone>(history: &history::History, what: &W) -> Vec<Event<W, 4>> {
    stamped(history.events.iter().map(|event| {
        let (received, sends) = match event.kind {
            history::Kind::Local => (None, false),
            history::Kind::Send { .. } => (None, true),
            history::Kind::Receive { sent } => (Some(sent), false),
        };
        (event.process, received, sends, what.clone())
    }))
}

/// A sensor reports to a logger through a relay. `UPDATE=1 cargo test -p quorate-clocks --features
/// trace happens_before` regenerates `happens_before.svg` from these events.
fn example() -> Vec<Event<&'static str, 3>> {
    stamped([
        (0, None, false, "wakes"),
        (2, None, false, "starts a log"),
        (0, None, true, "measures 21 °C"),
        (1, Some(2), false, "hears 21 °C"),
        (2, None, true, "asks for news"),
        (1, None, true, "forwards 21 °C"),
        (0, None, false, "sleeps"),
        (1, Some(4), false, "hears the question"),
        (2, Some(5), false, "writes 21 °C"),
        (2, None, true, "confirms"),
        (0, Some(9), false, "hears that"),
    ])
}

const PROCESSES: [&str; 3] = ["sensor", "relay", "logger"];

#[test]
fn text_shows_lanes_labels_and_where_a_message_comes_from() {
    let events = example();
    let text = History::new(PROCESSES, &events).text().to_string();
    let expected = "
     sensor                         relay                          logger
  0  ● wakes                        │                              │
  1  │                              │                              ● starts a log
  2  ● measures 21 °C               │                              │
  3  ├2────────────────────────────►● hears 21 °C                  │
  4  │                              │                              ● asks for news
  5  │                              ● forwards 21 °C               │
  6  ● sleeps                       │                              │
  7  │                              ●◄ hears the question ────────4┤
  8  │                              ├5────────────────────────────►● writes 21 °C
  9  │                              │                              ● confirms
 10  ●◄ hears that ─────────────────┼─────────────────────────────9┤
";
    assert_eq!(text, expected.trim_start_matches('\n'), "\n{text}");
}

#[test]
fn the_picture_of_happens_before_is_up_to_date() {
    let svg = History::new(PROCESSES, &example()).svg(Some(5)).to_string();
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("happens_before.svg");
    if std::env::var_os("UPDATE").is_some() {
        fs::write(&path, &svg).unwrap();
    }
    let found = fs::read_to_string(&path).unwrap_or_default();
    assert!(
        found == svg,
        "{} is out of date; UPDATE=1 rewrites it; check the new picture",
        path.display()
    );
}

#[test]
fn a_full_recorder_forgets_the_oldest() {
    let mut recorder = Recorder::<_, 3, 8>::new();
    for event in example() {
        recorder.record(event);
    }
    assert_eq!(recorder.forgotten(), 3);
    assert_eq!(recorder.events(), &example()[3..]);
    // The send event of the first message was dropped.
    let history = History::new(PROCESSES, recorder.events());
    assert!(history.text().to_string().contains("├?──"));
    let dashed = "stroke-dasharray";
    assert_eq!(history.svg(None).to_string().matches(dashed).count(), 1);
}

#[test]
fn an_event_is_as_large_as_the_documentation_says() {
    assert_eq!(size_of::<Event<(), 3>>(), 8 * 3 + 32);
    assert_eq!(size_of::<Event<(), 7>>(), 8 * 7 + 32);
}

#[cfg(feature = "serde")]
#[test]
fn events_round_trip_through_serde() {
    for event in example() {
        let mut buffer = [0; 64];
        let bytes = postcard::to_slice(&event, &mut buffer).unwrap();
        assert_eq!(postcard::from_bytes(bytes), Ok(event));
    }
}

/// A writer that fails after this many bytes.
struct Full(usize);

impl Write for Full {
    fn write_str(&mut self, label: &str) -> fmt::Result {
        self.0 = self.0.checked_sub(label.len()).ok_or(fmt::Error)?;
        Ok(())
    }
}

#[slow]
#[test]
fn errors_of_the_writer_are_passed_on() {
    let events = example();
    let history = History::new(PROCESSES, &events);
    let outputs: [&dyn fmt::Display; 3] =
        [&history.text(), &history.svg(Some(5)), &history.shiviz()];
    for output in outputs {
        let len = output.to_string().len();
        assert_eq!(write!(Full(len), "{output}"), Ok(()));
        for room in 0..len {
            assert_eq!(write!(Full(room), "{output}"), Err(fmt::Error), "{room}");
        }
    }
}

/// ShiViz's default pattern.
static ENTRY: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r"(?<event>.*)\n(?<host>\S*) (?<clock>\{.*\})").unwrap());

/// One member of a JSON object of numbers, with JSON's strict syntax.
static PART: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r#"^"((?:[^"\\\x00-\x1f]|\\["\\])*)":([0-9]+)(?:, |$)"#).unwrap());

/// Parses a log as ShiViz does, into labels, processes and clocks.
fn shiviz(log: &str) -> Vec<(String, String, BTreeMap<String, u64>)> {
    let found = ENTRY.captures_iter(log).map(|found| {
        let clock = json(&found["clock"]);
        (found["event"].into(), found["host"].into(), clock)
    });
    found.collect()
}

fn json(object: &str) -> BTreeMap<String, u64> {
    assert!(!object.ends_with(", }"), "{object}");
    let mut rest = &object[1..object.len() - 1];
    let mut parts = BTreeMap::new();
    while !rest.is_empty() {
        let part = PART.captures(rest).unwrap();
        let name = part[1].replace("\\\"", "\"").replace("\\\\", "\\");
        parts.insert(name, part[2].parse().unwrap());
        rest = &rest[part[0].len()..];
    }
    parts
}

/// Compares two clocks as ShiViz does, with missing processes counting as zero.
fn compare(a: &BTreeMap<String, u64>, b: &BTreeMap<String, u64>) -> Causality {
    let news = |a: &BTreeMap<_, _>, b: &BTreeMap<_, _>| {
        a.iter()
            .any(|(name, count)| count > b.get(name).unwrap_or(&0))
    };
    Causality::from_news(news(a, b), news(b, a))
}

#[test]
fn label_that_looks_like_a_clock_is_not_parsed_as_one() {
    let mut events = example();
    for (event, what) in events.iter_mut().zip([
        "set {\"a\":1}",
        " {\"a\":1}",
        "{\"a\":1}",
        "a b {\"a\":1}",
        "one\nb {\"a\":1}",
        "two\r\u{2028}b {\"a\":1}",
        "",
        "\n",
    ]) {
        event.what = what;
    }
    let log = History::new([" a\tb\" {", "\\", "ü"], &events)
        .shiviz()
        .to_string();
    let read = shiviz(&log);
    assert_eq!(read.len(), events.len(), "{log}");
    for ((what, host, clock), event) in read.iter().zip(&events) {
        let without_spaces = |label: &str| label.replace(|c: char| c.is_whitespace(), "");
        assert_eq!(without_spaces(what), without_spaces(event.what));
        assert_eq!(host, ["_a_b\"_{", "\\", "ü"][event.process]);
        assert_eq!(clock[host], event.stamp.counters()[event.process]);
    }
    assert!(!log.contains(['\r', '\u{2028}']));
}

/// The position and the content of each text element of an SVG diagram.
fn texts(svg: &str) -> Vec<(i64, i64, String)> {
    let pattern = Regex::new("<text x=\"([0-9]+)\" y=\"([0-9]+)\"[^>]*>([^<]*)</text>").unwrap();
    let found = pattern.captures_iter(svg);
    let found = found.map(|text| {
        let number = |part: usize| text[part].parse().unwrap();
        (number(1), number(2), text[3].into())
    });
    found.collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(cases!(256)))]

    #[test]
    fn concurrent_pairs_match_the_oracle(history in history::histories(4, 30)) {
        let events = recorded(&history, &"");
        let found: Vec<_> = History::new(NAMES, &events).concurrent().collect();
        let mut expected: Vec<_> = history
            .pairs()
            .filter(|(a, b)| a < b && history.causality(*a, *b) == Causality::Concurrent)
            .collect();
        expected.sort_by_key(|(a, b)| (*b, *a));
        prop_assert_eq!(found, expected);
    }

    #[test]
    fn clocks_in_a_shiviz_log_match_the_oracle(
        history in history::histories(4, 20),
        what: String,
    ) {
        let events = recorded(&history, &what);
        let read = shiviz(&History::new(NAMES, &events).shiviz().to_string());
        prop_assert_eq!(read.len(), events.len());
        for (a, b) in history.pairs() {
            prop_assert_eq!(read[a].1.as_str(), NAMES[events[a].process]);
            prop_assert_eq!(compare(&read[a].2, &read[b].2), history.causality(a, b));
        }
    }

    #[test]
    fn arrange_respects_causality(history in history::histories(4, 20)) {
        let mut events = recorded(&history, &"");
        events.sort_by_key(|event| event.process);
        arrange(&mut events);
        for (index, event) in events.iter().enumerate() {
            for earlier in &events[..index] {
                prop_assert_ne!(event.causality(earlier), Causality::Before);
            }
        }
    }

    #[test]
    fn labels_cannot_inject_svg_markup(
        history in history::histories(4, 10),
        what: String,
    ) {
        let draw = |what: &String| {
            let events = recorded(&history, what);
            History::new([what, "b", "c", "d"], &events).svg(Some(0)).to_string()
        };
        let (svg, plain) = (draw(&what), draw(&"x".into()));
        for sign in ['<', '>', '"', '\n'] {
            prop_assert_eq!(svg.matches(sign).count(), plain.matches(sign).count());
        }
        let entity = Regex::new("&(amp|lt|gt|quot|apos);").unwrap();
        prop_assert_eq!(svg.matches('&').count(), entity.find_iter(&svg).count());
        let is_bad = |c: char| c != '\n' && c.is_control() || matches!(c, '\u{fffe}' | '\u{ffff}');
        prop_assert!(!svg.contains(is_bad));
    }

    #[test]
    fn every_message_has_an_arrow_and_labels_do_not_overlap(
        history in history::histories(4, 30),
        chosen in 0..30_usize,
    ) {
        let events = recorded(&history, &"a label of 21 letters");
        let svg = History::new(NAMES, &events).svg(Some(chosen)).to_string();
        let is_arrival = |event: &&Event<_, 4>| matches!(event.kind, Kind::Receive { .. });
        let arrivals = events.iter().filter(is_arrival).count();
        // The time axis has one more arrowhead.
        prop_assert_eq!(svg.matches("marker-end").count(), arrivals + 1);
        let texts = texts(&svg);
        for (index, (x, y, label)) in texts.iter().enumerate() {
            for (other_x, other_y, _) in &texts[..index] {
                let width = 6 * i64::try_from(label.chars().count()).unwrap();
                let is_apart = (other_y - y).abs() >= 14 || other_x - x > width || x > other_x;
                prop_assert!(is_apart, "{label:?} at {x} {y} and {other_x} {other_y}");
            }
        }
    }

    #[test]
    fn text_fits_a_terminal(history in history::histories(4, 30), what: String) {
        let events = recorded(&history, &what);
        let text = History::new([&what, "b", "c", "d"], &events).text().to_string();
        prop_assert_eq!(text.lines().count(), events.len() + 1);
        prop_assert!(text.lines().all(|line| line.chars().count() <= 100));
    }
}
