//! Tests that the simulator and the playground can read each other's scenarios.

use std::fs;
use std::path::Path;

use crate::Play;
use crate::scenario::Story;
use crate::situations::SITUATIONS;

fn film_of(text: &str) -> Play {
    let mut film = Play::new(Story::of_trace(text).unwrap());
    film.go_to(film.group.end().unwrap());
    film
}

/// Each node's role, its log, and the nodes that it reaches.
fn picture(play: &Play) -> Vec<impl PartialEq + core::fmt::Debug + use<>> {
    let (group, nodes) = (&play.group, 0..play.story.nodes);
    let node = |node| {
        let reached: Vec<_> = nodes.clone().map(|to| group.reaches(node, to)).collect();
        (group.look(node), group.cells(node), reached)
    };
    nodes.clone().map(node).collect()
}

#[test]
fn an_exported_situation_shows_the_same_logs_and_links_or_says_where_it_ends() {
    let mut whole = 0;
    for situation in SITUATIONS.iter().filter(|it| !it.name.contains("Paxos")) {
        let mut play = Play::new(situation.story().unwrap());
        let last = play.story.deeds.last().unwrap().0;
        for time in [last / 2, last + 5_000] {
            play.go_to(time);
            let export = play.export().unwrap();
            let film = film_of(&export.text);
            let name = format!("{} at {time}: {:?}", situation.name, export.lacks);
            assert_eq!(film.story.trace.doubt, None, "{name}");
            if export.lacks.iter().any(|lack| lack.contains("ends before")) {
                assert_eq!(situation.name, "a snapshot is sent");
                continue;
            }
            assert_eq!(film.ended.is_some(), play.ended.is_some(), "{name}");
            if play.ended.is_none() {
                assert_eq!(picture(&film), picture(&play), "{name}");
                whole += 1;
            }
        }
    }
    assert!(whole >= 17, "{whole}");
}

#[test]
fn every_scenario_of_the_simulator_can_be_played_back() {
    let stories =
        Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tools/simulator/tests/scenarios");
    let mut seen = 0;
    for entry in fs::read_dir(stories).unwrap() {
        let text = fs::read_to_string(entry.unwrap().path()).unwrap();
        let film = film_of(&text);
        assert_eq!(
            film.ended.is_some(),
            text.contains("expect violation"),
            "{text}"
        );
        assert!(film.flights.iter().any(|flight| flight.arrives.is_some()));
        for (_, words) in &film.news {
            assert!(!words.contains(['{', '}']), "{words}");
        }
        seen += 1;
    }
    assert!(seen > 10);
}
