//! A text format for client histories, one per line: a name, then the operations.
//!
//! ```text
//! stale read | x=1 0-1 | x=2 2-3 | x:1 4-5
//! ```
//!
//! Tests keep their examples for the linearizability checker in this format. Each operation starts
//! with its register, which is one letter: `w` is key 0, `x` is key 1, and so on.
//!
//! `x=1` writes 1, `x:1` reads 1, `x:1>2` swaps 1 for 2, and `x:1!` is a failed swap that
//! expected 1. The times of call and return follow, with `?` for an unknown return. Empty lines and
//! lines that begin with `#` are ignored.

use super::{Action, Operation};

/// A history and its name.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Named {
    /// The text before the first `|`.
    pub name: String,
    /// The operations, in the order of the text.
    pub history: Vec<Operation>,
}

/// Parses histories, one from each line.
///
/// # Errors
///
/// A message that quotes the first operation that does not parse.
pub fn parse(text: &str) -> Result<Vec<Named>, String> {
    let lines = text.lines().map(str::trim);
    let lines = lines.filter(|line| !line.is_empty() && !line.starts_with('#'));
    lines.map(parse_line).collect()
}

/// Formats a history as a line that [`parse`] accepts.
pub fn line(name: &str, history: &[Operation]) -> String {
    let format_operation = |operation: &Operation| {
        let register = u32::from('w') + operation.key;
        let register = char::from_u32(register).unwrap_or('?');
        let what = match operation.action {
            Action::Write(value) => format!("={value}"),
            Action::Read(value) => format!(":{value}"),
            Action::Swap { from, to } => format!(":{from}>{to}"),
            Action::SwapFailed(wanted) => format!(":{wanted}!"),
        };
        let end = operation.end.map_or("?".into(), |end| end.to_string());
        format!(" | {register}{what} {}-{end}", operation.call)
    };
    let parts: Vec<String> = history.iter().map(format_operation).collect();
    format!("{name}{}", parts.concat())
}

fn parse_line(line: &str) -> Result<Named, String> {
    let mut parts = line.split('|').map(str::trim);
    let name = parts.next().unwrap_or_default().to_owned();
    let parse_part =
        |part| parse_operation(part).ok_or_else(|| format!("{name}: what is \"{part}\"?"));
    let history = parts.map(parse_part).collect::<Result<_, _>>()?;
    Ok(Named { name, history })
}

/// Parses one operation, such as `x=1 0-1`.
fn parse_operation(part: &str) -> Option<Operation> {
    let (operation, times) = part.split_once(' ')?;
    let (call, end) = times.trim().split_once('-')?;
    let register = operation.chars().next()?;
    let rest = operation.get(register.len_utf8()..)?;

    let action = if let Some(value) = rest.strip_prefix('=') {
        Action::Write(value.parse().ok()?)
    } else {
        let rest = rest.strip_prefix(':')?;
        match (rest.split_once('>'), rest.strip_suffix('!')) {
            (Some((from, to)), _) => Action::Swap {
                from: from.parse().ok()?,
                to: to.parse().ok()?,
            },
            (None, Some(wanted)) => Action::SwapFailed(wanted.parse().ok()?),
            (None, None) => Action::Read(rest.parse().ok()?),
        }
    };

    let end = match end {
        "?" => None,
        end => Some(end.parse().ok()?),
    };
    Some(Operation {
        // `w` is 0, so that the few registers of a text have small numbers.
        key: u32::from(register).checked_sub(u32::from('w'))?,
        action,
        call: call.parse().ok()?,
        end,
    })
}
