//! Tests that each preset shows what its name says when replayed as an ordinary scenario.

use std::assert_matches;

use super::*;

/// The play of a situation at its beginning, and when its last deed is done.
fn opened(name: &str) -> (Play, u64) {
    let mut all = SITUATIONS.iter();
    let situation = all.find(|situation| situation.name == name).unwrap();
    let story = situation.story().expect("some seed shows it");
    let story = Story::parse(&story.to_string()).unwrap();
    let last = story.deeds.last().unwrap().0;
    println!("{name}: {story}");
    (Play::new(story), last)
}

/// Plays it to its end, and looks at every moment.
fn watch(name: &str, mut look: impl FnMut(&Play)) -> Play {
    let (mut play, last) = opened(name);
    while play.now < last + SECOND && play.ended.is_none() {
        play.go_to(play.now + 5);
        look(&play);
    }
    for (at, words) in &play.news {
        println!("{:>8.1} ms  {words}", *at as f64 / 10.0);
    }
    play
}

fn told(play: &Play, words: &str) -> bool {
    play.news.iter().any(|(_, news)| news.contains(words))
}

fn fates(play: &Play) -> Vec<&Fate> {
    play.wishes.iter().map(|wish| &wish.fate).collect()
}

fn are_all_committed(play: &Play) -> bool {
    fates(play)
        .iter()
        .all(|fate| matches!(fate, Fate::Committed(..)))
}

/// The same entries everywhere, as far as logs go back.
fn is_one_log(play: &Play) -> bool {
    let logs = (0..play.story.nodes).map(|node| play.group.cells(node));
    let logs: Vec<_> = logs.collect();
    logs.iter().all(|log| log.last() == logs[0].last())
}

#[test]
fn the_leader_dies_and_another_one_has_its_entries() {
    for name in ["the leader dies", "the same with Paxos"] {
        let play = watch(name, |_| {});
        assert!(told(&play, "loses power"));
        assert_matches!(fates(&play)[..], [Fate::Committed(..), Fate::Committed(..)]);
        assert!(is_one_log(&play) && play.ended.is_none());
    }
}

#[test]
fn two_leaders_are_two_leaders_and_one_of_them_commits() {
    let mut both = 0;
    let play = watch("two leaders", |play| {
        let leaders = (0..5).filter(|node| leads(play, *node)).count();
        both += usize::from(leaders == 2);
    });
    assert!(both > 10, "{both}");
    assert!(told(&play, "both act as leader"));
    use Fate::{Committed, Lost};
    assert_matches!(fates(&play)[..], [Committed(..), Lost, Lost, Committed(..)]);
    assert!(is_one_log(&play));
}

#[test]
fn in_figure_8_most_disks_have_an_entry_that_is_overwritten() {
    let (mut copies, mut entry) = (0, None);
    let play = watch("figure 8", |play| {
        entry = entry.or(place(play));
        let is_open = place(play).is_some();
        copies = copies.max(
            entry
                .filter(|_| is_open)
                .map_or(0, |entry| super::copies(play, entry)),
        );
    });
    assert_eq!(copies, 3);
    assert_eq!(fates(&play), [&Fate::Lost]);
    assert!(told(&play, "3 of 5 disks have A"));
    assert!(is_one_log(&play) && play.ended.is_none());
}

#[test]
fn where_a_link_is_cut_one_leader_stays() {
    let mut terms = Vec::new();
    let mut asks = false;
    let play = watch("a link is cut", |play| {
        let leader = play.group.leader().unwrap();
        terms.push((leader, play.group.look(leader).term));
        asks |= (0..5).any(|node| play.group.look(node).role == Role::Asks);
    });
    terms.dedup();
    assert_eq!(terms.len(), 1);
    assert!(asks && matches!(fates(&play)[..], [Fate::Committed(..)]));
}

#[test]
fn a_clock_that_runs_away_costs_no_entry() {
    let play = watch("a clock jump", |_| {});
    assert!(told(&play, "jumps an hour ahead"));
    assert!(are_all_committed(&play));
    assert!(is_one_log(&play) && play.ended.is_none());
}

#[test]
fn a_removed_node_disturbs_nobody() {
    let mut terms = Vec::new();
    let play = watch("a removed node", |play| {
        let leader = play.group.leader().unwrap();
        terms.push((leader, play.group.look(leader).term));
    });
    terms.dedup();
    assert_eq!(terms.len(), 1);
    assert!(told(&play, "is outside the group") && told(&play, "learns that it was removed"));
    assert_eq!(play.members.count_ones(), 4);
}

#[test]
fn a_frozen_leader_stops_leading() {
    let play = watch("a frozen leader", |_| {});
    assert!(told(&play, "is paused") && told(&play, "steps down"));
    assert!(are_all_committed(&play));
}

#[test]
fn a_planned_handover_takes_no_time() {
    let mut without = 0;
    let play = watch("a leadership transfer", |play| {
        without += u64::from(play.group.leader().is_none()) * 5;
    });
    assert!(without < 500, "{without}");
    assert!(are_all_committed(&play));
}

#[test]
fn a_node_far_behind_gets_a_snapshot() {
    let play = watch("a snapshot is sent", |_| {});
    assert!(play.flights.iter().any(|flight| flight.kind == "chunk"));
    let installs = play
        .news
        .iter()
        .filter(|(_, it)| it.contains("installs a snapshot"));
    assert_eq!(installs.count(), 1);
    assert!(is_one_log(&play));
}

#[test]
fn a_disk_that_forgets_breaks_a_rule() {
    let play = watch("a disk that forgets", |_| {});
    assert!(play.ended.is_some() && told(&play, "An invariant is violated"));
}

#[test]
fn every_situation_is_watched_by_a_test() {
    let tests = include_str!("tests.rs");
    for situation in &SITUATIONS {
        assert!(
            tests.contains(&format!("\"{}\"", situation.name)),
            "{}",
            situation.name
        );
    }
}
