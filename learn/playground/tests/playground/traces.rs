//! A trace is read whole, or refused with its cause. An export says what it cannot hold.

use playground::Play;
use serde_json::{Value, json};

use crate::{ask, link_of, open, refusal, tell, words};

/// The text of a link's trace, and what it lacks.
fn export(link: &str) -> (String, String) {
    let export = ask(&mut open(link), "export");
    (words(&export["text"]), words(&export["lacks"]))
}

/// The text of a link's trace, without the checksum that forbids edits.
fn editable(link: &str) -> String {
    let (text, _) = export(link);
    let lines = text.split_inclusive('\n');
    lines.filter(|line| !line.contains("checksum")).collect()
}

/// The last moment of a trace.
fn watch(text: &str) -> Value {
    let mut play = Play::default();
    let state = ask(&mut play, &format!("import {text}"));
    assert_eq!(state["refused"], Value::Null);
    ask(&mut play, &format!("to {}", state["end"]))
}

#[test]
fn a_trace_that_cannot_be_played_is_refused_with_its_cause_and_the_run_stays() {
    let text = editable("5.7~100w@900");
    let (_, steps) = text.split_once("\n\n").unwrap();
    let mut play = open("3.2~100w@900");
    for (text, cause) in [
        (text.replace("beat 50ms", "beat 500ms"), "heartbeat"),
        (text.replace("beat 50ms", "beat 0ms"), "heartbeat"),
        (text.replace("frame 2048", "frame 20"), "frame"),
        ("oops".into(), "line 1: oops is not a known step"),
        (String::new(), "empty"),
        ("hosts 5".into(), "no steps"),
        (steps.into(), "header"),
        (format!("{text}crash n7"), "n7 is not among"),
        (format!("{text}read n1 4000000000"), "too long"),
        (format!("{text}run 100000s"), "too long"),
        (
            format!("{text}heartbeat 1us\nelection-timeout 2us\ncalm"),
            "too long",
        ),
        (text.repeat(1_000), "too long"),
    ] {
        let refusal = refusal(&mut play, &format!("import {text}"));
        assert!(refusal.contains(cause), "{refusal}");
    }
}

#[test]
fn an_imported_run_has_its_cut_links_and_the_labels_of_its_writes() {
    // Node 3 refuses A, so that the labels in the logs begin with B.
    let link = "5.7~100w3~200w~900d12~1000w1~1100m14@1900";
    let (live, film) = (ask(&mut open(link), ""), watch(&export(link).0));
    assert_eq!(film["notice"], "");
    assert_eq!(film["cuts"], live["cuts"]);
    assert_eq!(film["nodes"][0]["log"], live["nodes"][0]["log"]);
    assert_eq!(film["wishes"][0][0], "B");
    assert_eq!(film["wishes"][0][1], "committed");
}

#[test]
fn a_link_that_is_cut_one_way_is_shown() {
    let film = watch("hosts 3\nmembers n1 n2 n3\ncut 3->1");
    assert_eq!(film["cuts"], json!([[2, 0]]));
}

#[test]
fn an_export_says_what_it_cannot_hold() {
    for (link, lack) in [
        ("3.1~100w~900k1~1000w@3000", "ends before it, at 0.090 s"),
        ("3.1~100w~900b1~1000w@3000", "bug"),
        ("5.7~900b3@2000", "from its start"),
        ("5.7~100r@2000", "reads"),
        ("5.7~100w3@2000", "rejected"),
        ("3.1~100p2@9000", "frozen"),
        ("5.7~0a1@600000", "too long"),
    ] {
        let (_, lacks) = export(link);
        assert!(lacks.contains(lack), "{link}: {lacks}");
    }
    assert_eq!(export("5.7~100w~900x1@9000").1, "");
}

#[test]
fn a_trace_with_a_line_that_cannot_happen_says_so() {
    let film = watch("hosts 3\nmembers n1 n2 n3\nrestart n2");
    assert!(words(&film["notice"]).contains("line 3 was skipped"));
}

#[test]
fn the_link_of_a_trace_opens_it_at_the_same_moment() {
    let mut play = Play::default();
    tell(&mut play, &format!("import {}", export("3.1~100w@900").0));
    let state = tell(&mut play, "to 2000");
    assert_eq!(tell(&mut open(&link_of(&mut play)), ""), state);
}

#[test]
fn a_recorded_trace_names_only_its_own_hosts() {
    let text = editable("5.7~100w@900");
    let number = text.lines().count() + 1;
    for line in [
        "partition n1 | n7",
        "9000.5 busy n1 n7",
        "reconfigure n1 +n7",
        "members n1 n7",
        "never-quiet n7",
        "auto disk n7",
    ] {
        let refusal = refusal(&mut Play::default(), &format!("import {text}{line}"));
        let cause = format!("line {number}: n7 is not among");
        assert!(refusal.contains(&cause), "{refusal}");
    }
}

#[test]
fn a_recorded_trace_may_have_the_sizes_of_absent_hosts() {
    let film = watch("hosts 3\nsize n7 4096 512 100ms\n1.000 wake n1");
    assert_eq!(film["notice"], "");
}

#[test]
fn a_trace_that_would_keep_the_page_busy_is_refused_at_a_line() {
    for steps in [
        "size n2 4096 512 3600s\ncalm",
        &"run 24ms\n".repeat(70_000),
        "padding 1048576\ncompact 1\npropose n1 100 x 8 bytes",
    ] {
        let line = format!("import hosts 3\nmembers n1 n2 n3\nauto network disk\n{steps}");
        let refusal = refusal(&mut Play::default(), &line);
        assert!(refusal.contains("refused: line "), "{refusal}");
        assert!(refusal.contains("too long"), "{refusal}");
    }
}

#[test]
fn the_outgoing_voters_of_a_joint_change_still_count() {
    let members = |steps: &str| {
        let film = watch(&format!("hosts 5\nmembers n1 n2 n3\n{steps}"));
        let nodes = film["nodes"].as_array().unwrap().iter();
        Vec::from_iter(nodes.map(|node| node["member"] == true))
    };
    let change = "reconfigure n1 +n4 +n5 -n2 -n3";
    assert_eq!(members(change), [true; 5]);
    let finished = members(&format!("auto network disk\n{change}\nrun 100ms"));
    assert_eq!(finished, [true, false, false, true, true]);
}

#[test]
fn a_learner_is_not_said_to_be_outside_the_group() {
    let film = watch("hosts 3\nmembers n1 n2 n3\nauto network disk\nreconfigure n1 _n3");
    let news = film["news"].to_string();
    assert!(news.contains("Node 3 is not a voter"), "{news}");
    assert!(!news.contains("outside"), "{news}");
}

#[test]
fn an_export_that_is_cut_short_is_refused_unless_its_first_line_is_deleted() {
    let text = editable("3.1~100w@900");
    let (header, rest) = text.split_once('\n').unwrap();
    let mut play = Play::default();
    for len in header.len()..text.trim_end().len() {
        if let Some(part) = text.get(..len) {
            let refusal = words(&ask(&mut play, &format!("import {part}"))["refused"]);
            assert!(refusal.contains("cut short"), "{part}: {refusal}");
        }
    }
    assert_eq!(watch(text.trim_end())["notice"], "");
    assert_eq!(watch(&text.replace('\n', "\r\n"))["notice"], "");
    let (part, _) = rest.split_once("expect sound").unwrap();
    assert_eq!(watch(part)["notice"], "");
}

#[test]
fn a_trace_counts_its_steps_and_a_live_run_does_not() {
    let film = watch("hosts 3\nmembers n1 n2 n3\ncut 3->1\ncrash n2\nheal");
    let news = film["news"].as_array().unwrap();
    let step_of = |start: &str| {
        let sentence = news.iter().find(|it| words(&it[1]).starts_with(start));
        sentence.unwrap()[2].clone()
    };
    assert_eq!(step_of("Links that are cut"), 1);
    assert_eq!(step_of("All links work"), 3);
    assert_eq!(film["step"], 3);
    assert_eq!(ask(&mut open("5.7@900"), "")["step"], Value::Null);
}
