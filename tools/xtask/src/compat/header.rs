//! Compares raft-c's header with its list, which has a line per function, constant, macro and field.
//!
//! It reads only the style of that header. The crate's own tests compare the header with the
//! library, so these lines also fix the exported symbols and the layouts.

use std::collections::BTreeSet;
use std::fs;

use anyhow::{Result, ensure};

use crate::tools::Context;

const HEADER: &str = "raft-c/include/quorate.h";
const LIST: &str = "tools/xtask/promises/raft-c.txt";
/// Callers pass the sizes of these structs, so they may gain fields at the end.
const GROWING: [&str; 2] = ["quorate_config", "quorate_info"];
/// Callers only pass these macros on, so their formulas may change.
const COMPUTED: [&str; 2] = ["QUORATE_NODE_BYTES", "QUORATE_SIZES"];

pub(super) fn check(context: &Context) -> Result<()> {
    let (list, offered) = (context.read(LIST)?, lines(&context.read(HEADER)?));
    ensure!(!list.is_empty(), "{LIST} is empty");
    let broken = Vec::from_iter(list.lines().filter(|line| !offered.contains(*line)));
    ensure!(
        broken.is_empty(),
        "{HEADER} lacks these lines of {LIST}: {broken:#?}"
    );
    println!("   the C header is as promised");
    Ok(())
}

/// Adds what is new to the list.
pub(super) fn write(context: &Context) -> Result<()> {
    check(context)?;
    let lines = Vec::from_iter(lines(&context.read(HEADER)?));
    Ok(fs::write(context.root.join(LIST), lines.join("\n") + "\n")?)
}

/// The lines of a header. Macros whose names end with `_` are private.
fn lines(header: &str) -> BTreeSet<String> {
    let parts = header.split("*/").filter_map(|it| it.split("/*").next());
    let text = String::from_iter(parts).replace("\\\n", "");
    let (directives, code): (Vec<_>, Vec<_>) = text.lines().partition(|it| it.starts_with('#'));
    let mut lines = Vec::from_iter(directives.into_iter().filter_map(definition));
    let code = Vec::from_iter(code.iter().flat_map(|it| it.split_whitespace())).join(" ");
    let mut fields = Vec::new();
    for statement in code.replace("extern \"C\" {", "").split(';').map(str::trim) {
        if let Some(constants) = statement.strip_prefix("enum {") {
            let constants = constants.trim_end_matches('}').split(',').map(str::trim);
            lines.extend(constants.map(|it| format!("enum {it}")));
        } else if let Some(first) = statement.strip_prefix("typedef struct { ") {
            fields.push(first);
        } else if let Some(name) = statement.strip_prefix("} ") {
            if GROWING.contains(&name) {
                let numbered = fields.iter().enumerate();
                lines.extend(numbered.map(|(at, it)| format!("struct {name} {at:02}: {it}")));
            } else {
                lines.push(format!("struct {name} = {}", fields.join("; ")));
            }
            fields.clear();
        } else if !fields.is_empty() {
            fields.push(statement);
        } else if statement != "}" && !statement.starts_with("QUORATE_ASSERT_") {
            lines.push(statement.to_owned());
        }
    }
    lines.into_iter().collect()
}

fn definition(directive: &str) -> Option<String> {
    let mut words = directive.strip_prefix("#define ")?.split_whitespace();
    let (name, value) = (words.next()?, Vec::from_iter(words).join(" "));
    if COMPUTED.contains(&name) {
        return Some(format!("#define {name}"));
    }
    let is_private = value.is_empty() || name.contains("_(");
    (!is_private).then(|| format!("#define {name} {value}"))
}

/// The negative control: each change, and a part of the line that it breaks, if it does.
#[test]
fn only_changes_that_break_c_programs_are_noticed() {
    let header = include_str!("../../../../raft-c/include/quorate.h");
    for (old, new, broken) in [
        ("int quorate_read(", "int read(", Some("int quorate_read(")),
        ("uint64_t now_us", "uint32_t now_us", Some("quorate_poll(")),
        ("BUSY = -9", "BUSY = -99", Some("QUORATE_ERR_BUSY = -9")),
        ("MEMBERS 5", "MEMBERS 7", Some("QUORATE_MEMBERS 5")),
        ("uint8_t role;", "uint8_t a; uint8_t role;", Some(" role")),
        ("} quorate_event", "int a; } quorate_event", Some("detail")),
        ("} quorate_info", "int a; } quorate_info", None),
        ("BUSY = -9", "BUSY = -9, QUORATE_NEW = -99", None),
        ("int quorate_read(", "int a(void); int quorate_read(", None),
        ("4464", "5000", None),
        ("Ends the trial", "Ends; the { trial", None),
    ] {
        assert!(header.contains(old), "`{old}` is not there to be changed");
        let missed = &lines(header) - &lines(&header.replace(old, new));
        let is_right = match broken {
            Some(part) => missed.iter().any(|line| line.contains(part)),
            None => missed.is_empty(),
        };
        assert!(
            is_right,
            "`{old}` became `{new}`, and missing is {missed:?}"
        );
    }
}
