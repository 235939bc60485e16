//! Live play, a replay and a link give one and the same run.

use playground::Play;
use proptest::prelude::*;

use crate::{ask, link_of, open, tell};

/// All that the page would draw.
fn picture(play: &mut Play) -> (String, String) {
    (tell(play, ""), tell(play, "past"))
}

/// Plays moments of actions, and compares the run with its replay and with its link.
fn compare(group: &str, moments: &[(u64, Vec<String>)], rest: u64) {
    let mut live = open(&link_of(&mut open(group)));
    let mut now = 0;
    for (wait, deeds) in moments {
        now += wait;
        tell(&mut live, &format!("to {now}"));
        for deed in deeds {
            tell(&mut live, &format!("do {deed}"));
        }
        let link = link_of(&mut live);
        assert_eq!(picture(&mut open(&link)), picture(&mut live), "{link}");
    }
    let end = format!("to {}", now + rest);
    tell(&mut live, &end);
    let (seen, link) = (picture(&mut live), link_of(&mut live));
    assert_eq!(picture(&mut open(&link)), seen, "{link}");
    tell(&mut live, "to 0");
    tell(&mut live, &end);
    assert_eq!(picture(&mut live), seen, "the replay of {link}");
}

fn deed() -> impl Strategy<Value = String> {
    prop_oneof![
        6 => "[xsijpowrkelt][1-3]",
        2 => "[wrh]|a[01]",
        1 => "[cmd](12|13|23)|b[0-5]",
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn live_play_replay_and_link_agree_with_several_actions_at_one_moment(
        group in r"[np]?[35]\.[1-9][0-9]?",
        moments in prop::collection::vec((0..3_000_u64, prop::collection::vec(deed(), 2..5)), 1..5),
        rest in 1..6_000_u64,
    ) {
        compare(&group, &moments, rest);
    }
}

#[test]
fn an_action_waits_for_the_events_that_the_one_before_it_made_due() {
    for deeds in [["a1", "i1"], ["o1", "w"]] {
        compare("5.7", &[(0, deeds.map(String::from).into())], 6_166);
    }
}

#[test]
fn one_action_puts_the_leader_into_a_minority_and_the_next_one_heals() {
    for (group, cuts) in [("3.1", 4), ("5.7", 12), ("7.2", 24), ("p5.3", 12)] {
        let mut play = open(group);
        let split = ask(&mut play, "")["split"].clone();
        let state = ask(&mut play, &format!("do {}", split.as_str().unwrap()));
        assert_eq!(state["cuts"].as_array().unwrap().len(), cuts);
        tell(&mut play, "do w");
        let state = ask(&mut play, "to 20000");
        assert!(
            ["lost", "undecided"]
                .map(Some)
                .contains(&state["wishes"][0][1].as_str())
        );
        assert_eq!(state["split"], "h");
        assert_eq!(ask(&mut play, "do h")["cuts"][0], serde_json::Value::Null);
    }
}

#[test]
fn a_split_counts_only_the_members() {
    for (link, split) in [
        ("5.7~100e4~2000e5@4000", "d1"),
        ("5.7~100e3~2000e4~4000e5@6000", "d1"),
    ] {
        assert_eq!(ask(&mut open(link), "")["split"], split, "{link}");
    }
    let state = ask(&mut open("7.2~100e2@2000"), "");
    assert_eq!(state["nodes"][1]["member"], false);
    assert_eq!(state["split"], "d13");
}
