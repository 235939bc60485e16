//! An export that was changed is refused, unless its checksum was deleted on purpose.

use playground::Play;
use serde_json::Value;

use crate::{ask, link_of, open, refusal, tell, words};

/// Node 3 leads at its end. A is lost, and B is committed.
const RUN: &str = "5.7~1100d12~1700w~3800w@4700";
const RELEASE_9: &str = include_str!("../specimens/export-9.txt");
const RELEASE_10: &str = include_str!("../specimens/export-10.txt");
const CHECKSUM: &str = "# Playground checksum:";

fn export(link: &str) -> String {
    words(&ask(&mut open(link), "export")["text"])
}

/// The last moment and the history of a trace. None if it is refused.
fn run(text: &str) -> Option<(Value, Value)> {
    let mut play = Play::default();
    let end = ask(&mut play, &format!("import {text}"))["end"].as_u64()?;
    Some((ask(&mut play, &format!("to {end}")), ask(&mut play, "past")))
}

fn without(text: &str, is_deleted: impl Fn(usize, &str) -> bool) -> String {
    let lines = text.split_inclusive('\n').enumerate();
    let kept = lines.filter(|(place, line)| !is_deleted(*place, line));
    kept.map(|(_, line)| line).collect()
}

#[test]
fn with_any_one_line_deleted_an_export_is_refused_or_plays_the_same_run() {
    for link in [RUN, "3.1~0b2~100w~200r~3000x1~4000s1@9000"] {
        let text = export(link);
        let whole = run(&text).unwrap();
        for (deleted, line) in text.lines().enumerate() {
            match run(&without(&text, |place, _| place == deleted)) {
                Some(run) => assert!(run == whole, "{link} without line {}", deleted + 1),
                None => assert!(!line.is_empty() && !line.starts_with(CHECKSUM), "{line}"),
            }
        }
    }
}

#[test]
fn a_changed_export_is_refused_with_the_line_to_delete_and_the_run_stays() {
    let text = export(RUN);
    let mut play = open("3.2~100w@900");
    for changed in [
        without(&text, |place, _| (137..158).contains(&place)),
        without(&text, |_, line| line.contains(" cut ")),
        without(&text, |place, line| {
            place >= 140 && line != "expect sound\n"
        }),
        text.repeat(2),
        text.replace("expect", "crash n2\nexpect"),
    ] {
        let refusal = refusal(&mut play, &format!("import {changed}"));
        let advice = format!("delete the line \u{201c}{CHECKSUM}");
        assert!(refusal.contains(&advice), "{refusal}");
        assert!(run(&without(&changed, |_, line| line.starts_with(CHECKSUM))).is_some());
    }
}

#[test]
fn the_checksum_ignores_line_endings_blanks_and_a_diagram() {
    let text = export(RUN);
    let whole = run(&text).unwrap();
    for same in [
        text.replace('\n', "\r\n"),
        text.replace('\n', " \t\n"),
        text.trim_end().into(),
        format!("\u{feff}\n{text}\n\n"),
        format!("{text}\n---\na diagram\n"),
    ] {
        assert!(run(&same).as_ref() == Some(&whole), "{same:.80?}");
        let mut play = Play::default();
        tell(&mut play, &format!("import {same}"));
        open(&link_of(&mut play));
    }
}

#[test]
fn a_stored_export_matches_its_checksum() {
    assert!(run(RELEASE_10).is_some());
    assert_eq!(run(&RELEASE_10.replace("seed 7", "seed 8")), None);
}

#[test]
fn an_export_of_release_9_plays_without_a_checksum() {
    assert!(run(RELEASE_9).is_some());
    assert_eq!(run(RELEASE_9), run(RELEASE_10));
    assert!(run(&without(RELEASE_9, |_, line| line.contains(" cut "))).is_some());
}
