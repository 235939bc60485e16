//! What the page says follows from the run.

use crate::{ask, link_of, open, refusal, tell, words};

fn fates(link: &str) -> Vec<String> {
    let state = ask(&mut open(link), "");
    let wishes = state["wishes"].as_array().unwrap();
    wishes.iter().map(|wish| words(&wish[1])).collect()
}

/// Three writes at a leader that is cut off, one at the new leader, and the end of the partition.
fn stranded_writes(group: &str) -> String {
    let mut play = open(group);
    let split = words(&ask(&mut play, "")["split"]);
    for deed in [&split, "w", "w", "w"] {
        tell(&mut play, &format!("do {deed}"));
    }
    for line in ["to 10000", "do w", "to 12000", "do h"] {
        tell(&mut play, line);
    }
    let link = link_of(&mut play);
    link.split_once('@').unwrap().0.into()
}

#[test]
fn a_write_behind_a_committed_entry_of_a_later_term_is_lost() {
    let story = stranded_writes("5.7");
    let expected = ["lost", "lost", "lost", "committed"];
    assert_eq!(fates(&format!("{story}@30000")), expected);
}

#[test]
fn a_stranded_write_of_paxos_is_undecided_until_its_slot_is_filled() {
    let story = stranded_writes("p5.7");
    let expected = ["lost", "undecided", "undecided", "committed"];
    assert_eq!(fates(&format!("{story}@30000")), expected);
    let filled = fates(&format!("{story}~30000w~30000w@40000"));
    assert_eq!(filled[..3], ["lost"; 3]);
}

#[test]
fn an_action_that_cannot_happen_is_refused() {
    let mut paxos = open("p5.7");
    for deed in ["o1", "e2", "l2", "k1", "b2"] {
        assert!(refusal(&mut paxos, &format!("do {deed}")).contains("Paxos"));
    }
    assert!(refusal(&mut open("5.7~0x2"), "do p2").contains("while it is off"));
}

#[test]
fn another_group_leaves_out_the_actions_that_it_lacks_and_says_so() {
    for (change, story, cause) in [
        ("paxos", "p5.7~200w~300x5@", "no clock jumps"),
        ("3", "3.7~100o1~200w@", "only 3 nodes"),
    ] {
        let mut play = open("5.7~100o1~200w~300x5@900");
        let state = ask(&mut play, &format!("again {change}"));
        assert!(words(&state["notice"]).contains(cause));
        assert!(link_of(&mut play).starts_with(story));
    }
}

#[test]
fn nodes_that_are_all_off_stay_members() {
    let state = ask(&mut open("3.1~1x1~2x2~3x3@100"), "");
    for node in state["nodes"].as_array().unwrap() {
        assert_eq!(node["member"], true);
    }
}

#[test]
fn a_violation_names_entries_in_words() {
    let state = ask(&mut open("3.1~0b2~100w~3000x1~4000s1@9000"), "");
    assert!(words(&state["broken"]).contains("a log up to entry"));
}

#[test]
fn a_frozen_node_does_not_act() {
    for (story, deed) in [
        ("5.7~0w~900p1", "t2"),
        ("5.7~0w~900p1", "e3"),
        ("5.7~0e3~900p1", "l3"),
        ("5.7~0w~900p2", "k2"),
        ("p5.7~900p1~900p2~900p3~900p4~900p5", "t2"),
        ("p3.1~900p1", "t1"),
        ("p3.1~900p2", "t2"),
        ("p3.1~900p3", "t3"),
    ] {
        let mut play = open(&format!("{story}@1000"));
        let state = ask(&mut play, &format!("do {deed}"));
        let said = words(&state["news"].as_array().unwrap().last().unwrap()[1]);
        assert!(said.ends_with("it is paused."), "{story} {deed}: {said}");
        let untouched = ask(&mut open(&format!("{story}@2000")), "");
        assert_eq!(ask(&mut play, "to 2000")["nodes"], untouched["nodes"]);
    }
}
