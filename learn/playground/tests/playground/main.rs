//! Tests the behaviour that the page relies on, without a browser.

mod checksums;
mod links;
mod one_path;
mod outcomes;
mod sentences;
mod traces;

use playground::Play;
use serde_json::Value;

fn tell(play: &mut Play, line: &str) -> String {
    let mut answer = String::new();
    play.tell(line, &mut answer);
    answer
}

fn ask(play: &mut Play, line: &str) -> Value {
    serde_json::from_str(&tell(play, line)).unwrap()
}

fn open(link: &str) -> Play {
    let mut play = Play::default();
    let answer = ask(&mut play, &format!("open {link}"));
    assert_eq!(answer["refused"], Value::Null, "{link}");
    play
}

fn words(value: &Value) -> String {
    value.as_str().unwrap().into()
}

/// The link to the present moment.
fn link_of(play: &mut Play) -> String {
    let now = ask(play, "")["now"].clone();
    words(&ask(play, &format!("link {now}")))
}

/// Sends a line that must be refused and must change nothing. Returns the cause.
fn refusal(play: &mut Play, line: &str) -> String {
    let before = (tell(play, ""), link_of(play));
    let answer = ask(play, line);
    assert!(answer["refused"].is_string(), "{line:.80} is accepted");
    assert_eq!((tell(play, ""), link_of(play)), before);
    words(&answer["refused"])
}

/// A bit of everything.
const DEEDS: &str = "5.7~500r~800e2~1000w~3000x1~4000l2~4100p2~9000a1~9100o3~9200k4~9300t4~12000s1~13000d12~20000h~21000i3~23000j3~24000r";

#[test]
fn a_scenario_runs_the_same_way_however_it_is_reached() {
    for letter in ["", "n", "p"] {
        let link = format!("{letter}{DEEDS}");
        let mut at_once = open(&link);
        let straight = tell(&mut at_once, "to 30000");
        let mut by_frames = open(&link);
        for time in (0..30_000).step_by(83) {
            tell(&mut by_frames, &format!("to {time}"));
        }
        tell(&mut by_frames, "to 30000");
        tell(&mut by_frames, "to 11111");
        assert_eq!(tell(&mut by_frames, "to 30000"), straight);
    }
}

#[test]
fn a_link_is_what_was_done() {
    let mut play = open("5.7");
    let deeds = [
        (1000, "x1"),
        (5000, "w"),
        (9000, "s1"),
        (9000, "c23"),
        (9500, "d124"),
        (9600, "h"),
    ];
    for (time, deed) in deeds {
        tell(&mut play, &format!("to {time}"));
        tell(&mut play, &format!("do {deed}"));
    }
    let link = "5.7~1000x1~5000w~9000s1~9000c23~9500d124~9600h";
    assert!(link_of(&mut play).starts_with(&format!("{link}@9600!")));
}

#[test]
fn another_leader_comes_whoever_dies() {
    for letter in ["", "p"] {
        for seed in 1..40 {
            let mut play = open(&format!("{letter}5.{seed}"));
            let leads = |state: &str| {
                let nodes = state.split("\"role\":").skip(1);
                let mut nodes = nodes.enumerate();
                nodes
                    .find(|(_, node)| node.starts_with('4'))
                    .map(|(node, _)| node)
            };
            let old = leads(&tell(&mut play, "")).expect("a leader at first");
            tell(&mut play, &format!("do x{}", old + 1));
            let state = tell(&mut play, "to 30000");
            assert!(
                leads(&state).is_some_and(|new| new != old),
                "{letter}{seed}"
            );
            assert!(state.ends_with("\"broken\":null}"));
        }
    }
}

#[test]
fn a_read_sees_what_was_written() {
    for letter in ["", "p"] {
        let state = tell(&mut open(&format!("{letter}5.3~500w~1500r@5000")), "");
        assert!(
            state.contains(r#""saw""#) && state.contains(r#","A"]]"#),
            "{state}"
        );
    }
}

#[test]
fn steady_clients_are_served_for_minutes() {
    for letter in ["", "n", "p"] {
        let state = tell(&mut open(&format!("{letter}5.3~100a1@1200000")), "");
        let committed = state.matches("\"committed\"").count();
        assert!(committed >= 10, "{letter}: {state}");
    }
}

#[test]
fn a_moment_has_stamps_and_knows_of_earlier_ones() {
    let mut play = open("5.7~500w~3000x1@9000");
    let point = tell(&mut play, "point 2 8000");
    let lamport: u64 = point
        .split("\"lamport\":")
        .nth(1)
        .unwrap()
        .split(',')
        .next()
        .unwrap()
        .parse()
        .unwrap();
    let vector = point
        .split("\"vector\":[")
        .nth(1)
        .unwrap()
        .split(']')
        .next()
        .unwrap();
    let vector: Vec<u64> = vector
        .split(", ")
        .map(|count| count.parse().unwrap())
        .collect();
    assert_eq!(vector.len(), 5);
    // A cause has the smaller number, so the count of no process exceeds it.
    assert!(
        vector.iter().all(|count| *count > 0 && *count <= lamport),
        "{point}"
    );
}

#[test]
fn one_node_more_moves_the_keys_that_it_gets() {
    let answer = tell(&mut Play::default(), "rings 64 1234 12345");
    let number = |name: &str| -> u64 {
        let rest = answer.split(&format!("\"{name}\":")).nth(1).unwrap();
        let digits: String = rest.chars().take_while(char::is_ascii_digit).collect();
        digits.parse().unwrap()
    };
    assert!((100..300).contains(&number("moved")), "{answer}");
    assert!(number("remainder") > 700, "{answer}");
    assert_eq!(tell(&mut Play::default(), "rings 0 1 2"), "null");
    assert_eq!(tell(&mut Play::default(), "rings 5 11 2"), "null");
}

#[test]
fn nonsense_in_a_link_does_no_harm() {
    for link in [
        "",
        "~~~",
        "99.x~1",
        "5.7~99999999999999999999x1~5x9~5c11~5d~5b9~7é~5w0",
        "5.7~5",
        "-1.-1~-5x1",
        "p",
        "p3.1~1b5~2d~3w7~4k1~5e1~6l1~7o1~8t1",
        "n9.1~1w",
        "3.1~1x1~1x2~1x3~2w~2r~2t1~2e1~2k1~3s1",
        "5@99!",
    ] {
        let mut play = Play::default();
        for line in [
            &format!("open {link}"),
            "to 30000",
            "to 100",
            link,
            "past 9 1",
            "point 9 9999999",
            "watch 99",
            "rings",
            "do",
            "do x",
            "again 99",
            "export",
        ] {
            assert!(
                ask(&mut play, line).is_object() || line == "rings",
                "{line}"
            );
        }
    }
}

/// Anything, in any order: no panic, and no broken rule. `VISITORS=2000` lets more of them come.
#[test]
fn whatever_visitors_do_the_rules_hold() {
    let visitors = std::env::var("VISITORS").ok();
    let visitors = visitors
        .and_then(|number| number.parse().ok())
        .unwrap_or(60);
    for visitor in 1..=visitors {
        let mut state = u64::wrapping_mul(visitor, 0x9e37_79b9_7f4a_7c15);
        let mut draw = |below: u64| {
            state ^= state << 13;
            state ^= state >> 7;
            state ^= state << 17;
            (state >> 33) % below
        };
        let (letter, nodes) = (["", "n", "p"][draw(3) as usize], [3, 5][draw(2) as usize]);
        let mut play = open(&format!("{letter}{nodes}.{visitor}"));
        let mut now = 0;
        for _ in 0..30 {
            now += [1, 90, 700, 3000][draw(4) as usize];
            tell(&mut play, &format!("to {now}"));
            let deed = char::from(b"xxsssscmdhijjpowwwwwrrkelllt"[draw(28) as usize]);
            let [one, other] = [0; 2].map(|_| 1 + draw(nodes));
            let nodes = match deed {
                'c' | 'm' | 'd' => format!("{one}{other}"),
                'h' => String::new(),
                _ => one.to_string(),
            };
            tell(&mut play, &format!("do {deed}{nodes}"));
        }
        let state = tell(&mut play, &format!("to {}", now + 5000));
        assert!(
            state.ends_with("\"broken\":null}"),
            "visitor {visitor}: {state}"
        );
    }
}

#[test]
fn a_play_ends_after_ten_minutes() {
    let mut play = open("3.1");
    assert!(tell(&mut play, "to 18446744073709551615").starts_with("{\"now\":6000000,"));
}

/// The CI step `playground` passes the versions that the browser computed, which must match the
/// native ones.
#[test]
#[ignore = "the gate asks it"]
fn the_browser_tells_the_same_histories() {
    let versions = std::env::var("PLAYGROUND_VERSIONS").expect("those of Raft and of Paxos");
    let versions: Vec<&str> = versions.split(' ').collect();
    assert_eq!(versions.len(), 2);
    for (link, version) in ["5.7", "p5.7"].into_iter().zip(versions) {
        let link = link_of(&mut open(link));
        assert!(link.contains(&format!("!{version}")), "{link}: {version}");
    }
}
