//! Locates the text that a mutant changes, which must occur once in the function that it names.
//!
//! Texts are compared token by token, ignoring white space, comments and rustfmt's trailing commas.
//! So a mutant applies until the code that it changes is really gone.

use std::cmp::Reverse;
use std::ops::Range;

use anyhow::{Result, bail, ensure};

use super::compose::functions;
use super::mutant::{Change, Edit};
use crate::source::text_length;

/// The lines that a change concerns, and what takes their place.
pub(super) fn fit(source: &str, change: &Change) -> Result<Edit> {
    ensure!(!source.is_empty(), "there is no such file");
    let lines: Vec<&str> = source.lines().collect();
    let old = words(&change.old);
    ensure!(
        !old.is_empty(),
        "it names no text that is there, only new one"
    );
    ensure!(old != words(&change.new), "the new text is the old one");
    let named = functions(&lines).filter(|(name, _)| *name == change.function);
    let bodies: Vec<Range<usize>> = named.map(|(_, body)| body).collect();
    let within = |body| places(&lines, body, change);
    let edits: Vec<Edit> = bodies.iter().flat_map(within).collect();
    let problem = match (&edits[..], &bodies[..]) {
        ([edit], _) => return Ok(edit.clone()),
        ([], []) => "there is no such function, with",
        ([], _) => "it has no text",
        _ => "say what is beside it, for it stands there more than once:",
    };
    // For the error: the same text elsewhere in the file, or else the most similar line.
    let everything = 0..lines.len();
    let starts = |edits: Vec<Edit>| edits.into_iter().map(|edit| edit.old.start).collect();
    let mut instead: Vec<usize> = match edits.is_empty() {
        true => starts(places(&lines, &everything, change)),
        false => starts(edits),
    };
    if instead.is_empty() {
        let likeness = |at: &usize| {
            let here = words(lines[*at]);
            let common = old.iter().filter(|word| here.contains(word)).count();
            (common, Reverse(here.len()))
        };
        let here = bodies.first().unwrap_or(&everything).clone();
        instead.extend(here.max_by_key(likeness));
    }
    let mut text = change.old.split_whitespace().collect::<Vec<_>>().join(" ");
    for at in instead {
        let around = functions(&lines).filter(|(_, body)| body.contains(&at));
        let function = around.last().map_or("-", |(name, _)| name);
        text += &format!(
            "\n       line {}, fn {function}: {}",
            at + 1,
            lines[at].trim()
        );
    }
    bail!("{problem} {text}")
}

/// Every match of a change's old text within these lines.
fn places(lines: &[&str], body: &Range<usize>, change: &Change) -> Vec<Edit> {
    let text = lines[body.clone()].join("\n");
    let (here, old) = (spans(&text), words(&change.old));
    let place = |from: usize| {
        let count = common_length(&text, &here[from..], &old)?;
        let (start, end) = (here[from].start, here[from + count - 1].end);
        let line = |at: usize| body.start + text[..at].matches('\n').count();
        let before = text[..start].rsplit('\n').next().unwrap_or_default();
        let after = text[end..].split('\n').next().unwrap_or_default();
        Some(Edit {
            file: change.file.clone(),
            old: line(start)..line(end) + 1,
            new: format!("{before}\n{}{after}\n", change.new),
        })
    };
    (0..here.len()).filter_map(place).collect()
}

/// The number of tokens that the old text covers, if it matches here.
fn common_length(text: &str, here: &[Range<usize>], old: &[&str]) -> Option<usize> {
    let word = |at: usize| here.get(at).map(|span| &text[span.clone()]);
    let closes = |word: Option<&str>| word.is_some_and(|word| [")", "]", "}"].contains(&word));
    let (mut at, mut known) = (0, 0);
    while known < old.len() {
        if word(at) == Some(old[known]) {
            (at, known) = (at + 1, known + 1);
        } else if at > 0 && word(at) == Some(",") && closes(word(at + 1)) {
            at += 1;
        } else if old[known] == "," && closes(old.get(known + 1).copied()) {
            known += 1;
        } else {
            return None;
        }
    }
    Some(at)
}

fn words(text: &str) -> Vec<&str> {
    spans(text).into_iter().map(|span| &text[span]).collect()
}

/// The byte ranges of the tokens of a text.
fn spans(text: &str) -> Vec<Range<usize>> {
    let (mut spans, mut at) = (Vec::new(), 0);
    while let Some(first) = text[at..].chars().next() {
        let rest = &text[at..];
        let is_name = |c: char| c.is_alphanumeric() || c == '_';
        let name = rest.find(|c| !is_name(c)).unwrap_or(rest.len());
        let length = text_length(rest, false).max(name).max(first.len_utf8());
        let is_comment = rest.starts_with("//") || rest.starts_with("/*");
        if !is_comment && !first.is_whitespace() {
            spans.push(at..at + length);
        }
        at += length;
    }
    spans
}

#[cfg(test)]
mod tests {
    use super::*;

    const SOURCE: &str = r#"impl A {
    fn one(&self) -> u8 {
        // The larger one.
        self.first.max(self.second)
    }

    fn two(&self) -> bool {
        call(
            self.first, // here
            "a  b",
        );
        if self.first > 3 {
            return false;
        }
        self.second > 3
    }
}
"#;

    fn change(function: &str, old: &str, new: &str) -> Change {
        Change {
            file: "a.rs".into(),
            function: function.into(),
            old: old.into(),
            new: new.into(),
        }
    }

    fn problem(function: &str, old: &str) -> String {
        fit(SOURCE, &change(function, old, "x"))
            .unwrap_err()
            .to_string()
    }

    #[test]
    fn lines_comments_and_a_last_comma_make_no_difference() {
        let edit = fit(SOURCE, &change("two", "call(self.first, \"a  b\");", "")).unwrap();
        assert_eq!((edit.old, edit.new.trim()), (7..11, ""));
        let edit = fit(SOURCE, &change("two", "return\n  false;\n}", "}\n")).unwrap();
        assert_eq!(edit.old, 12..14);
    }

    #[test]
    fn what_stands_beside_it_in_the_line_stays() {
        let edit = fit(SOURCE, &change("one", "self.first", "0_u8\n")).unwrap();
        let expected = "0_u8.max(self.second)";
        assert_eq!(edit.new.split_whitespace().collect::<String>(), expected);
    }

    #[test]
    fn a_part_of_a_name_or_other_text_is_not_it() {
        for old in ["self.sec", "elf.second", "call(self.first, \"a b\")"] {
            assert!(problem("two", old).starts_with("it has no text"), "{old}");
        }
    }

    #[test]
    fn a_misfit_says_what_is_there_instead() {
        let changed =
            "it has no text if self.first >= 3 {\n       line 12, fn two: if self.first > 3 {";
        assert_eq!(problem("two", "if self.first >= 3 {"), changed);
        let moved =
            "it has no text .max(self.second)\n       line 4, fn one: self.first.max(self.second)";
        assert_eq!(problem("two", ".max(self.second)"), moved);
        let renamed =
            "there is no such function, with return false;\n       line 13, fn two: return false;";
        assert_eq!(problem("three", "return false;"), renamed);
        let twice = "say what is beside it, for it stands there more than once: > 3
       line 12, fn two: if self.first > 3 {
       line 15, fn two: self.second > 3";
        assert_eq!(problem("two", "> 3"), twice);
    }
}
