//! Keys and passwords stay out of messages, in every crate.
//!
//! It goes by names, so call a secret one of [`NAMES`]. A type that hides its content, such as
//! `Password`, may be a field of any other. Tests are exempt, because their secrets are made up.

use super::{File, numbered};
use crate::source;

/// The last word of the name of a field or variable that holds a secret.
const NAMES: [&str; 6] = [
    "secret",
    "password",
    "passphrase",
    "private_key",
    "secret_key",
    "signing_key",
];
/// Fields that hold a secret under a common name: a cipher's key, and the keys of a PBFT party.
const FIELDS: [&str; 2] = ["key: [u8; 32]", "keys: K,"];
/// Types whose `Debug` shows their content.
const PLAIN_TYPES: [&str; 4] = ["String", "str", "u8", "Bytes"];
/// The only file that may call the PEM parser, whose errors quote their input.
pub(super) const PEM_READER: &str = "io/node-io/src/tls/pem.rs";
/// Macros whose text goes to a log, an error or a panic.
const MESSAGES: [&str; 17] = [
    "log",
    "trace",
    "debug",
    "info",
    "warn",
    "error",
    "anyhow",
    "bail",
    "ensure",
    "panic",
    "assert",
    "assert_eq",
    "assert_ne",
    "unreachable",
    "eprintln",
    "dbg",
    "write",
];

pub(super) fn check(files: &[File]) -> Vec<String> {
    let is_product = |path: &str| {
        path.ends_with(".rs") && path.contains("/src/") && !path.ends_with("/tests.rs")
    };
    let mut findings = Vec::new();
    for file in files.iter().filter(|file| is_product(&file.path)) {
        let code = source::without_tests(&source::without_text(&file.text));
        let code = source::without_test_functions(&code);
        let (mut derives, mut message) = (Extent::default(), Extent::default());
        let mut is_accepted = false;
        for ((number, line), original) in numbered(&code).zip(file.text.lines()) {
            let is_derived = derives.follow(line, starts_derive(line));
            let is_message = message.follow(line, starts_message(line));
            let why = if is_derived && is_secret_field(line) {
                Some("a derived `Debug` or `Format` shows this secret; write one that does not")
            } else if is_message && prints_secret(line, original) {
                Some("this message shows a secret")
            } else if line.contains("PemObject") && file.path != PEM_READER {
                Some("the PEM parser's errors quote the key; read the file with `node_io::tls`")
            } else {
                None
            };
            let accepts = original.contains("// style: ");
            if let Some(why) = why.filter(|_| !accepts && !is_accepted) {
                findings.push(format!("{}:{number}: {why}", file.path));
            }
            is_accepted = accepts;
        }
    }
    findings
}

/// The lines of an item or a call: from its first to the one that closes its brackets.
#[derive(Default)]
struct Extent {
    depth: Option<isize>,
}

impl Extent {
    /// Whether this line is inside.
    fn follow(&mut self, line: &str, starts: bool) -> bool {
        let Some(depth) = self.depth.or(starts.then_some(0)) else {
            return false;
        };
        let count = |brackets: [char; 3]| line.matches(brackets).count().cast_signed();
        let depth = depth + count(['(', '[', '{']) - count([')', ']', '}']);
        let ends = depth <= 0 && line.trim_end().ends_with(['}', ';', ')', ',']);
        self.depth = (!ends).then_some(depth);
        true
    }
}

fn words(code: &str) -> impl Iterator<Item = &str> {
    code.split(|it: char| !it.is_alphanumeric() && it != '_')
}

fn is_secret(name: &str) -> bool {
    let name = name.to_lowercase();
    let stems = NAMES.iter().filter_map(|it| name.strip_suffix(it));
    stems
        .into_iter()
        .any(|stem| stem.is_empty() || stem.ends_with('_'))
}

fn starts_derive(line: &str) -> bool {
    line.contains("derive(") && words(line).any(|it| it == "Debug" || it == "Format")
}

fn starts_message(line: &str) -> bool {
    let mut macros = line.match_indices("!(");
    macros.any(|(at, _)| {
        words(&line[..at])
            .last()
            .is_some_and(|it| MESSAGES.contains(&it))
    })
}

/// A named field, or the unnamed one of a type or variant with a secret's name.
fn is_secret_field(line: &str) -> bool {
    let plain = line.replace("&'a ", "").replace("&'static ", "");
    let mut separators = line.match_indices([':', '(']);
    FIELDS.iter().any(|it| plain.contains(it))
        || separators.any(|(at, _)| {
            words(&line[..at]).last().is_some_and(is_secret)
                && words(&line[at..]).any(|it| PLAIN_TYPES.contains(&it))
        })
}

/// As an argument, or as a name in braces. `original` still has the literals.
fn prints_secret(code: &str, original: &str) -> bool {
    let mut captured = original
        .split('{')
        .skip(1)
        .filter_map(|it| it.split([':', '}']).next());
    let mut arguments = code.split([',', ')']).filter_map(|it| words(it).last());
    captured.any(is_secret) || arguments.any(is_secret)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::style::tests::file;

    fn count(text: &str) -> usize {
        check(&[file("next/src/lib.rs", text)]).len()
    }

    #[test]
    fn each_way_of_showing_a_secret_is_found() {
        for text in [
            "#[derive(Clone, Debug)]\n#[non_exhaustive]\nstruct A {\n    pub secret: String,\n}",
            "#[derive(Debug)]\nenum A {\n    B { admin_password: Option<Vec<u8>> },\n}",
            "#[derive(Debug)]\npub struct Password(String);",
            "#[cfg_attr(feature = \"defmt\", derive(defmt::Format))]\nstruct A<'a> {\n    key: &'a [u8; 32],\n}",
            "#[derive(Debug)]\nstruct A<K> {\n    keys: K,\n}",
            "bail!(\"wrong: {password:?}\");",
            "tracing::warn!(\n    \"wrong: {}\",\n    key.secret\n);",
            "use rustls::pki_types::pem::PemObject as _;",
        ] {
            assert_eq!(count(text), 1, "{text}");
        }
    }

    #[test]
    fn a_test_function_is_skipped_but_not_the_code_after_it() {
        let function = "fn a() {\n    if b {}\n    assert!(origin.has_password);\n}\n";
        assert_eq!(count(&format!("#[test]\n{function}")), 0);
        assert_eq!(count(&format!("#[test]\n{function}{function}")), 1);
        assert_eq!(count(&format!("// #[test]\n{function}")), 1);
    }

    #[test]
    fn hidden_secrets_and_words_about_them_pass() {
        for text in [
            "#[derive(Debug)]\nstruct A;\nstruct B {\n    secret: String,\n}",
            "#[derive(Debug)]\nstruct A {\n    password: Password,\n    password_file: String,\n}",
            "bail!(\"no password in {password_file}\");\nsend(password);",
            "// style: it is made to be printed.\neprintln!(\"{secret}\");",
        ] {
            assert_eq!(count(text), 0, "{text}");
        }
    }
}
