//! The CI step `usable`: checks that a library is usable by a program that depends on it alone.
//!
//! The input is the library's rustdoc JSON, with all features. There are four rules:
//!
//! 1. The library's root re-exports every crate whose items are in its public signatures.
//! 2. Every type of its own that is in a public signature has a public path.
//! 3. In a `no_std` library, every public type implements `defmt::Format`, except the [`HOSTED`] ones.
//! 4. `tools/test-support/conformance` names each of those types that is generic. The derive of
//!    `Format` makes the type of every field a bound, so a private field without `Format` yields an
//!    impl that compiles and applies to no type. Only a use with real arguments shows that.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use anyhow::{Result, ensure};
use serde_json::Value;

use crate::tools::{self, Context};
use crate::unit::Tiers;
use crate::workspace::{self, Package};
use crate::{ignored, lints, source};

/// The supported format version of rustdoc JSON. Each compiler writes only one version.
const FORMAT: u64 = 61;

/// The source of the crate that names each generic type.
const CONFORMANCE: &str = "tools/test-support/conformance/src/lib.rs";

/// Every program can name the items of these crates.
const STANDARD: [&str; 3] = ["core", "alloc", "std"];

/// Crates that define items, each with the crate through which programs name those items.
const FACADES: [(&str, &str); 3] = [
    ("serde_core", "serde"),
    ("clap_builder", "clap"),
    ("rustls_pki_types", "rustls"),
];

/// Implementing a trait of these crates asks nothing of a program that does not use them itself.
const OPTIONAL: [&str; 2] = ["serde", "defmt"];

/// Modules and types that exist only with `std` and log through `tracing`, so no firmware can name them.
const HOSTED: [&str; 3] = [
    "raft_driver::server::",
    "raft_driver::testing::",
    "raft_driver::protocol::Engine",
];

pub(crate) fn step(context: &Context) -> Result<()> {
    let libraries = workspace::libraries(context)?;
    describe(context, &libraries)?;
    let conformance = context.read(CONFORMANCE)?;
    let mut found = Vec::new();
    for library in &libraries {
        let (name, is_no_std) = (workspace::crate_name(&library.folder), library.is_no_std);
        let description = description(context, name)?;
        found.extend(findings(name, &description, is_no_std, &conformance));
    }
    ensure!(found.is_empty(), "{}", found.join("\n   "));

    let mut controls = ignored::USABLE.command(context, Tiers::Slow)?;
    let passed = tools::passed_tests(&mut controls)?;
    ensure!(!passed.is_empty(), "no test of the rules ran");
    println!("   {} libraries keep the rules", libraries.len());
    Ok(())
}

/// Has rustdoc describe the libraries in JSON, with all their features.
fn describe(context: &Context, libraries: &[Package]) -> Result<()> {
    let names: Vec<_> = libraries.iter().map(|it| it.name.as_str()).collect();
    // The script skips the other members. A stable compiler writes JSON only with the variable.
    let script = format!(
        "#!/bin/sh\ncase $CARGO_PKG_NAME in ''|{}) ;; *) exit 0;; esac\n\
         RUSTC_BOOTSTRAP=1 exec rustdoc -Zunstable-options --output-format=json \"$@\"\n",
        names.join("|")
    );
    lints::rustdoc(context, &script, &["--lib"])
}

/// Reads what [`describe`] has written for a library.
fn description(context: &Context, name: &str) -> Result<Value> {
    let file = format!("doc/{}.json", name.replace('-', "_"));
    let json = fs::read(context.target.join(lints::FOLDER).join(file))?;
    let description: Value = serde_json::from_slice(&json)?;
    let format = &description["format_version"];
    if *format != FORMAT {
        return tools::skip(format!(
            "this compiler describes crates in format {format}, and xtask reads {FORMAT}; take \
             the compiler of `rust-version` in the root Cargo.toml"
        ));
    }
    Ok(description)
}

/// What the library `name` does against the rules. `conformance` is the text of [`CONFORMANCE`].
fn findings(name: &str, description: &Value, is_no_std: bool, conformance: &str) -> Vec<String> {
    let library = Library::new(name, description);
    let mut findings = library.unnameable();
    if is_no_std {
        findings.extend(library.unformatted(&source::without_text(conformance)));
    }
    let named = findings.into_iter().map(|text| format!("{name}: {text}"));
    named.collect()
}

type Id = u64;

struct Library<'a> {
    description: &'a Value,
    /// The public paths of each item that a public module holds or re-exports.
    paths: BTreeMap<Id, Vec<String>>,
}

impl<'a> Library<'a> {
    fn new(name: &str, description: &'a Value) -> Self {
        let mut library = Library {
            description,
            paths: BTreeMap::new(),
        };
        let root = description["root"].as_u64().unwrap_or_default();
        library.add_module(root, &name.replace('-', "_"), &[]);
        library
    }

    /// `outer` are the modules on the way here, since a module can re-export its parent.
    fn add_module(&mut self, module: Id, path: &str, outer: &[Id]) {
        if outer.contains(&module) {
            return;
        }
        let outer = [outer, &[module]].concat();
        for member in ids(&self.item(module)["inner"]["module"]["items"]) {
            let item = self.item(member);
            let (id, name) = match item["inner"].get("use") {
                Some(import) => (import["id"].as_u64(), &import["name"]),
                None => (Some(member), &item["name"]),
            };
            let (Some(id), Some(name)) = (id, name.as_str()) else {
                continue;
            };
            if item["inner"]["use"]["is_glob"] == true {
                self.add_module(id, path, &outer);
            } else {
                let path = format!("{path}::{name}");
                self.add_module(id, &path, &outer);
                self.paths.entry(id).or_default().push(path);
            }
        }
    }

    /// Null for an item of another crate.
    fn item(&self, id: Id) -> &'a Value {
        &self.description["index"][id.to_string()]
    }

    fn summary(&self, id: Id) -> &'a Value {
        &self.description["paths"][id.to_string()]
    }

    /// The crate through which programs name an item, unless the library defines it.
    fn foreign_crate(&self, id: Id) -> Option<&'a str> {
        let number = self.summary(id)["crate_id"].as_u64()?;
        let name = self.description["external_crates"][number.to_string()]["name"].as_str()?;
        let facade = FACADES.iter().find(|(inner, _)| *inner == name);
        Some(facade.map_or(name, |(_, outer)| outer))
    }

    /// Whether the root re-exports a whole crate.
    fn reexports(&self, name: &str) -> bool {
        self.paths.iter().any(|(id, paths)| {
            let is_crate = self.summary(*id)["path"].as_array().map(Vec::len) == Some(1);
            let is_at_root = paths.iter().any(|path| path.matches("::").count() == 1);
            is_crate && is_at_root && self.foreign_crate(*id) == Some(name)
        })
    }

    /// Rules 1 and 2.
    fn unnameable(&self) -> Vec<String> {
        let mut crates = BTreeMap::new();
        let mut findings = BTreeSet::new();
        for (id, paths) in &self.paths {
            let owner = &paths[0];
            let mut mentions = Vec::new();
            self.mentions(*id, &mut mentions);
            for Mention { id, name, is_type } in mentions {
                match self.foreign_crate(id) {
                    Some(foreign) if STANDARD.contains(&foreign) => {}
                    Some(foreign) => _ = crates.entry(foreign).or_insert((owner, name)),
                    // A trait without a public path is how a public trait is sealed.
                    None if !is_type || self.paths.contains_key(&id) => {}
                    None => {
                        findings.insert(format!(
                            "`{owner}` mentions `{name}`, which has no public path"
                        ));
                    }
                }
            }
        }
        crates.retain(|foreign, _| !self.reexports(foreign));
        findings.extend(crates.into_iter().map(|(foreign, (owner, name))| {
            format!("`{owner}` mentions `{name}`: add `pub use {foreign};` to lib.rs")
        }));
        findings.into_iter().collect()
    }

    /// Collects what the signatures of an item mention, with its fields, methods and impls.
    fn mentions(&self, id: Id, found: &mut Vec<Mention<'a>>) {
        let inner = self.item(id)["inner"].as_object();
        let Some((kind, inner)) = inner.and_then(|inner| inner.iter().next()) else {
            return;
        };
        if kind == "module" || (kind == "impl" && !self.is_written_here(inner)) {
            return;
        }
        paths_in(inner, false, found);
        let shape = &inner["kind"];
        let parts = [
            &inner["items"],
            &inner["impls"],
            &inner["implementations"],
            &inner["variants"],
            &inner["fields"],
            &shape["tuple"],
            &shape["plain"]["fields"],
            &shape["struct"]["fields"],
        ];
        for part in parts.into_iter().flat_map(ids) {
            self.mentions(part, found);
        }
    }

    /// Whether an impl is part of the API: neither automatic nor of an optional trait.
    fn is_written_here(&self, implementation: &Value) -> bool {
        let is_optional = self
            .crate_of_trait(implementation)
            .is_some_and(|name| OPTIONAL.contains(&name));
        implementation["blanket_impl"].is_null()
            && implementation["is_synthetic"] != true
            && !is_optional
    }

    fn crate_of_trait(&self, implementation: &Value) -> Option<&'a str> {
        self.foreign_crate(implementation["trait"]["id"].as_u64()?)
    }

    /// Rules 3 and 4. `code` has no comments or strings.
    fn unformatted(&self, code: &str) -> Vec<String> {
        let types = self.paths.iter().filter_map(|(id, paths)| {
            let inner = &self.item(*id)["inner"];
            Some((inner.get("struct").or(inner.get("enum"))?, paths))
        });
        let findings = types.filter_map(|(inner, paths)| {
            let path = paths.iter().min_by_key(|path| path.len())?;
            if HOSTED.iter().any(|module| path.starts_with(module)) {
                return None;
            }
            let is_generic = !inner["generics"]["params"][0].is_null();
            if !ids(&inner["impls"]).any(|id| self.is_format(id)) {
                Some(format!("`{path}` has no `defmt::Format`"))
            } else if is_generic && !paths.iter().any(|path| is_listed(code, path)) {
                Some(format!(
                    "tools/test-support/conformance does not list `{path}<..>`"
                ))
            } else {
                None
            }
        });
        findings.collect()
    }

    fn is_format(&self, id: Id) -> bool {
        let implementation = &self.item(id)["inner"]["impl"];
        let name = implementation["trait"]["path"].as_str().unwrap_or_default();
        name.rsplit("::").next() == Some("Format")
            && self.crate_of_trait(implementation) == Some("defmt")
            && implementation["blanket_impl"].is_null()
    }
}

/// A type or a trait in a signature.
struct Mention<'a> {
    id: Id,
    name: &'a str,
    is_type: bool,
}

/// Collects the paths anywhere in `value`. `is_type` is about `value` itself.
fn paths_in<'a>(value: &'a Value, is_type: bool, found: &mut Vec<Mention<'a>>) {
    if let (Some(id), Some(name)) = (value["id"].as_u64(), value["path"].as_str()) {
        found.push(Mention { id, name, is_type });
    }
    for (key, part) in value.as_object().into_iter().flatten() {
        paths_in(part, key == "resolved_path", found);
    }
    for part in value.as_array().into_iter().flatten() {
        paths_in(part, false, found);
    }
}

fn ids(list: &Value) -> impl Iterator<Item = Id> {
    list.as_array()
        .into_iter()
        .flatten()
        .filter_map(Value::as_u64)
}

/// Whether a line begins with this path and arguments. As the argument of another type, a type
/// need not have `Format`, so that does not count.
fn is_listed(code: &str, path: &str) -> bool {
    let mut rests = code
        .lines()
        .filter_map(|line| line.trim_start().strip_prefix(path));
    rests.any(|rest| rest.starts_with('<'))
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;
    use crate::tools::Scratch;

    /// Small stand-ins for the crates that a library depends on.
    const DEPENDENCIES: [(&str, &str); 4] = [
        (
            "other",
            "pub struct Thing; pub trait Bound {} pub mod inner {}",
        ),
        ("defmt", "pub trait Format {}"),
        ("serde_core", "pub trait Serialize {}"),
        ("serde", "pub use serde_core::Serialize;"),
    ];

    /// Has the real rustdoc describe small libraries.
    struct Compiler(Scratch);

    impl Compiler {
        fn new(name: &str) -> Self {
            let compiler = Compiler(Scratch::new(name).unwrap());
            for (count, (name, text)) in DEPENDENCIES.into_iter().enumerate() {
                compiler.run(&["rustc", "--emit=metadata"], name, text, count);
            }
            compiler
        }

        /// Runs a tool on a crate that depends on the first `count` dependencies.
        fn run(&self, words: &[&str], name: &str, text: &str, count: usize) {
            let file = format!("{name}.rs");
            self.0.write(&file, text).unwrap();
            let mut tool = Command::new(words[0]);
            tool.args(&words[1..]).env("RUSTC_BOOTSTRAP", "1");
            tool.args([&file, "--edition=2024", "--crate-type=lib", "-L."]);
            for (name, _) in &DEPENDENCIES[..count] {
                tool.arg(format!("--extern={name}=lib{name}.rmeta"));
            }
            let (success, output) = tools::capture(tool.current_dir(self.0.path())).unwrap();
            assert!(success, "{output}");
        }

        fn describe(&self, text: &str) -> Value {
            let rustdoc = ["rustdoc", "-Zunstable-options", "--output-format=json"];
            self.run(&rustdoc, "my_lib", text, DEPENDENCIES.len());
            let json = fs::read_to_string(self.0.path().join("doc/my_lib.json")).unwrap();
            serde_json::from_str(&json).unwrap()
        }

        fn findings(&self, text: &str) -> Vec<String> {
            findings("my-lib", &self.describe(text), false, "")
        }
    }

    #[test]
    #[ignore = "cargo xtask usable: needs the rustdoc JSON of one compiler version"]
    fn crate_in_any_kind_of_signature_must_be_reexported() {
        let compiler = Compiler::new("usable-signatures");
        for text in [
            "pub fn f(_: Option<&other::Thing>) {}",
            "pub struct S { pub field: other::Thing }",
            "pub struct S(u8, pub other::Thing);",
            "pub enum E { V { field: other::Thing } }",
            "pub trait T { type A: other::Bound; }",
            "pub struct S; impl other::Bound for S {}",
            "mod m { pub struct S; impl S { pub fn f(_: impl other::Bound) {} } } pub use m::*;",
            "pub use other::{Thing, inner}; pub mod m { pub use other; pub type A = other::Thing; }",
        ] {
            let found = compiler.findings(text);
            assert_eq!(found.len(), 1, "{text}: {found:?}");
            assert!(found[0].contains("add `pub use other;`"), "{found:?}");
        }
        let mended = compiler.findings("pub use other; pub fn f(_: other::Thing) {}");
        assert_eq!(mended, [""; 0]);
    }

    #[test]
    #[ignore = "cargo xtask usable: needs the rustdoc JSON of one compiler version"]
    fn private_uses_and_optional_impls_need_no_reexport_but_bounds_do() {
        let compiler = Compiler::new("usable-optional");
        let silent = "pub struct S(other::Thing); impl S { fn f(_: other::Thing) {} }
            impl serde::Serialize for S {} impl defmt::Format for S {}";
        assert_eq!(compiler.findings(silent), [""; 0]);
        let bound = "pub fn f(_: impl serde::Serialize) {}";
        assert!(compiler.findings(bound)[0].contains("add `pub use serde;`"));
        assert_eq!(
            compiler.findings(&format!("pub use serde; {bound}")),
            [""; 0]
        );
    }

    #[test]
    #[ignore = "cargo xtask usable: needs the rustdoc JSON of one compiler version"]
    fn own_type_needs_a_public_path_but_a_seal_does_not() {
        let found = Compiler::new("usable-paths").findings(
            "mod m { pub struct Hidden; pub trait Seal {} }
            pub trait T: m::Seal {} pub fn f(_: m::Hidden) {}",
        );
        let expected = "my-lib: `my_lib::f` mentions `m::Hidden`, which has no public path";
        assert_eq!(found, [expected]);
    }

    #[test]
    #[ignore = "cargo xtask usable: needs the rustdoc JSON of one compiler version"]
    fn types_without_std_have_format_and_generic_ones_are_listed() {
        let compiler = Compiler::new("usable-format");
        let bare = compiler.describe("pub enum Bare {}");
        let expected = "my-lib: `my_lib::Bare` has no `defmt::Format`";
        assert_eq!(findings("my-lib", &bare, true, ""), [expected]);

        let generic = compiler.describe(
            "pub mod m { pub struct Ring<T>(T); impl<T> defmt::Format for Ring<T> {} }
            pub use m::Ring; pub struct Plain; impl defmt::Format for Plain {}",
        );
        for listed in ["    my_lib::Ring<u8>,", "my_lib::m::Ring<u8>,"] {
            assert_eq!(findings("my-lib", &generic, true, listed), [""; 0]);
        }
        for unlisted in [
            "",
            "// my_lib::Ring<u8>,",
            "/*\nmy_lib::Ring<u8>,\n*/",
            "other::Ring<u8>,",
            "my_lib::Rings<u8>,",
            "other::Plan<my_lib::Ring<u8>>,",
        ] {
            let expected =
                "my-lib: tools/test-support/conformance does not list `my_lib::Ring<..>`";
            assert_eq!(findings("my-lib", &generic, true, unlisted), [expected]);
        }
        assert_eq!(findings("my-lib", &generic, false, ""), [""; 0]);
    }
}
