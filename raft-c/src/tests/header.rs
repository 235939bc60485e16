//! Has the C compiler check that the layouts, constants and sizes in `quorate.h` match this crate.

use core::mem::{offset_of, zeroed};
use std::io::Write;
use std::prelude::rust_2024::*;
use std::process::{Command, Stdio};
use std::{format, vec};

use crate::types::{CONSTANTS, Config, Event, Info, Timers, event_text};
use crate::{error, sizes};

const HEADER: &str = include_str!("../../include/quorate.h");

/// Adds facts about the size of a struct, and the offset and size of each field. The pattern fails
/// to compile if a field is not listed.
macro_rules! layout {
    ($facts:ident, $c:literal, $type:ident: $($field:ident)*) => {
        // SAFETY: every bit pattern of these types is valid.
        let value @ $type { $($field: _),* } = unsafe { zeroed() };
        $facts.push(format!("sizeof({}) == {}", $c, size_of::<$type>()));
        $($facts.push(format!(
            "offsetof({0}, {1}) == {2} && sizeof((({0} *)0)->{1}) == {3}",
            $c,
            stringify!($field),
            offset_of!($type, $field),
            size_of_val(&value.$field)
        ));)*
    };
}

/// C expressions that are true if the header matches this crate.
fn facts() -> Vec<String> {
    let mut facts = vec![
        format!("QUORATE_SIZES == {}u", sizes::HASH),
        format!("QUORATE_NODE_BYTES == {}", sizes::NODE_BYTES),
    ];
    layout!(facts, "quorate_timers", Timers: election_min_ms election_max_ms heartbeat_ms quiet_ms
        has_long_backoff call_timeout_ms);
    layout!(facts, "quorate_event", Event: kind node detail);
    layout!(facts, "quorate_info", Info: term commit erases bad_pages role leader is_voter
        is_current is_group_updated is_old_key_retired is_removed is_majority_lost is_outvoted);
    layout!(facts, "quorate_config", Config: sizes flash_start flash_end timers id seed_count
        is_on_trial previous_version entropy key old_key context read write erase send done seeds);
    for (name, value) in CONSTANTS {
        facts.push(format!("QUORATE_{name} == {value}"));
    }

    for error in error::ALL {
        // `NoNode` becomes `_NO_NODE`.
        let name = format!("{error:?}");
        let name = name.chars().flat_map(|letter| {
            let gap = letter.is_uppercase().then_some('_');
            gap.into_iter().chain([letter.to_ascii_uppercase()])
        });
        let name = String::from_iter(name);
        facts.push(format!("QUORATE_ERR{name} == {}", *error as i8));
    }
    facts
}

/// A command that runs the C compiler in the crate's folder, with the sizes of this build.
pub(super) fn compiler() -> Command {
    let mut compiler = Command::new("cc");
    compiler.args("-std=c99 -Wall -Wextra -pedantic-errors".split(' '));
    compiler.arg(format!("-DQUORATE_MTU_BYTES={}", sizes::MTU_BYTES));
    compiler.current_dir(env!("CARGO_MANIFEST_DIR"));
    compiler
}

/// Compiles the header with a static assertion for each fact. An error has the compiler's output.
fn compile(facts: &[String]) -> Result<(), String> {
    let mut source = HEADER.to_owned();
    for (number, fact) in facts.iter().enumerate() {
        source += &format!("QUORATE_ASSERT_({number}, {fact});\n");
    }

    let mut compiler = compiler();
    compiler.args(["-fsyntax-only", "-xc", "-"]);
    compiler.stdin(Stdio::piped()).stderr(Stdio::piped());
    let mut compiler = compiler.spawn().expect("a C compiler");
    let input = compiler.stdin.take();
    input.unwrap().write_all(source.as_bytes()).unwrap();

    let output = compiler.wait_with_output().unwrap();
    let errors = String::from_utf8_lossy(&output.stderr).into();
    output.status.success().then_some(()).ok_or(errors)
}

#[test]
fn header_has_the_layouts_constants_and_sizes_of_this_crate() {
    assert_eq!(compile(&facts()), Ok(()));
    // A false fact must fail, or the check above would prove nothing.
    assert!(compile(&["QUORATE_OK == 1".into()]).is_err());

    // The header has no error code that this crate lacks.
    let defined = HEADER
        .lines()
        .filter(|line| line.starts_with("    QUORATE_ERR_"));
    assert_eq!(defined.count(), error::ALL.len());
}

/// The C tests call each function, and so check its arguments.
#[test]
fn header_declares_the_functions_of_this_crate() {
    let exported = include_str!("../api.rs").split("extern \"C\" fn ").skip(1);
    let exported: Vec<_> = exported.filter_map(|rest| rest.split('(').next()).collect();
    let declared = HEADER.lines().filter_map(|line| {
        let name = line
            .strip_prefix("int ")
            .or(line.strip_prefix("const char *"))?;
        name.split('(').next()
    });
    // The `quorate_app_` functions are defined by the program.
    let declared: Vec<_> = declared.filter(|name| !name.contains("_app_")).collect();
    assert_eq!((declared.len(), declared), (19, exported));
}

#[test]
fn every_event_has_a_text() {
    for (name, kind) in CONSTANTS
        .iter()
        .filter(|(name, _)| name.starts_with("EVENT_"))
    {
        assert_ne!(event_text(*kind), event_text(0), "{name}");
    }
}
