//! Checks that the documentation matches the sources, where it could drift unnoticed.

use std::fs;
use std::path::{Path, PathBuf};

use proof_kit::law::{Law, table};
use simulator::protocols::protocols;
use simulator::{Options, Oracle, Sabotage, run};

fn place(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../..")
        .join(path)
}

fn read(path: &str) -> String {
    fs::read_to_string(place(path)).unwrap_or_else(|error| panic!("{path}: {error}"))
}

/// The first cells of a table, from the row that names `first` on.
fn names(document: &str, first: &str) -> Vec<String> {
    let first = format!("| `{first}` |");
    let table = document
        .lines()
        .skip_while(|line| !line.starts_with(&first));
    let rows = table.map_while(|line| line.strip_prefix("| `"));
    let cells = rows.map(|row| row.split_once('`').expect("an end").0);
    cells.map(str::to_owned).collect()
}

/// Raft's oracles as a table.
fn oracles() -> String {
    let row = |oracle: Oracle| {
        let faults = oracle.seeded().iter();
        let faults = faults.map(|fault| format!("`{}`: {}", fault.name(), fault.says()));
        let faults: Vec<String> = faults.collect();
        let (name, says) = (oracle.name(), oracle.says());
        format!("| `{name}` | {says} | {} |\n", faults.join("<br>"))
    };
    let head = "| oracle | what must hold | seeded faults that it catches alone |\n|---|---|---|\n";
    head.to_owned() + &Oracle::ALL.map(row).concat()
}

/// The invariants of these protocols, each once.
fn laws(names: &str) -> String {
    let mut laws: Vec<Law> = Vec::new();
    for name in names.split(", ") {
        let protocols = protocols();
        let protocol = protocols.iter().find(|protocol| protocol.name == name);
        for law in (protocol.expect(name).laws)() {
            if !laws.contains(&law) {
                laws.push(law);
            }
        }
    }
    table(&laws)
}

/// A marker in the page names the protocols whose invariants follow. `UPDATE=1` regenerates them.
#[test]
fn invariant_tables_match_the_code() {
    let before = read("tools/simulator/docs/invariants.md");
    let (mut page, mut rest, mut told) = (String::new(), before.as_str(), Vec::new());
    while let Some((head, tail)) = rest.split_once("<!-- laws of ") {
        let (names, tail) = tail.split_once(" -->\n").expect("the mark ends");
        let (_, tail) = tail.split_once("<!-- end -->").expect("the table ends");
        let table = match names {
            "raft" => oracles(),
            names => laws(names),
        };
        page += &format!("{head}<!-- laws of {names} -->\n{table}<!-- end -->");
        told.extend(names.split(", "));
        rest = tail;
    }
    page += rest;
    let missing = protocols().into_iter().map(|protocol| protocol.name);
    let missing: Vec<&str> = missing.filter(|name| !told.contains(name)).collect();
    assert!(
        missing.is_empty(),
        "tools/simulator/docs/invariants.md lacks the laws of {missing:?}"
    );
    if std::env::var_os("UPDATE").is_some() {
        fs::write(place("tools/simulator/docs/invariants.md"), page).unwrap();
        return;
    }
    assert!(
        page == before,
        "tools/simulator/docs/invariants.md: `UPDATE=1` writes the tables anew"
    );
}

/// Each crate has a test named after each invariant of ARCHITECTURE.md, except the last few.
#[test]
fn each_invariant_has_a_test_of_that_name() {
    let laws = names(&read("ARCHITECTURE.md"), "no_change_on_error");
    assert!(laws.len() >= 10, "{laws:?}");
    for (paths, missing) in [
        ("raft-core/tests/invariants.rs", 0),
        ("paxos-core/tests/properties/invariants.rs", 0),
        (
            "algorithms/pbft-core/tests/invariants.rs algorithms/pbft-core/tests/simulation.rs",
            0,
        ),
        ("algorithms/replication-core/tests/invariants.rs", 0),
        ("clocks/tests/properties/sync/synchroniser/invariants.rs", 2),
        (
            "algorithms/membership-core/tests/properties/swim/invariants.rs",
            2,
        ),
        ("algorithms/resilience-core/tests/invariants.rs", 2),
        ("algorithms/coordination-core/tests/invariants.rs", 3),
    ] {
        let tests: String = paths.split(' ').map(read).collect();
        let has =
            |law| tests.contains(&format!("fn {law}")) || tests.contains(&format!("law!({law},"));
        let (here, last) = laws.split_at(laws.len() - missing);
        for law in here {
            assert!(has(law), "{paths}: {law}");
        }
        for law in last {
            assert!(!has(law), "{paths}: {law}");
        }
    }
}

/// New inputs must not go where the committed ones are.
#[test]
fn commands_for_the_fuzzer_leave_the_committed_corpus_alone() {
    for path in ["docs/fuzzing.md", "fuzz/src/lib.rs"] {
        let document = read(path);
        let mut checked = 0;
        for (_, arguments) in document.lines().filter_map(|it| it.split_once("fuzz run ")) {
            // A target in a project of the user's own has no committed corpus.
            let mut words = arguments.split(' ');
            if words.any(|word| place(&format!("fuzz/fuzz_targets/{word}.rs")).exists()) {
                let first = words.next().unwrap_or_default();
                assert!(
                    first.starts_with("fuzz/corpus-work/"),
                    "{path}: {arguments}"
                );
                checked += 1;
            }
        }
        assert!(checked > 0, "{path}");
    }
    assert!(read(".gitignore").contains("/fuzz/corpus-work\n"));
}

/// The README replays a seed with a planted fault: it has to fail.
#[test]
fn seeds_with_a_planted_fault_fail_as_documents_say() {
    for document in ["tools/simulator/README.md", "learn/curriculum.md"] {
        let text = read(document);
        let (_, rest) = text.split_once("replay --seed ").expect("a seed");
        let mut words = rest.split([' ', '`', '\n']);
        let seed = words.next().and_then(|seed| seed.parse().ok());
        let fault = words.nth(1).and_then(Sabotage::by_name);
        let options = Options {
            sabotage: fault.expect("a fault"),
            ..Options::default()
        };
        let history = run(seed.expect("a number"), options);
        assert!(history.violation.is_some(), "{document}: {seed:?} is sound");
    }
}
