//! The checksum in the header comment of an exported trace.
//!
//! A trace that has lost some lines is often still valid, and plays another run. So an export has a
//! line such as `# Playground checksum: 3f9ac1d2`, which the simulator takes for a comment. It is
//! the FNV-1a hash of the other lines, joined by line feeds. Like the simulator's parser, it
//! ignores line endings, blanks around a line, empty lines and the diagram after `---`.

use crate::version;

const LABEL: &str = "Playground checksum:";

/// The comment that holds the checksum of a trace, without its `#`.
pub(crate) fn comment(text: &str) -> String {
    comment_of(&lines(text))
}

/// Refuses a trace that does not match its checksum. A trace without one passes.
pub(super) fn check(text: &str) -> Result<(), String> {
    let mut lines = lines(text);
    let start = format!("# {LABEL}");
    let Some(place) = lines.iter().position(|line| line.starts_with(&start)) else {
        return Ok(());
    };
    if lines.remove(place) == format!("# {}", comment_of(&lines)) {
        return Ok(());
    }
    Err(format!(
        "it was changed or cut short after its export. \
         To play an edited trace, delete the line \u{201c}{start} \u{2026}\u{201d}"
    ))
}

fn comment_of(lines: &[&str]) -> String {
    format!("{LABEL} {:08x}", version::hash(&lines.join("\n")))
}

fn lines(text: &str) -> Vec<&str> {
    let lines = text.trim_start_matches('\u{feff}').split(['\r', '\n']);
    let script = lines.map(str::trim).take_while(|line| *line != "---");
    script.filter(|line| !line.is_empty()).collect()
}
