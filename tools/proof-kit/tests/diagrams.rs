//! Diagrams of traces. `UPDATE=1 cargo test -p quorate-proof-kit --test all diagrams` rewrites
//! `lock.svg`; check it by eye.

use std::fs;
use std::path::Path;

use proof_kit::Story;
use proof_kit::draw::{Cause, Diagram, PENS};

use crate::flawed::{DOES_NOT_WAIT, Flawed};
use crate::lock::Laws;
use crate::synod::{Agreement, Synod};

/// The server forgets the holder in a restart, and grants the lock again. Some packets have no
/// effect.
const TRACE: &str = "
    seed 0
    expect one-holder

    +2 deliver 1>0 Want(1)
    +1 written 0
    +2 deliver 0>1 Lend(1, 1)
    +1 repeat 0>1 Lend(1, 1)
    +9 crash 0
    +7 start 0
    +3 deliver 2>0 Want(1)
    +1 written 0
    +2 deliver 0>2 Lend(1, 2)
";

fn diagram(story: &str) -> Diagram {
    let story: Story<()> = story.parse().unwrap();
    let title = "A lender that does not wait after a restart";
    let diagram = story.draw::<Flawed<DOES_NOT_WAIT>, Laws>(title, (3, ()));
    diagram.unwrap()
}

#[test]
fn a_diagram_omits_events_without_effect() {
    let expected = "
        ms  0                             1                             2
     2.000  ●◄───────── Want(1) ──────────○                             │
            │ writes                      │                             │
     3.000  ▪ stored                      │                             │
     5.000  ○──────── Lend(1, 1) ────────►●                             │
            │                             ║ reports 1                   │
            │                             ║ HOLDER of token 1           │
    15.000  ✖ CRASH                       ║                             │
    22.000  ↻ restart                     ║                             │
    25.000  ●◄───────── Want(1) ──────────┼─────────────────────────────○
            │ writes                      ║                             │
    26.000  ▪ stored                      ║                             │
    28.000  ○─────────────────────────────┼──────── Lend(1, 2) ────────►●
            │                             ║                             ║ reports 2
            │                             ║                             ║ HOLDER of token 2
            │                             ║                             ║
✖ one-holder: two have it
    1: HOLDER of token 1
    2: HOLDER of token 2
";
    let text = diagram(TRACE).text();
    assert_eq!(
        text.trim_end(),
        expected.trim_start_matches('\n').trim_end()
    );
}

#[test]
fn the_picture_of_the_lock_is_up_to_date() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("lock.svg");
    let svg = diagram(TRACE).svg();
    if std::env::var_os("UPDATE").is_some() {
        return fs::write(path, svg).unwrap();
    }
    assert!(fs::read_to_string(path).unwrap_or_default() == svg);
}

#[test]
fn lost_packets_and_cut_links_are_drawn() {
    let text = "seed 0\nclock 1 +50000\ncut 0>1\n+5 deliver 1>0 Want(1)\nlose 2>0 Want(1)\nwritten 0 0 failed\nwritten 0\n+100 wake 1\ncrash 2\n";
    let text = diagram(text).text();
    for words in [
        "cut 0>1",
        "clock +5 %",
        "╌✗ Lend(1, 1) to 1",
        "╌✗ Want(1) to 0",
        "the write fails",
        "╌✗ Want(2) to 0",
        "CRASH",
        "ends sound",
    ] {
        assert!(text.contains(words), "{words}\n{text}");
    }
}

#[test]
fn a_diagram_accepts_invalid_lanes_and_odd_text() {
    let mut diagram = Diagram::new("<odd> & \"odd\"", ["a", "b"]);
    let note = diagram.send(0, PENS[0], "before anything");
    diagram.step(7, 1_000, Cause::Timeout);
    let own = diagram.send(1, PENS[0], "note");
    diagram.step(1, 2_000, Cause::Receives(own));
    diagram.step(0, 2_000, Cause::Receives(99));
    diagram.step(0, 1_000, Cause::Receives(note));
    diagram.end("law", "what", &[0, 9]);
    assert!(diagram.text().contains("note from itself"));
    assert!(diagram.svg().contains("&lt;odd&gt; &amp; \"odd\""));
    assert!(diagram.shiviz().contains("receives note"));
}

#[test]
fn a_diagram_shows_facts_and_whole_labels_and_merges_writes() {
    let trace = "written 0\nwritten 0\nwritten 0\ndeliver 0>0 Prepare\ndeliver 0>1 Prepare\nwritten 0\n\
                 written 1\nwritten 1\nwritten 1\nwritten 1\ndeliver 0>0 Promise\ndeliver 1>0 Promise\n\
                 deliver 1>0 Prepare\nwritten 0\ndeliver 0>1 Promise\n";
    let trace: Story<()> = trace.parse().unwrap();
    let diagram = trace.draw::<Synod, Agreement>("", (3, ())).unwrap();
    let text = diagram.text();
    for words in ["(3 writes)", "Promise(3, None) from", "itself"] {
        assert!(text.contains(words), "{words}\n{text}");
    }
    assert!(diagram.svg().contains("C64 "), "a loop to oneself");
    assert!(self::diagram(TRACE).text().contains("reports 2"));

    let mut diagram = Diagram::new("", ["a", "b"]);
    diagram.step(0, 0, Cause::Timeout);
    let label = "Append(first entry, second entry, third entry, fourth entry)";
    let message = diagram.send(1, PENS[0], label);
    diagram.step(1, 1, Cause::Receives(message));
    assert!(diagram.text().contains("fourth entry)") && diagram.svg().contains("fourth entry)"));
}
