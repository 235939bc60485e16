//! The no-panic lints: each `no_std` library denies all of them in its `lib.rs`.

use super::File;
use crate::source;

/// What these crates must not do outside their tests: panic, compute with floats, or convert a
/// number to a type that may not hold it. An exception is an `#[expect]` with a reason.
const LINTS: [&str; 13] = [
    "clippy::allow_attributes_without_reason",
    "clippy::cast_possible_truncation",
    "clippy::cast_possible_wrap",
    "clippy::cast_sign_loss",
    "clippy::expect_used",
    "clippy::float_arithmetic",
    "clippy::indexing_slicing",
    "clippy::panic",
    "clippy::string_slice",
    "clippy::todo",
    "clippy::unimplemented",
    "clippy::unreachable",
    "clippy::unwrap_used",
];

/// How the attribute begins, without white space.
const ATTRIBUTE: &str = "#![cfg_attr(not(test),deny(";

/// Finds each lint that the crate in one of these folders does not deny.
pub(super) fn check(files: &[File], folders: &[&str]) -> Vec<String> {
    let mut findings = Vec::new();
    for folder in folders {
        let path = format!("{folder}/src/lib.rs");
        for lint in missing(super::text_of(files, &path)) {
            findings.push(format!("{path}: {ATTRIBUTE}...))] lacks {lint}"));
        }
    }
    findings
}

fn missing(root: &str) -> Vec<&'static str> {
    let code: String = source::without_text(root).split_whitespace().collect();
    let lists = code.split(ATTRIBUTE).skip(1);
    let lists = lists.filter_map(|rest| rest.split(')').next());
    let denied: Vec<&str> = lists.flat_map(|list| list.split(',')).collect();
    let lints = LINTS.into_iter();
    lints.filter(|lint| !denied.contains(lint)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::style::tests::file;

    fn complete() -> String {
        let lints = LINTS.join(",\n");
        format!("#![no_std]\n#![cfg_attr(\n    not(test),\n    deny(\n{lints}\n    )\n)]\n")
    }

    #[test]
    fn a_crate_that_lacks_a_lint_is_found() {
        let mut files = [file("quorum/src/lib.rs", &complete())];
        assert_eq!(check(&files, &["quorum"]), [""; 0]);
        files[0].text = complete().replace("clippy::panic", "clippy::panic_in_result_fn");
        assert_eq!(
            check(&files, &["quorum"]),
            ["quorum/src/lib.rs: #![cfg_attr(not(test),deny(...))] lacks clippy::panic"]
        );
    }

    #[test]
    fn lints_in_comments_or_at_another_level_do_not_count() {
        let commented = complete().replace("clippy::todo", "// clippy::todo");
        assert_eq!(missing(&commented), ["clippy::todo"]);
        assert_eq!(missing(&complete().replace("deny", "warn")), LINTS);
    }
}
