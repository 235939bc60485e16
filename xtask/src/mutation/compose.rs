//! Puts many mutants into one build: each mutated function selects its mutant at run time.
//!
//! ```text
//! fn f() -> u8 {                    fn f() -> u8 {
//!     1                                 match crate::museum_selector::selected() {
//! }                                         7 => { 2 }
//!                                           _ => { 1 }
//!                                       }
//!                                   }
//! ```
//!
//! The sources are formatted by rustfmt, so a function begins on a line with `fn` and ends with a
//! brace at the same indentation. A change outside a function cannot be selected and is refused. A
//! mutated function and its callers can no longer be `const`; see [`unconst`].

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use anyhow::{Context as _, Result, ensure};

use super::mutant::{Edit, Mutant};

/// A file in which mutants can be selected.
#[derive(Debug)]
pub(crate) struct Composed {
    pub(crate) text: String,
    /// The mutated functions that were `const`.
    pub(crate) unconst: BTreeSet<String>,
}

/// A function's position: its first line, and the lines that open and close its body.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct Function {
    head: usize,
    open: usize,
    close: usize,
}

/// The text of a file in which every mutant that concerns it can be selected.
pub(crate) fn compose(path: &str, text: &str, mutants: &[Mutant]) -> Result<Composed> {
    let lines: Vec<&str> = text.lines().collect();
    let mut functions: BTreeMap<Function, BTreeMap<u32, Vec<&Edit>>> = BTreeMap::new();
    for mutant in mutants {
        for edit in mutant.edits.iter().filter(|edit| edit.file == path) {
            let function = enclosing(&lines, &edit.old).with_context(|| {
                format!("{}: changes {path} outside of a function", mutant.name)
            })?;
            ensure!(
                has_named_result(&lines, function),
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
    let mut unconst = BTreeSet::new();
    let mut at = 0;
    for (function, mutants) in &functions {
        ensure!(
            function.head >= at,
            "{path}: mutants change a function and one inside it, at line {}",
            function.head + 1
        );
        push(&mut composed, &lines[at..function.head]);
        unconst.extend(const_name(lines[function.head]).map(str::to_owned));
        push(&mut composed, &[&without_const(lines[function.head])]);
        push(&mut composed, &lines[function.head + 1..=function.open]);
        composed.push_str("match crate::museum_selector::selected() {\n");
        let body = function.open + 1..function.close;
        for (number, edits) in mutants {
            composed.push_str(&format!("{number} => {{\n"));
            push_edited(&mut composed, &lines, body.clone(), edits);
            composed.push_str("}\n");
        }
        composed.push_str("_ => {\n");
        push(&mut composed, &lines[body]);
        composed.push_str("}\n}\n");
        at = function.close;
    }
    push(&mut composed, &lines[at..]);
    Ok(Composed {
        text: composed,
        unconst,
    })
}

/// Removes `const` from every function of a crate that calls one of `names`, transitively. It
/// matches by name alone, since removing too many does no harm in a copy.
pub(crate) fn unconst(files: &mut BTreeMap<String, String>, mut names: BTreeSet<String>) {
    while !names.is_empty() {
        let calls: Vec<String> = names.iter().map(|name| format!("{name}(")).collect();
        let mut more = BTreeSet::new();
        for text in files.values_mut() {
            let lines: Vec<&str> = text.lines().collect();
            let callers: BTreeSet<usize> = (0..lines.len())
                .filter(|at| const_name(lines[*at]).is_some())
                .filter_map(|head| function_at(&lines, head))
                .filter(|function| {
                    let mut body = lines[function.open + 1..function.close].iter();
                    body.any(|line| calls.iter().any(|call| has_call(line, call)))
                })
                .map(|function| function.head)
                .collect();
            if callers.is_empty() {
                continue;
            }
            more.extend(
                callers
                    .iter()
                    .filter_map(|head| const_name(lines[*head]))
                    .map(str::to_owned),
            );
            let mut changed = String::with_capacity(text.len());
            for (at, line) in lines.iter().enumerate() {
                if callers.contains(&at) {
                    push(&mut changed, &[&without_const(line)]);
                } else {
                    push(&mut changed, &[line]);
                }
            }
            *text = changed;
        }
        names = more;
    }
}

/// Whether `line` contains `call` (`name(`), other than as the end of a longer name.
fn has_call(line: &str, call: &str) -> bool {
    line.match_indices(call).any(|(at, _)| {
        !line[..at].ends_with(|c: char| c.is_alphanumeric() || c == '_')
            && !line[..at].ends_with("fn ")
    })
}

/// The name of the `const fn` that begins with this line.
fn const_name(line: &str) -> Option<&str> {
    function_name(line).filter(|_| line.contains("const fn "))
}

fn without_const(line: &str) -> String {
    line.replacen("const fn ", "fn ", 1)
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

/// Whether the return type can be named. Closures in two match arms would have different types.
fn has_named_result(lines: &[&str], function: Function) -> bool {
    let signature = lines[function.head..=function.open].join(" ");
    let result = signature.split_once("->").map_or("", |(_, result)| result);
    !result.contains("impl ")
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
        let composed = compose("f.rs", SOURCE, &mutants).unwrap().text;
        let expected = "    pub(crate) fn size(&self) -> usize {
match crate::museum_selector::selected() {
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
        let composed = compose("f.rs", SOURCE, &mutants).unwrap().text;
        let body = composed.split("Option<u8> {\n").nth(1).unwrap();
        assert!(
            body.starts_with(
                "match crate::museum_selector::selected() {\n3 => {\n        let inner"
            )
        );
        assert_eq!(composed.matches("Some(inner(other))").count(), 2);
    }

    #[test]
    fn const_goes_from_whoever_calls_what_asks() {
        let source = "impl X {
    const fn a(self) -> u8 {
        self.size() + 1
    }

    pub const fn b(self) -> u8 {
        self.a()
    }

    const fn c(self) -> u8 {
        self.resize()
    }
}
";
        let mutants = [mutant(1, "        self.0 / 2 + 1", "        self.0 / 2")];
        let composed = compose("f.rs", SOURCE, &mutants).unwrap();
        assert_eq!(composed.unconst, ["size".to_owned()].into());
        let mut files: BTreeMap<String, String> = [("g.rs".into(), source.into())].into();
        unconst(&mut files, composed.unconst);
        let expected = source
            .replace("const fn a", "fn a")
            .replace("const fn b", "fn b");
        assert_eq!(files["g.rs"], expected);
    }

    #[test]
    fn a_file_without_mutants_stays_as_it_is() {
        let mutants = [mutant(1, "        self.0 / 2 + 1", "y")];
        assert_eq!(compose("other.rs", SOURCE, &mutants).unwrap().text, SOURCE);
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
