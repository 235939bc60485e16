//! Turns the manifests of the checkout into those of a release.
//!
//! A dependency keeps its key and gains `package = "quorate-NAME"`, so that sources and features
//! such as `raft-core/reads` need no change.

use anyhow::{Context as _, Result};
use toml::{Table, Value};

use super::{Release, package_name};
use crate::workspace::Package;

impl Release<'_> {
    /// The root manifest: only the libraries, and no profiles.
    pub(super) fn workspace(&self, text: &str) -> Result<String> {
        let mut manifest: Table = text.parse()?;
        manifest.retain(|key, _| key == "workspace");
        let workspace = table(&mut manifest, "workspace")?;
        workspace.retain(|key, _| !["default-members", "exclude"].contains(&key));
        let folders = self.libraries.iter().map(|it| it.folder.as_str());
        workspace.insert("members".into(), Vec::from_iter(folders).into());
        let package = table(workspace, "package")?;
        package.insert("version".into(), self.version.into());
        package.insert("publish".into(), true.into());
        let dependencies = table(workspace, "dependencies")?;
        dependencies.retain(|name, it| it.get("path").is_none() || self.has_library(name));
        self.rename(dependencies);
        Ok(manifest.to_string())
    }

    /// The manifest of a library. `examples` is the source of its examples.
    pub(super) fn library(&self, library: &Package, text: &str, examples: &str) -> Result<String> {
        let mut manifest: Table = text.parse()?;
        let package = table(&mut manifest, "package")?;
        package.insert("name".into(), package_name(&library.name).into());
        // Cargo would name these targets after the package.
        table(&mut manifest, "lib")?.insert("name".into(), library.name.replace('-', "_").into());
        if library.programs.contains(&library.name) {
            let program = [("name", library.name.as_str()), ("path", "src/main.rs")];
            let program = Table::from_iter(program.map(|(key, it)| (key.into(), it.into())));
            manifest.entry("bin").or_insert(vec![program].into());
        }
        manifest.remove("test");

        // Tests need crates that are not published, and would make the libraries depend on each
        // other in cycles. So only the examples keep their dependencies.
        let is_needed = |name: &str| {
            name != library.name && examples.contains(&format!("{}::", name.replace('-', "_")))
        };
        let convert = |section: &mut Table| {
            for (key, value) in section {
                if let Some(all) = value
                    .as_table_mut()
                    .filter(|_| key.ends_with("dependencies"))
                {
                    all.retain(|name, _| key != "dev-dependencies" || is_needed(name));
                    self.rename(all);
                }
            }
        };
        convert(&mut manifest);
        let targets = manifest.get_mut("target").and_then(Value::as_table_mut);
        let targets = targets.into_iter().flatten();
        targets
            .filter_map(|(_, target)| target.as_table_mut())
            .for_each(convert);
        Ok(manifest.to_string())
    }

    fn has_library(&self, name: &str) -> bool {
        self.libraries.iter().any(|library| library.name == name)
    }

    /// The versions are exact, because the libraries use each other's hidden items.
    fn rename(&self, dependencies: &mut Table) {
        for (name, dependency) in dependencies {
            if let Some(it) = dependency
                .as_table_mut()
                .filter(|it| it.contains_key("path"))
            {
                it.insert("package".into(), package_name(name).into());
                it.insert("version".into(), format!("={}", self.version).into());
            }
        }
    }
}

/// The table with this key, which is added if it is missing.
fn table<'a>(parent: &'a mut Table, key: &str) -> Result<&'a mut Table> {
    let table = parent.entry(key).or_insert(Table::new().into());
    table
        .as_table_mut()
        .with_context(|| format!("`{key}` is not a table"))
}
