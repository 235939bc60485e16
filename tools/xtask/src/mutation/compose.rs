//! Puts many mutants into one build: each mutated function selects its mutant at run time.
//!
//! ```text
//! fn f() -> u8 {                    fn f() -> u8 {
//!     1                                 match crate::museum_selector::selected(&[7]) {
//! }                                         7 => { 2 }
//!                                           _ => { 1 }
//!                                       }
//!                                   }
//! ```
//!
//! The sources are formatted by rustfmt, so a function begins on a line with `fn` and ends with a
//! brace at the same indentation. A change outside a function cannot be selected and is refused.

use std::collections::BTreeMap;
use std::ops::Range;

use anyhow::{Context as _, Result, ensure};

use super::mutant::{Edit, Mutant};

/// A function's position: its first line, and the lines that open and close its body.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct Function {
    head: usize,
    open: usize,
    close: usize,
}

/// The text of a file in which every mutant that concerns it can be selected.
pub(crate) fn compose(path: &str, text: &str, mutants: &[Mutant]) -> Result<String> {
    let lines: Vec<&str> = text.lines().collect();
    let mut functions: BTreeMap<Function, BTreeMap<u32, Vec<&Edit>>> = BTreeMap::new();
    for mutant in mutants {
        for edit in mutant.edits.iter().filter(|edit| edit.file == path) {
            let function = enclosing(&lines, &edit.old).with_context(|| {
                format!("{}: changes {path} outside of a function", mutant.name)
            })?;
            ensure!(
                !result_type(&lines, function).contains("impl ")
                    || ends_in_iterator(&lines, function),
                "{}: the arms of a function that returns `impl` have types of their own",
                mutant.name
            );
            let changed = functions.entry(function).or_default();
            let edits = changed.entry(mutant.number).or_default();
            let is_apart =
                |other: &&Edit| other.old.end <= edit.old.start || edit.old.end <= other.old.start;
            ensure!(
                edits.iter().all(is_apart),
                "{}: two changes meet in line {} of {path}: make them one",
                mutant.name,
                edit.old.start + 1
            );
            edits.push(edit);
        }
    }
    let mut composed = String::with_capacity(text.len() * 2);
    let mut at = 0;
    for (function, mutants) in &functions {
        ensure!(
            function.head >= at,
            "{path}: mutants change a function and one inside it, at line {}",
            function.head + 1
        );
        push(&mut composed, &lines[at..=function.open]);
        let numbers = Vec::from_iter(mutants.keys());
        composed += &format!("match crate::museum_selector::selected(&{numbers:?}) {{\n");
        let body = function.open + 1..function.close;
        let is_iterator = ends_in_iterator(&lines, *function);
        for (index, (number, edits)) in mutants.iter().enumerate() {
            let mut arm = String::new();
            push_edited(&mut arm, &lines, body.clone(), edits);
            if is_iterator {
                arm = wrap(&wrap(&arm, "This", 1), "Later", index);
            }
            composed += &format!("{number} => {{\n{arm}}}\n");
        }
        let mut original = String::new();
        push(&mut original, &lines[body]);
        if is_iterator {
            original = wrap(&original, "Later", mutants.len());
        }
        composed += &format!("_ => {{\n{original}}}\n}}\n");
        at = function.close;
    }
    push(&mut composed, &lines[at..]);
    Ok(composed)
}

/// Nests a body in a variant of the selector's `Arm`, which gives different iterators one type.
fn wrap(body: &str, variant: &str, depth: usize) -> String {
    let opening = format!("crate::museum_selector::Arm::{variant}({{\n");
    opening.repeat(depth) + body + &"})\n".repeat(depth)
}

/// The text of a file with one mutant applied, without a selector.
pub(super) fn apply(path: &str, text: &str, mutant: &Mutant) -> String {
    let lines: Vec<&str> = text.lines().collect();
    let edits = Vec::from_iter(mutant.edits.iter().filter(|edit| edit.file == path));
    let mut edited = String::new();
    push_edited(&mut edited, &lines, 0..lines.len(), &edits);
    edited
}

/// The mutant whose arm holds a line of a composed text, counted from 1.
pub(crate) fn arm_at(text: &str, line: usize) -> Option<u32> {
    let before: Vec<&str> = text.lines().take(line).collect();
    before.iter().rev().find_map(|line| {
        let pattern = line.strip_suffix(" => {")?;
        // The default arm holds the original code.
        (pattern == "_")
            .then_some(None)
            .or_else(|| pattern.parse().ok().map(Some))
    })?
}

fn push(text: &mut String, lines: &[&str]) {
    for line in lines {
        text.push_str(line);
        text.push('\n');
    }
}

fn push_edited(text: &mut String, lines: &[&str], body: Range<usize>, edits: &[&Edit]) {
    let mut edits = edits.to_vec();
    edits.sort_by_key(|edit| edit.old.start);
    let mut at = body.start;
    for edit in edits {
        push(text, &lines[at..edit.old.start]);
        text.push_str(&edit.new);
        at = edit.old.end;
    }
    push(text, &lines[at..body.end]);
}

fn depth(line: &str) -> usize {
    line.len() - line.trim_start().len()
}

/// The name of the function that begins with this line.
fn function_name(line: &str) -> Option<&str> {
    let mut rest = line.trim_start();
    if let Some(public) = rest.strip_prefix("pub") {
        rest = match public.strip_prefix('(') {
            Some(inside) => inside.split_once(") ").map_or("", |(_, rest)| rest),
            None => public.trim_start(),
        };
    }
    while let Some(after) = rest
        .strip_prefix("const ")
        .or_else(|| rest.strip_prefix("async "))
    {
        rest = after;
    }
    let name = rest.strip_prefix("fn ")?;
    name.split(|c: char| !(c.is_alphanumeric() || c == '_'))
        .next()
}

/// The functions of a file, with the lines of their bodies.
pub(super) fn functions<'a>(lines: &'a [&'a str]) -> impl Iterator<Item = (&'a str, Range<usize>)> {
    (0..lines.len()).filter_map(|head| {
        let name = function_name(lines[head])?;
        let function = function_at(lines, head)?;
        Some((name, function.open + 1..function.close))
    })
}

/// The function that begins at `head`, if it has a body of lines of its own.
fn function_at(lines: &[&str], head: usize) -> Option<Function> {
    let own = depth(lines[head]);
    let open = (head..lines.len()).find(|at| {
        depth(lines[*at]) == own && (lines[*at].ends_with('{') || lines[*at].ends_with(['}', ';']))
    })?;
    if !lines[open].ends_with('{') {
        return None;
    }
    let close =
        (open + 1..lines.len()).find(|at| depth(lines[*at]) == own && lines[*at].trim() == "}")?;
    Some(Function { head, open, close })
}

fn result_type(lines: &[&str], function: Function) -> String {
    let signature = lines[function.head..=function.open].join(" ");
    let (_, result) = signature.split_once("->").unwrap_or_default();
    result.to_owned()
}

/// Whether a function returns `impl Iterator`, and only at its end.
fn ends_in_iterator(lines: &[&str], function: Function) -> bool {
    let body = &lines[function.open..function.close];
    result_type(lines, function).starts_with(" impl Iterator<")
        && !body.iter().any(|line| line.contains("return "))
}

/// Whether the edit is in such a function. There the compiler may blame a mutant's error on another arm.
pub(crate) fn is_in_iterator_function(text: &str, edit: &Edit) -> bool {
    let lines: Vec<&str> = text.lines().collect();
    enclosing(&lines, &edit.old).is_some_and(|function| ends_in_iterator(&lines, function))
}

/// Whether the edit is in a function that the compiler may evaluate.
pub(crate) fn is_in_const_function(text: &str, edit: &Edit) -> bool {
    let lines: Vec<&str> = text.lines().collect();
    enclosing(&lines, &edit.old).is_some_and(|function| lines[function.head].contains("const fn "))
}

/// The innermost function whose body holds all of `changed`.
fn enclosing(lines: &[&str], changed: &Range<usize>) -> Option<Function> {
    let heads = (0..changed.start)
        .rev()
        .filter(|at| function_name(lines[*at]).is_some());
    heads
        .filter_map(|head| function_at(lines, head))
        .find(|function| function.open < changed.start && changed.end <= function.close)
}

#[cfg(test)]
mod tests {
    use super::super::mutant::sample;
    use super::*;

    const SOURCE: &str = "\
use a::b;

impl X {
    pub(crate) const fn size(&self) -> usize {
        self.0 / 2 + 1
    }

    fn long(
        &self,
        other: u8,
    ) -> Option<u8> {
        let inner = |x| {
            x + 1
        };
        Some(inner(other))
    }
}

fn after() {}
";

    /// Changes one line of `source`.
    fn mutant_of(source: &str, number: u32, old: &str, new: &str) -> Mutant {
        let mut mutant = sample(number);
        let at = source.lines().position(|line| line == old).unwrap();
        mutant.edits.push(Edit {
            file: "f.rs".into(),
            old: at..at + 1,
            new: format!("{new}\n"),
        });
        mutant
    }

    fn mutant(number: u32, old: &str, new: &str) -> Mutant {
        mutant_of(SOURCE, number, old, new)
    }

    #[test]
    fn mutants_of_one_function_stand_side_by_side() {
        let mutants = [
            mutant(1, "        self.0 / 2 + 1", "        self.0 / 2"),
            mutant(2, "        self.0 / 2 + 1", "        self.0"),
        ];
        let composed = compose("f.rs", SOURCE, &mutants).unwrap();
        let expected = "    pub(crate) const fn size(&self) -> usize {
match crate::museum_selector::selected(&[1, 2]) {
1 => {
        self.0 / 2
}
2 => {
        self.0
}
_ => {
        self.0 / 2 + 1
}
}
    }
";
        assert!(composed.contains(expected), "{composed}");
        assert!(composed.starts_with("use a::b;\n") && composed.ends_with("fn after() {}\n"));
    }

    #[test]
    fn a_long_signature_and_an_inner_block_are_passed_over() {
        let mutants = [mutant(3, "            x + 1", "            x")];
        let composed = compose("f.rs", SOURCE, &mutants).unwrap();
        let body = composed.split("Option<u8> {\n").nth(1).unwrap();
        assert!(body.starts_with(
            "match crate::museum_selector::selected(&[3]) {\n3 => {\n        let inner"
        ));
        assert_eq!(composed.matches("Some(inner(other))").count(), 2);
    }

    #[test]
    fn an_error_belongs_to_the_arm_around_it() {
        let text = "fn f() {\nmatch s() {\n7 => {\n x\n}\n12 => {\n y\n}\n_ => {\n z\n}\n}\n}\n";
        assert_eq!(arm_at(text, 4), Some(7));
        assert_eq!(arm_at(text, 7), Some(12));
        assert_eq!(arm_at(text, 10), None);
        assert_eq!(arm_at(text, 1), None);
    }

    #[test]
    fn edits_keep_their_lines_when_an_earlier_one_grows() {
        let source = "a\nb\nc\nd\n";
        let mut both = mutant_of(source, 1, "c", "z");
        both.edits.extend(mutant_of(source, 1, "a", "x\ny").edits);
        assert_eq!(apply("f.rs", source, &both), "x\ny\nb\nz\nd\n");
    }

    #[test]
    fn a_file_without_mutants_stays_as_it_is() {
        let mutants = [mutant(1, "        self.0 / 2 + 1", "y")];
        assert_eq!(compose("other.rs", SOURCE, &mutants).unwrap(), SOURCE);
    }

    #[test]
    fn a_change_outside_of_a_function_names_the_mutant() {
        let error = compose("f.rs", SOURCE, &[mutant(9, "use a::b;", "use a::c;")]).unwrap_err();
        assert!(format!("{error:#}").contains("9-x.mutant"), "{error:#}");
        let error = compose("f.rs", SOURCE, &[mutant(9, "fn after() {}", "")]).unwrap_err();
        assert!(
            format!("{error:#}").contains("outside of a function"),
            "{error:#}"
        );
    }

    #[test]
    fn iterators_of_all_arms_get_one_type() {
        let source = "fn f() -> impl Iterator<Item = u8> {\n    a\n}\n";
        let mutants =
            [(1, "b"), (2, "c")].map(|(number, new)| mutant_of(source, number, "    a", new));
        let composed = compose("f.rs", source, &mutants).unwrap();
        let short = composed.replace("crate::museum_selector::Arm::", "");
        let short = short.replace([' ', '\n', '{', '}'], "");
        assert!(
            short.ends_with("1=>This(b)2=>Later(This(c))_=>Later(Later(a))"),
            "{composed}"
        );
    }

    #[test]
    fn a_result_without_a_name_is_refused() {
        let source = "fn f(\n    x: u8,\n) -> impl Fn() {\n    move || x\n}\n";
        let error = compose(
            "f.rs",
            source,
            &[mutant_of(source, 5, "    move || x", "    || 1")],
        )
        .unwrap_err();
        assert!(
            error.to_string().contains("types of their own"),
            "{error:#}"
        );
    }

    #[test]
    fn two_changes_of_one_line_are_refused() {
        let mut twice = mutant(8, "            x + 1", "x");
        twice.edits.push(twice.edits[0].clone());
        let text = compose("f.rs", SOURCE, &[twice]).unwrap_err().to_string();
        assert!(
            text.contains("8-x.mutant: two changes meet in line 13"),
            "{text}"
        );
    }

    #[test]
    fn a_signature_belongs_to_no_body() {
        let error = compose(
            "f.rs",
            SOURCE,
            &[mutant(4, "        other: u8,", "        other: u16,")],
        );
        assert!(error.is_err());
    }
}
