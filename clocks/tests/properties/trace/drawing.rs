//! Diagrams of incomplete histories, and of labels that do not fit or need escaping.

use clocks::trace::{Event, History, Kind, Recorder, shiviz_entry};
use clocks::vector::Dense;

use super::{PROCESSES, example, stamped};

const LONG: &str = "abcdefghijklmnopqrstuvwxyz0123456789";

fn event<const N: usize>(process: usize, kind: Kind, what: &str) -> Event<&str, N> {
    Event {
        process,
        kind,
        what,
        stamp: Dense::new(),
    }
}

/// The receipt of a message whose send event was not recorded.
const fn receive(from: usize) -> Kind {
    Kind::Receive { from, sent: 9 }
}

fn drawings(events: &[Event<&str, 3>]) -> [String; 3] {
    let history = History::new(PROCESSES, events);
    [
        history.text().to_string(),
        history.svg(None).to_string(),
        history.shiviz().to_string(),
    ]
}

fn arrows(svg: &str) -> Vec<&str> {
    svg.lines()
        .filter(|line| line.contains(r#"stroke-width="1.5""#))
        .collect()
}

#[test]
fn long_labels_are_cut_before_the_next_lane_or_arrow() {
    let events = [
        event(0, Kind::Send, LONG),
        event(0, Kind::Local, &LONG[..28]),
        event(0, receive(1), LONG),
        event(0, receive(2), LONG),
        event(1, receive(2), LONG),
        event(1, receive(0), "a\nb\u{2029}c"),
        event(1, receive(1), "from itself"),
    ];
    let text = History::new([LONG, "b", "c"], &events).text().to_string();
    let expected = "
     abcdefghijklmnopqrstuvwxyz012… b                              c
  0  ○ abcdefghijklmnopqrstuvwxyz0… │                              │
  1  ● abcdefghijklmnopqrstuvwxyz01 │                              │
  2  ●◄ abcdefghijklmnopqrstuvwx… ─?┤                              │
  3  ●◄ abcdefghijklmnopqrstuvwxy… ─┼─────────────────────────────?┤
  4  │                              ●◄ abcdefghijklmnopqrstuvwx… ─?┤
  5  ├?────────────────────────────►● a b c                        │
  6  │                              ● from itself                  │
";
    assert_eq!(text, expected.trim_start_matches('\n'), "\n{text}");
}

#[test]
fn message_from_an_unknown_process_has_no_arrow() {
    for from in [3, 4] {
        assert_eq!(
            drawings(&[event(1, receive(from), "x")]),
            drawings(&[event(1, Kind::Local, "x")])
        );
    }
}

#[test]
fn event_of_an_unknown_process_is_not_drawn() {
    for process in [3, 4] {
        let [text, svg, log] = drawings(&[event(process, Kind::Send, "stray")]);
        assert_eq!(text.lines().count(), 1);
        assert!(!svg.contains("stray") && arrows(&svg).is_empty());
        assert_eq!(log, "");
    }
}

#[test]
fn message_with_a_missing_end_is_a_dashed_stub_in_the_neutral_colour() {
    let [_, svg, _] = drawings(&[
        event(0, Kind::Send, "lost"),
        event(1, receive(0), ""),
        event(1, receive(2), ""),
    ]);
    let style = r##"stroke="#1a1a1a" stroke-width="1.5" stroke-dasharray="4 3""##;
    let head = r#"marker-end="url(#Equal)""#;
    // The events are at (58, 87), (340, 121) and (340, 155).
    let expected = [
        format!(r#"<path d="M58 87L86 100" {style}/>"#),
        format!(r#"<path d="M300 109L334 119" {style} {head}/>"#),
        format!(r#"<path d="M380 143L346 153" {style} {head}/>"#),
    ];
    assert_eq!(arrows(&svg), expected);
    assert!(svg.contains(r#"<text x="70" y="82""#), "above its arrow");
    assert!(!svg.contains(r#"height="0""#));
}

#[test]
fn message_is_past_by_its_receipt_and_future_by_its_sending() {
    let events = stamped([
        (0, None, false, "before"),
        (0, None, true, "sends"),
        (0, None, false, "meanwhile"),
        (1, Some(1), false, "receives"),
        (1, None, false, "afterwards"),
    ]);
    for (chosen, marker) in [
        (None, "#Equal"),
        (Some(0), "#After"),
        (Some(1), "#After"),
        (Some(2), "#Concurrent"),
        (Some(3), "#Before"),
        (Some(4), "#Before"),
        (Some(5), "#Equal"),
    ] {
        let svg = History::new(PROCESSES, &events).svg(chosen).to_string();
        assert!(arrows(&svg)[0].contains(marker), "{chosen:?}");
    }
}

#[test]
fn many_lanes_widen_the_picture_and_leave_the_text_no_room_for_labels() {
    let events = [event(0, Kind::Local, LONG)];
    let history = History::new(["p"; 31], &events);
    let svg = history.svg(None).to_string();
    let width = 44 + 31 * (24 * 7 + 34) + 10;
    assert!(svg.contains(&format!(r#"viewBox="0 0 {width} 124""#)));
    assert!(svg.contains(">abcdefghijklmnopqrstuvw…<"));
    let line = format!("  0  ●{}\n", "  │".repeat(30));
    assert!(history.text().to_string().ends_with(&line));
}

#[test]
fn picture_escapes_what_xml_forbids() {
    let [_, svg, _] = drawings(&[event(0, Kind::Local, "&<>\"'\u{fffe}\u{ffff}\0é")]);
    assert!(svg.contains(">&amp;&lt;&gt;&quot;&apos;\u{fffd}\u{fffd} é<"));
}

#[test]
fn log_changes_only_what_shiviz_would_misread() {
    for (label, written) in [
        ("a {b} {c}", "a  {b} {c}"),
        ("a b {c}", "a b {c}"),
        ("a b{c}", "a b{c}"),
        ("{a}\nb", "{a} b"),
    ] {
        let entry = shiviz_entry(label, "\u{feff}p\0", [("p", 1)]).to_string();
        assert_eq!(entry, format!("{written}\n_p_ {{\"p\":1}}\n"));
    }
}

#[test]
fn log_leaves_out_counters_of_zero() {
    let mut recorder = Recorder::<_, 3, 8>::default();
    recorder.record(example().remove(0));
    let [.., log] = drawings(recorder.events());
    assert_eq!(log, "wakes\nsensor {\"sensor\":1}\n");
}
