//! A copy of the previous release, with the upgrade steps of the known breaks applied.
//!
//! A library of the release and one of the checkout are the same if programs `use` them by the same
//! name. So their packages and folders may differ.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use anyhow::{Context as _, Result, ensure};
use toml::{Table, Value};

use super::breaks::{self, Breaks};
use crate::tools::{Context, Scratch};
use crate::upgrade::{self, RELEASES};
use crate::workspace::{self, Package};

/// The number of the previous release.
pub(super) const NUMBER: usize = RELEASES.len();

pub(super) struct Previous {
    pub(super) root: PathBuf,
    /// The members of its workspace that are not listed as removed.
    pub(super) members: Vec<Member>,
    /// The checkout's libraries, by the names by which programs use them.
    today: BTreeMap<String, Package>,
    checkout: PathBuf,
    _scratch: Scratch,
}

/// A package of the release.
pub(super) struct Member {
    /// Relative to the root of the release.
    pub(super) folder: String,
    pub(super) manifest: Table,
}

impl Previous {
    pub(super) fn extract(context: &Context) -> Result<Self> {
        let scratch = Scratch::new("compat")?;
        let root = scratch.path().join(format!("release-{NUMBER}"));
        upgrade::extract(context, RELEASES[NUMBER - 1], &root)?;
        let libraries = workspace::libraries(context)?.into_iter();
        let mut previous = Self {
            members: members(&root)?,
            today: libraries.map(|it| (it.library_name(), it)).collect(),
            checkout: context.root.clone(),
            root,
            _scratch: scratch,
        };

        let breaks = Breaks::parse(&context.read(breaks::LIST)?)?;
        breaks.check_changelog(&context.read("CHANGELOG.md")?, NUMBER)?;
        breaks.check_gone(|library| previous.sources(library))?;
        breaks.apply(&previous.root)?;
        previous.members = members(&previous.root)?;
        previous.check_libraries()?;

        // The files have the time of their commit. Cargo would take one that is no longer edited
        // for unchanged, and reuse the result of an earlier run.
        for file in files(&previous.root)? {
            File::open(file)?.set_modified(SystemTime::now())?;
        }
        Ok(previous)
    }

    pub(super) fn libraries(&self) -> impl Iterator<Item = &Member> {
        self.members.iter().filter(|member| member.is_library())
    }

    /// The source of a library in the release and in the checkout. It is empty where there is none.
    fn sources(&self, name: &str) -> Result<[String; 2]> {
        let released = self.libraries().find(|it| it.library_name() == name);
        let released = released.map(|it| self.root.join(&it.folder));
        let today = self.today.get(name);
        let today = today.map(|it| self.checkout.join(&it.folder));
        let source = |folder: Option<PathBuf>| match folder {
            Some(folder) => anyhow::Ok(
                fs::read_to_string(folder.join("Cargo.toml"))? + &rust_source(&folder.join("src"))?,
            ),
            None => Ok(String::new()),
        };
        Ok([source(released)?, source(today)?])
    }

    /// Every library is still there, with its features.
    fn check_libraries(&self) -> Result<()> {
        ensure!(self.libraries().count() > 0, "the release has no library");
        for library in self.libraries() {
            let name = library.library_name();
            let today = self.today.get(&name);
            let today = today.with_context(|| format!("the library {name} is gone"))?;
            for feature in library.features() {
                let is_kept = today.features.contains_key(feature);
                ensure!(is_kept, "the feature {feature} of {name} is gone");
            }
        }
        Ok(())
    }

    /// Makes every manifest of the release take its libraries from the checkout.
    pub(super) fn depend_on_checkout(&self) -> Result<()> {
        for path in files(&self.root)? {
            if path.ends_with("Cargo.toml") {
                let mut manifest = read_manifest(&path)?;
                self.redirect(&mut manifest);
                fs::write(path, manifest.to_string())?;
            }
        }
        Ok(())
    }

    /// Redirects each path dependency on a library, in this table and in those below it.
    fn redirect(&self, table: &mut Table) {
        for (key, value) in table {
            let Value::Table(value) = value else { continue };
            match self.today.get(&key.replace('-', "_")) {
                Some(library) if value.contains_key("path") => {
                    let path = self.checkout.join(&library.folder);
                    value.insert("path".into(), path.display().to_string().into());
                    value.insert("package".into(), library.name.as_str().into());
                    value.remove("version");
                }
                _ => self.redirect(value),
            }
        }
    }
}

impl Member {
    /// Only the packages that are published name the repository.
    pub(super) fn is_library(&self) -> bool {
        let package = &self.manifest["package"];
        package.get("repository").is_some()
            && package["name"].as_str() != Some(workspace::PUBLISHED_PROGRAM)
    }

    pub(super) fn library_name(&self) -> String {
        let own = self.manifest.get("lib").and_then(|lib| lib.get("name"));
        let name = own.unwrap_or(&self.manifest["package"]["name"]);
        name.as_str().unwrap_or_default().replace('-', "_")
    }

    /// Its features, except the private ones, which begin with `_`.
    pub(super) fn features(&self) -> impl Iterator<Item = &String> {
        let features = self.manifest.get("features").and_then(Value::as_table);
        let names = features.into_iter().flat_map(Table::keys);
        names.filter(|name| !name.starts_with('_'))
    }
}

fn members(root: &Path) -> Result<Vec<Member>> {
    let workspace = read_manifest(&root.join("Cargo.toml"))?;
    let folders: Vec<String> = workspace["workspace"]["members"].clone().try_into()?;
    let member = |folder: String| {
        let manifest = read_manifest(&root.join(&folder).join("Cargo.toml"))?;
        Ok(Member { folder, manifest })
    };
    let folders = folders.into_iter().filter(|it| root.join(it).exists());
    folders.map(member).collect()
}

pub(super) fn read_manifest(path: &Path) -> Result<Table> {
    let read = || anyhow::Ok(fs::read_to_string(path)?.parse()?);
    read().with_context(|| path.display().to_string())
}

/// The files in a folder and below it, in order, without links.
fn files(folder: &Path) -> Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            found.extend(files(&entry.path())?);
        } else if entry.file_type()?.is_file() {
            found.push(entry.path());
        }
    }
    found.sort();
    Ok(found)
}

pub(super) fn rust_files(folder: &Path) -> Result<Vec<PathBuf>> {
    let mut files = files(folder)?;
    files.retain(|file| file.extension().is_some_and(|it| it == "rs"));
    Ok(files)
}

/// All Rust files in a folder and below it, as one text.
pub(super) fn rust_source(folder: &Path) -> Result<String> {
    let files = rust_files(folder)?.into_iter();
    Ok(files.map(fs::read_to_string).collect::<Result<_, _>>()?)
}
