//! The CI step `book`: it checks the Markdown pages, and builds the manual with mdBook.
//!
//! Pages are written for a git host, so they link to READMEs, folders and source files all over the
//! repository, while mdBook sees one folder. So the book is built from a copy that has the layout of
//! the repository, and only the pages and what they link to.

pub(crate) mod blocks;
mod check;
mod conventions;
pub(crate) mod markdown;
mod shells;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Result, ensure};

use crate::tools::{self, Context, write};
use crate::workspace;

const SUMMARY: &str = "docs/SUMMARY.md";
const MDBOOK_VERSION: &str = "0.5.2";
/// A default preprocessor would rename each README to `index`, but not the links to it.
const SETTINGS: &str = r#"
book.title = "Quorate"
build = { build-dir = "html", create-missing = false, use-default-preprocessors = false }
[output.html]
fold.enable = true
no-section-label = true
playground.runnable = false
smart-punctuation = false
"#;

/// The text of each file, by its path from the root. It is empty for binary files and symbolic links.
type Files = BTreeMap<String, String>;

fn read(context: &Context) -> Result<Files> {
    let mut files = Files::new();
    for name in context.files()? {
        let path = context.root.join(&name);
        if path.is_symlink() {
            files.insert(name, String::new());
        } else if path.exists() {
            files.insert(name, fs::read_to_string(path).unwrap_or_default());
        }
    }
    Ok(files)
}

pub(crate) fn step(context: &Context) -> Result<()> {
    let files = read(context)?;
    let libraries = workspace::libraries(context)?.into_iter();
    let folders: Vec<_> = libraries.map(|library| library.folder).collect();
    let readmes = Vec::from_iter(folders.iter().map(|folder| format!("{folder}/README.md")));
    let plan = blocks::Plan::new(&files);
    let findings = [
        check::findings(&files),
        conventions::findings(&files, &folders),
        shells::findings(&files),
        plan.gaps(&files, &readmes),
        plan.findings,
    ]
    .concat();
    ensure!(findings.is_empty(), "\n{}", findings.join("\n"));

    let book = context.target.join("book");
    if book.exists() {
        fs::remove_dir_all(&book)?;
    }
    write(&book.join("book.toml"), SETTINGS)?;
    copy_pages(&context.root, &files, &book.join("src"))?;
    context.run(Command::new(mdbook(context)?).arg("build").arg(&book))?;
    println!("   {}", book.join("html/index.html").display());
    Ok(())
}

/// The pages that the table of contents lists.
fn chapters(files: &Files) -> BTreeSet<String> {
    let links = markdown::links(files.get(SUMMARY).map_or("", String::as_str));
    let paths = links.iter().map(|link| link.resolve(SUMMARY));
    paths.flatten().collect()
}

/// Every page of the repository.
fn pages(files: &Files) -> impl Iterator<Item = (&String, &String)> {
    files.iter().filter(|(path, _)| is_page(path))
}

fn is_page(path: &str) -> bool {
    path.ends_with(".md")
}

fn files_in<'a>(files: &'a Files, folder: &str) -> Vec<&'a str> {
    let prefix = format!("{folder}/");
    let paths = files.keys().map(String::as_str);
    paths.filter(|path| path.starts_with(&prefix)).collect()
}

fn copy_pages(root: &Path, files: &Files, to: &Path) -> Result<()> {
    let (root, chapters) = (root.canonicalize()?, chapters(files));
    // Returns the path that a link to this file or folder has in the book.
    let publish = |path: &str| -> Result<String> {
        let source = root.join(path).canonicalize()?;
        let path = source
            .strip_prefix(&root)?
            .to_string_lossy()
            .replace('\\', "/");
        let mut pages = [path.clone(), format!("{path}/README.md")].into_iter();
        if let Some(page) = pages.find(|page| chapters.contains(page)) {
            return Ok(page);
        }
        if path == SUMMARY {
            return Ok("toc.html".into());
        }
        // A browser shows a file with this suffix, where it would download source code.
        let is_picture = path.ends_with(".svg") || path.ends_with(".png");
        let name = if is_picture {
            path.clone()
        } else {
            format!("{}.txt", path.trim_end_matches(".md"))
        };
        match source.is_dir() {
            true => write(&to.join(&name), files_in(files, &path).join("\n"))?,
            false => write(&to.join(&name), fs::read(source)?)?,
        }
        Ok(name)
    };
    let copies = chapters.iter().map(|page| (page.as_str(), page.as_str()));
    for (page, copy) in copies.chain([(SUMMARY, "SUMMARY.md")]) {
        let up = "../".repeat(copy.matches('/').count());
        let mut text = files[page].clone();
        for link in markdown::links(&files[page]).iter().rev() {
            if let Some(path) = link.resolve(page) {
                let range = link.offset..link.offset + link.path.len();
                text.replace_range(range, &format!("{up}{}", publish(&path)?));
            }
        }
        write(&to.join(copy), text)?;
    }
    Ok(())
}

/// The user's mdBook, or else the pinned build of conda-forge: compiling it would take minutes.
fn mdbook(context: &Context) -> Result<PathBuf> {
    if tools::found("mdbook") {
        return Ok("mdbook".into());
    }
    let home = context.target.join(format!("mdbook-{MDBOOK_VERSION}"));
    let program = home.join("bin/mdbook");
    if !program.exists() {
        if !tools::found("micromamba") {
            return crate::install::compiled(context, "mdbook", MDBOOK_VERSION);
        }
        let package = format!("mdbook={MDBOOK_VERSION}");
        crate::install::conda(&home, &[package], "cargo install mdbook --locked")?;
    }
    Ok(program)
}
