//! Joins the Rust blocks of each page into one file, as a reader would, for `tests/pages.rs`.
//!
//! Doctests would need hidden lines to repeat earlier blocks, and a git host shows those.
//! `cargo xtask book` fails if a page with Rust blocks has no module there.

use std::path::PathBuf;
use std::{env, fs, io};

const DOCS: &str = "../../../docs";
/// Indented blocks replace this line.
const STEPS: &str = "    // The steps go here.\n";

fn program(page: &str) -> String {
    let blocks = page.split("```rust\n").skip(1);
    let blocks = blocks.filter_map(|rest| rest.split("```").next());
    let (steps, items): (Vec<_>, Vec<_>) = blocks.partition(|block| block.starts_with(' '));
    let items = items.join("\n");
    assert!(
        page.matches("```rust").count() == page.matches("```rust\n").count(),
        "every Rust block is compiled, so none may have an attribute"
    );
    assert!(
        steps.is_empty() || items.contains(STEPS),
        "indented blocks need the line {STEPS:?}"
    );
    items.replace(STEPS, &steps.join("\n"))
}

fn main() -> io::Result<()> {
    let out = PathBuf::from(env::var_os("OUT_DIR").expect("cargo sets it"));
    println!("cargo::rerun-if-changed={DOCS}");
    for entry in fs::read_dir(DOCS)? {
        let entry = entry?;
        if let Some(name) = entry.file_name().to_string_lossy().strip_suffix(".md") {
            let page = fs::read_to_string(entry.path())?.replace("\r\n", "\n");
            fs::write(out.join(format!("{name}.rs")), program(&page))?;
        }
    }
    Ok(())
}
