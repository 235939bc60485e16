//! Each action ends in a sentence that says what came of it, and going back undoes it.

use crate::{ask, link_of, open, tell, words};

/// The latest sentences at the moment of a link.
fn news(link: &str) -> Vec<String> {
    let state = ask(&mut open(link), "");
    let news = state["news"].as_array().unwrap();
    news.iter().map(|sentence| words(&sentence[1])).collect()
}

fn count(link: &str, part: &str) -> usize {
    news(link).iter().filter(|it| it.contains(part)).count()
}

#[test]
fn a_transfer_that_does_not_happen_is_said_to_have_failed() {
    for link in [
        "5.7~500x3~600t3~700w@6000",
        "5.7~500i3~600t3@4500",
        "5.7~500x3~600t3~700t4@800",
        "3.1~500x3~600t3~600x2~600x1@700",
        "p5.7~500i3~600t3@12000",
    ] {
        assert_eq!(count(link, "to node 3 has failed"), 1, "{:?}", news(link));
    }
}

#[test]
fn a_transfer_that_happens_ends_with_the_new_leader() {
    for link in ["5.7~600t3@20000", "p5.7~600t3@20000"] {
        assert_eq!(count(link, "failed"), 0, "{:?}", news(link));
        assert!(news(link).last().unwrap().starts_with("Node 3 leads"));
    }
}

#[test]
fn the_last_sentence_of_an_action_is_its_outcome() {
    for (link, outcome) in [
        ("5.7~100w~900r@2000", "The read at node 1 sees A."),
        ("p5.7~900r@2000", "sees nothing."),
        ("5.7~900r~900x1@1000", "The read at node 1 has failed."),
        ("5.7~900r3@2000", "The read at node 3 sees nothing."),
        ("5.7~100a1~900w@1800", "B is committed"),
        ("5.7~100a1~900w3@1800", "Node 3 does not take B"),
        ("5.7~100x2~200x2@300", "Node 2 is already off."),
        ("5.7~100s2@300", "Node 2 is already on."),
        ("5.7~100e3@1500", "Node 3 is outside the group"),
        ("3.1~100x2~100x3~100e2@12000", "Node 2 is still a member"),
        (
            "3.1~100x2~100x3~100e2~200x1@300",
            "Node 2 is still a member",
        ),
        ("5.7~100e3~1500l3@2500", "Node 3 is a member now"),
    ] {
        let news = news(link);
        assert!(news.last().unwrap().contains(outcome), "{link}: {news:?}");
    }
}

#[test]
fn a_write_is_said_to_wait_only_if_it_is_not_committed_within_a_second() {
    for (link, times) in [
        ("3.1~100x2~100x3~200w@30000", 1),
        ("p3.1~100x1~100x2~200w@30000", 1),
        ("3.1~100x2~200w~300r@30000", 0),
    ] {
        assert_eq!(count(link, "still waits"), times, "{:?}", news(link));
    }
}

#[test]
fn an_action_at_the_start_is_undone_by_going_back() {
    let mut play = open("5.7");
    let start = ask(&mut play, "")["nodes"].clone();
    assert_ne!(ask(&mut play, "do x1")["nodes"], start);
    assert_eq!(ask(&mut play, "to 0")["nodes"], start);
    tell(&mut play, "do x2");
    assert!(link_of(&mut play).starts_with("5.7~1x2@1!"));
}

#[test]
fn a_bug_that_is_chosen_at_the_start_is_no_omission_of_the_trace() {
    let mut play = open("5.7");
    tell(&mut play, "do b2");
    tell(&mut play, "to 1000");
    assert_eq!(ask(&mut play, "export")["lacks"], "");
}

#[test]
fn a_link_with_an_action_at_the_start_still_performs_it_there() {
    assert_eq!(count("5.7~0x1@0", "loses power"), 1);
}

#[test]
fn a_new_group_keeps_the_protocol() {
    for (link, new) in [("p3.2~100w", "p5.7@0!"), ("n3.2~100w", "5.7@0!")] {
        let mut play = open(link);
        assert_eq!(ask(&mut play, "new")["notice"], "");
        assert!(link_of(&mut play).starts_with(new), "{link}");
    }
}
