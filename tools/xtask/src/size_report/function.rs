//! Parses the functions that a piece lists: each is a name, a path, or a closure that calls it.

use super::pieces::Piece;

/// The name, if the entry is a bare name and so a method of the piece's type.
pub(super) fn method(function: &str) -> Option<&str> {
    let name = function.split("::<").next()?;
    (is_function(name) && name.chars().all(is_of_name)).then_some(name)
}

/// Its name; of a closure, that of the first function which it calls.
pub(super) fn name(function: &'static str) -> &'static str {
    let closure = function
        .strip_prefix("(|")
        .and_then(|text| text.split_once('|'));
    let called = |text: &'static str| {
        let last = text.rsplit(|c| !is_of_name(c)).next()?;
        is_function(last).then_some(last)
    };
    let name = match closure {
        Some((_, body)) => body.split('(').find_map(called),
        None => function.rsplit("::<").find_map(called),
    };
    name.unwrap_or(function)
}

/// The functions that it calls, each with the path of its type or module. A call in a closure whose
/// type is unclear counts for every type that the closure names.
pub(super) fn calls(piece: &Piece, function: &str) -> Vec<(String, String)> {
    let own = piece.state.split('<').next().unwrap_or_default();
    let text = match method(function) {
        Some(name) => format!("{own}::{name}"),
        None if function.starts_with('(') => format!("{own} {function}"),
        None => without_generics(function),
    };
    let (mut types, mut names, mut calls) = (Vec::new(), Vec::new(), Vec::new());
    for path in text.split(|c| !is_of_name(c) && c != ':') {
        let path = path.trim_matches(':');
        let (above, last) = path.rsplit_once("::").unwrap_or(("", path));
        if is_function(last) {
            names.push(last);
            calls.push((above.to_owned(), last.to_owned()));
        }
        types.extend([above, path].into_iter().filter(|path| is_type(path)));
    }
    for of in types {
        calls.extend(names.iter().map(|name| (of.to_owned(), name.to_string())));
    }
    calls
}

/// Whether the path ends with a type.
pub(super) fn is_type(path: &str) -> bool {
    let last = path.rsplit("::").next().unwrap_or(path);
    last.starts_with(|c: char| c.is_uppercase())
}

/// The path without its generic arguments.
pub(super) fn without_generics(path: &str) -> String {
    let mut depth = 0;
    let kept = path.replace("->", "").replace("::<", "<");
    let kept = kept.chars().filter(|c| {
        depth += i32::from(*c == '<');
        let is_kept = depth == 0;
        depth -= i32::from(*c == '>');
        is_kept
    });
    kept.collect()
}

fn is_function(name: &str) -> bool {
    name.starts_with(|c: char| c.is_lowercase())
}

fn is_of_name(c: char) -> bool {
    c.is_alphanumeric() || c == '_'
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::size_report::pieces::piece;

    #[test]
    fn functions_have_the_names_by_which_they_are_called() {
        for (function, called, is_method) in [
            ("new", "new", true),
            ("rebuild::<u8>", "rebuild", true),
            ("hybrid::Time::<12>::wall", "wall", false),
            ("(|set| set.iter().count())", "iter", false),
            ("(|old, new| Some(Plan::new(old, new)))", "new", false),
        ] {
            assert_eq!(name(function), called);
            assert_eq!(method(function).is_some(), is_method, "{function}");
        }
    }

    #[test]
    fn calls_are_those_of_the_types_that_are_named() {
        let piece = piece("clocks", "hybrid::Clock<12>", &[]);
        let calls = |function, of: &str, name: &str| {
            calls(&piece, function).contains(&(of.to_owned(), name.to_owned()))
        };
        assert!(calls("tick", "hybrid::Clock", "tick"));
        assert!(!calls("tick", "lamport::Clock", "tick"));
        assert!(calls("hybrid::Time::<12>::wall", "hybrid::Time", "wall"));
        assert!(!calls("hybrid::Time::<12>::wall", "hybrid::Clock", "wall"));
        assert!(calls("sync::select::marzullo", "sync::select", "marzullo"));
        assert!(calls(
            "(|clock| clock.last()) as fn(&State)",
            "hybrid::Clock",
            "last"
        ));
    }
}
