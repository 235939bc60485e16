//! Scenarios as people write and save them.

use std::fs;
use std::path::Path;
use std::process::Command;

use simulator::scenario::Scenario;

const HEAD: &str = "hosts 3\nmembers n1 n2 n3\nauto network disk\n\n";

#[test]
fn line_endings_and_a_byte_order_mark_change_nothing() {
    let clean = include_str!("scenarios/figure_8.txt").replace('\r', "");
    let expected = Scenario::parse(&clean).unwrap();
    assert!(!expected.outcome.is_empty());
    for text in [
        clean.replace('\n', "\r\n"),
        clean.replace('\n', "\r"),
        clean.replace("\n---\n", "\n--- \n"),
        format!("\u{feff}{clean}"),
    ] {
        assert_eq!(Scenario::parse(&text).unwrap(), expected);
    }
}

#[test]
fn common_spellings_are_accepted() {
    for (text, plain) in [
        ("run 500 ms", "run 500ms"),
        ("run 0.5s", "run 500000us"),
        ("Crash N1", "crash n1"),
        ("start n1", "restart n1"),
        ("cut n1->n2", "cut 1->2"),
        ("12.5 wake n1", "12.500 wake n1"),
    ] {
        assert_eq!(Scenario::parse(text), Ok(Scenario::parse(plain).unwrap()));
    }
    for text in ["run 500", "run ms", "run 0.5us", "run 5 days", "run 1.2.3s"] {
        assert!(Scenario::parse(text).is_err(), "{text}");
    }
}

#[test]
fn an_option_with_which_no_node_starts_is_refused_with_its_line() {
    for line in [
        "heartbeat 500ms",
        "heartbeat 0ms",
        "election-timeout 0ms",
        "election-timeout 9999999s",
        "persist-timeout 0ms",
        "frame 20",
        "frame 4000000000",
        "window 3",
        "window 5000",
        "size n2 5000 512 100ms",
        "padding 4000000000",
        "clock-rate -5",
        "lease 1000000",
        "in-flight 0 0",
        "hold-compaction 101",
        "quiet 100s",
    ] {
        let error = Scenario::parse(&format!("{HEAD}{line}\nrun 1s")).unwrap_err();
        let (keyword, _) = line.split_once(' ').unwrap();
        let start = format!("line 5: {keyword}: ");
        assert!(error.to_string().starts_with(&start), "{line}: {error}");
    }
}

#[test]
fn a_host_that_does_not_exist_is_refused_with_its_line() {
    for line in [
        "crash n4",
        "members n4",
        "partition n1 | n4",
        "reconfigure n1 +n4",
    ] {
        let error = Scenario::parse_strictly(&format!("{HEAD}{line}")).unwrap_err();
        assert_eq!(
            error.to_string(),
            "line 5: n4 is not among the hosts n1 to n3"
        );
    }
    assert!(Scenario::parse_strictly("# Nothing yet.\n").is_err());
}

#[test]
fn an_impossible_step_is_drawn_and_is_an_error_unless_it_was_recorded() {
    let name = format!("skipped-{}.txt", std::process::id());
    let path = Path::new(env!("CARGO_TARGET_TMPDIR")).join(name);
    let run = |command: &str, steps: &str| {
        fs::write(&path, format!("{HEAD}{steps}")).unwrap();
        let mut program = Command::new(env!("CARGO_BIN_EXE_simulator"));
        let output = program.arg(command).arg(&path).output().unwrap();
        let text = [output.stdout, output.stderr].map(|it| String::from_utf8(it).unwrap());
        (output.status.code(), text)
    };
    let why = "skipped `propose n2 8 bytes`: the node is not the leader";
    for command in ["draw", "replay"] {
        let (status, [out, error]) = run(command, "run 10ms\npropose n2 8 bytes\n");
        assert_eq!(status, Some(2));
        assert!(error.contains(&format!("line 6: {why}")), "{error}");
        assert_eq!(out.contains(why), command == "draw", "{out}");
        assert!((out + &error).contains("1 of 2 lines happened"));
        assert_eq!(run(command, "propose n1 8 bytes\n").0, Some(0));
        assert_eq!(run(command, "mutant 1\npropose n2 8 bytes\n").0, Some(0));
    }
    fs::remove_file(path).unwrap();
}
