//! Tests that the simulator and the playground can read each other's scenarios.

use std::fs;
use std::path::Path;

use super::*;
use crate::situations::SITUATIONS;

fn film_of(text: &str) -> Play {
    let story = Story {
        kind: Kind::Told,
        text: text.into(),
        ..Story::default()
    };
    // As a link carries it.
    let mut film = Play::new(Story::parse(&story.to_string()));
    assert_eq!(film.story.text, text);
    film.go_to(film.group.end().unwrap());
    film
}

/// The terms of a node's log behind its snapshot, and what it is.
fn log_of(play: &Play, node: usize) -> (Role, Vec<(u64, u32)>) {
    let cells = play.group.cells(node).into_iter();
    let cells = cells.map(|(index, cell)| (index, cell.term));
    (play.group.look(node).role, cells.collect())
}

#[test]
fn a_saved_situation_ends_as_it_did_on_the_page() {
    let names = [
        "the leader dies",
        "two leaders",
        "figure 8",
        "a link is cut",
        "a removed node",
    ];
    for name in names {
        let mut all = SITUATIONS.iter();
        let situation = all.find(|situation| situation.name == name).unwrap();
        let mut play = Play::new(situation.story().unwrap());
        let last = play.story.deeds.last().unwrap().0;
        play.go_to(last + 5_000);
        let film = film_of(&play.told());
        assert!(film.ended.is_none(), "{name}: {:?}", film.ended);
        for node in 0..play.story.nodes {
            assert_eq!(
                log_of(&film, node),
                log_of(&play, node),
                "{name}, node {node}"
            );
        }
    }
}

#[test]
fn every_scenario_of_the_simulator_can_be_played_back() {
    let stories = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../simulator/tests/scenarios");
    let mut seen = 0;
    for entry in fs::read_dir(stories).unwrap() {
        let text = fs::read_to_string(entry.unwrap().path()).unwrap();
        let (text, _) = text.split_once("\n---\n").unwrap();
        let film = film_of(text);
        assert_eq!(
            film.ended.is_some(),
            text.contains("expect violation"),
            "{text}"
        );
        assert!(film.flights.iter().any(|flight| flight.arrives.is_some()));
        seen += 1;
    }
    assert!(seen > 10);
}

#[test]
fn an_invalid_scenario_is_refused_with_a_reason() {
    let mut film = Play::new(Story::parse("thosts%203%0Ajump%20n1"));
    film.go_to(100);
    let (_, words) = film.news.last().unwrap();
    assert_eq!(
        words,
        "This is not a valid trace. line 2: jump is not a known step"
    );
}
