//! Checks that the folders are the design: each part imports only from itself and from earlier
//! parts. That holds for the modules of the crate's root, and for those of `server`.
//!
//! The check is textual. It looks at the names that a file takes from the parent of the parts,
//! through its path or a chain of `super::`. Comments and tests may name any part.

use std::fs;
use std::path::{Path, PathBuf};

/// The modules of the root that both engines use. Each list goes from the lowest to the highest.
const SHARED: &[&str] = &[
    "state",
    "disk",
    "output",
    "protocol",
    "message",
    "admission",
    "layout",
];
/// The engine without a heap, and the runner on it.
const NODE: &[&str] = &["clients", "flash", "files", "threaded", "node", "runner"];
/// The engine for servers.
const SERVER: &[&str] = &["server", "testing"];
/// It moves data from one engine to the other.
const LEGACY: &[&str] = &["legacy"];

/// The only paths that lead against the order.
const EXCEPTIONS: [&str; 2] = [
    // A call must not block the thread of a test's cluster.
    "crate::testing::refuse_to_block",
    // Programs find a `Stop` in the errors of `Files`.
    "crate::server::report::error::reworded",
];

/// The modules of `server`.
const SERVER_PARTS: &[&str] = &[
    "sync",
    "link",
    "intent",
    "report",
    "settings",
    "format",
    "state",
    "calls",
    "socket",
    "storage",
    "data",
    "network",
    "apply",
    "jobs",
    "channels",
    "replica",
    "runtime",
    "events",
    "handle",
    "operator",
    "offline",
    "maintenance",
    "builder",
    "host",
    "backup_files",
];

/// A module, with its children in their order.
struct Layers {
    /// The path through which the children name the module.
    prefix: &'static str,
    /// The module's source, which has its re-exports.
    source: &'static str,
    folder: PathBuf,
    parts: Vec<&'static str>,
}

impl Layers {
    fn of_root(engines: [&[&'static str]; 2]) -> Self {
        Layers {
            prefix: "crate::",
            source: include_str!("lib.rs"),
            folder: Path::new(env!("CARGO_MANIFEST_DIR")).join("src"),
            parts: [SHARED, &engines.concat(), LEGACY].concat(),
        }
    }

    fn of_server() -> Self {
        Layers {
            prefix: "crate::server::",
            source: include_str!("server.rs"),
            folder: Path::new(env!("CARGO_MANIFEST_DIR")).join("src/server"),
            parts: SERVER_PARTS.to_vec(),
        }
    }

    /// The layer that has this name, or from which the module re-exports it.
    fn layer_of(&self, name: &str) -> Option<usize> {
        let exports = self.source.split("\npub use ").skip(1);
        let mut paths = exports.filter_map(|export| export.split(';').next());
        let position = |name| self.parts.iter().position(|part| *part == name);
        position(name).or_else(|| {
            let path = paths.find(|path| words(path).any(|word| word == name))?;
            position(words(path).next()?)
        })
    }

    /// The names that a file takes from the module. The file is `depth` modules below it.
    fn imports(&self, source: &str, depth: usize) -> Vec<String> {
        let shipped = source.split("\nmod tests {").next().unwrap();
        let code: String = shipped
            .lines()
            .flat_map(|line| [line.split("//").next().unwrap(), " "])
            .collect();
        let code = EXCEPTIONS
            .iter()
            .fold(code, |code, path| code.replace(path, ""));
        let code = code.replace(&"super::".repeat(depth), self.prefix);

        let mut names = Vec::new();
        for path in code.split(self.prefix).skip(1) {
            match path.strip_prefix('{') {
                Some(group) => names.extend(words(group.split('}').next().unwrap())),
                None => names.extend(words(path).next()),
            }
        }
        names.into_iter().map(String::from).collect()
    }

    fn check(&self) {
        let (mut found, mut listed) = (modules(&self.folder), self.parts.clone());
        found.sort();
        listed.sort();
        assert_eq!(found, listed, "list each module of {:?}", self.folder);
        for (layer, part) in self.parts.iter().enumerate() {
            self.check_module(&self.folder.join(part), 1, layer);
        }
    }

    /// Checks a module's file and its folder.
    fn check_module(&self, module: &Path, depth: usize, layer: usize) {
        let file = module.with_extension("rs");
        for name in self.imports(&fs::read_to_string(&file).unwrap(), depth) {
            assert!(
                self.layer_of(&name).is_none_or(|other| other <= layer),
                "{file:?} imports `{name}` from a later part; move it to an earlier one"
            );
        }
        for child in modules(module) {
            self.check_module(&module.join(child), depth + 1, layer);
        }
    }
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|character: char| !character.is_alphanumeric() && character != '_')
        .filter(|word| !word.is_empty())
}

/// The modules in a folder, without the crate's root and those of tests.
fn modules(folder: &Path) -> Vec<String> {
    const LEFT_OUT: [&str; 4] = ["lib", "layers", "models", "tests"];
    let entries = fs::read_dir(folder).into_iter().flatten();
    let files = entries.map(|entry| entry.unwrap().file_name().into_string().unwrap());
    files
        .filter_map(|file| Some(file.strip_suffix(".rs")?.to_owned()))
        .filter(|name| !name.starts_with('.') && !LEFT_OUT.contains(&&**name))
        .collect()
}

#[test]
fn no_part_imports_a_later_one() {
    // Both orders hold only if neither engine imports the other.
    Layers::of_root([NODE, SERVER]).check();
    Layers::of_root([SERVER, NODE]).check();
    Layers::of_server().check();
}

#[test]
fn imports_are_found_in_groups_and_behind_re_exports() {
    let source = "use super::call::Slot; // See crate::server::host.
        use super::super::jobs::Job;
        use crate::server::{Error, Handle};";
    let server = Layers::of_server();
    assert_eq!(server.imports(source, 2), ["jobs", "Error", "Handle"]);
    assert_eq!(server.layer_of("Handle"), server.layer_of("handle"));
    assert!(server.layer_of("Handle") > server.layer_of("Error"));
    assert_eq!(server.layer_of("ClusterId"), None);

    let root = Layers::of_root([NODE, SERVER]);
    assert_eq!(root.imports(source, 2), ["jobs", "server"]);
    assert_eq!(root.layer_of("Threaded"), root.layer_of("threaded"));
    assert!(root.layer_of("Node") > root.layer_of("Origin"));
}
