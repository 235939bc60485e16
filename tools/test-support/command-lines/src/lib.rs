//! Checks that a program still accepts its released subcommands, flags and values.
//!
//! Each server calls [`check`] from a test named `command_line_is_as_promised`. The lists are in
//! `tools/xtask/promises/commands`, and `cargo xtask compat --write` adds what is new to them.

use std::collections::BTreeSet;
use std::fs;

use clap::{Arg, Command, CommandFactory};

/// Set where the lists are to be written.
const WRITE: &str = "WRITE_PROMISES";

/// What every program has.
const HELP: &str = "help";

const LISTS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../xtask/promises/commands");

/// Compares a program's command line with the list of that name.
///
/// # Panics
///
/// If a line of the list no longer holds, or if there is no list.
pub fn check<Arguments: CommandFactory>(program: &str) {
    let list = &format!("{LISTS}/{program}.txt");
    let mut command = Arguments::command();
    command.build();
    let mut offered = BTreeSet::new();
    describe(&command, command.get_name(), &mut offered);
    let text = fs::read_to_string(list).unwrap_or_default();
    let promised: BTreeSet<String> = text.lines().map(str::to_owned).collect();
    let broken: Vec<_> = promised.difference(&offered).collect();
    assert!(
        broken.is_empty(),
        "promised, and not so any more: {broken:#?}"
    );
    if std::env::var_os(WRITE).is_some() {
        let lines: Vec<_> = offered.into_iter().collect();
        fs::write(list, lines.join("\n") + "\n").expect("the list can be written");
    } else {
        assert!(!promised.is_empty(), "{list} promises nothing");
    }
    let unknown = command.try_get_matches_from_mut(["program", "--no-such-flag"]);
    assert_eq!(unknown.map_err(|error| error.exit_code()).err(), Some(2));
}

/// A line for everything that somebody may have written into a script.
fn describe(command: &Command, path: &str, lines: &mut BTreeSet<String>) {
    let mut asked_for = Vec::new();
    for argument in command
        .get_arguments()
        .filter(|argument| argument.get_id() != HELP)
    {
        let name = name(argument);
        if argument.is_required_set() {
            asked_for.push(name.clone());
        }
        let other_names = argument.get_short().map(|short| format!("-{short}"));
        let aliases = argument.get_all_aliases().unwrap_or_default();
        let other_names = other_names
            .into_iter()
            .chain(aliases.iter().map(|alias| format!("--{alias}")));
        lines.extend(other_names.map(|other| format!("{path} {other}: as {name}")));
        if !argument
            .get_num_args()
            .is_some_and(|count| count.takes_values())
        {
            lines.insert(format!("{path} {name}"));
            continue;
        }
        lines.insert(format!("{path} {name} VALUE"));
        let values = argument.get_possible_values();
        lines.extend(
            values
                .iter()
                .map(|value| format!("{path} {name} {}", value.get_name())),
        );
    }
    let asked_for = match asked_for[..] {
        [] => "nothing".into(),
        _ => asked_for.join(" "),
    };
    lines.insert(format!("{path}: asks for {asked_for}"));
    for word in command
        .get_subcommands()
        .filter(|word| word.get_name() != HELP)
    {
        let (name, aliases) = (word.get_name(), word.get_all_aliases());
        lines.extend(aliases.map(|alias| format!("{path} {alias}: as {name}")));
        describe(word, &format!("{path} {name}"), lines);
    }
}

/// A flag, or the place of an argument without one.
fn name(argument: &Arg) -> String {
    match (
        argument.get_long(),
        argument.get_short(),
        argument.get_index(),
    ) {
        (Some(long), ..) => format!("--{long}"),
        (None, Some(short), _) => format!("-{short}"),
        (None, None, place) => format!("argument {}", place.unwrap_or_default()),
    }
}
