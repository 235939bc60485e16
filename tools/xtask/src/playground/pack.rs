//! Inlines a page's resources into one file.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use base64::prelude::{BASE64_STANDARD, Engine as _};

use crate::tools;

/// Where the compiled program goes.
const WORLD: &str = "<script type=\"text/plain\" id=\"world\">";
const STYLE: (&str, &str) = ("<link rel=\"stylesheet\" href=\"", "\">");
/// Where the scripts go. They are modules, which import each other by their names.
const MODULES: &str = "<script type=\"importmap\">";

/// The page of a directory, with its style sheets, its scripts and this program in it.
pub(super) fn page(directory: &Path, world: &Path) -> Result<String> {
    let mut page = String::new();
    let read = |name: &str| {
        let path = directory.join(name);
        fs::read_to_string(&path).with_context(|| path.display().to_string())
    };
    for line in read("index.html")?.lines() {
        if let Some(name) = between(line, STYLE) {
            page += &format!("<style>\n{}</style>", read(name)?);
        } else if let Some(rest) = line.strip_prefix(MODULES) {
            page += &format!("{MODULES}{}{rest}", import_map(directory)?);
        } else if let Some(rest) = line.strip_prefix(WORLD) {
            let (bytes, is_packed) = packed(world)?;
            let packed = if is_packed {
                " data-packed=\"gzip\""
            } else {
                ""
            };
            let start = WORLD.trim_end_matches('>');
            page += &format!("{start}{packed}>{}{rest}", BASE64_STANDARD.encode(bytes));
        } else {
            page += line;
        }
        page.push('\n');
    }
    Ok(page)
}

/// Maps the name of each script in a directory to a URL that holds its text.
fn import_map(directory: &Path) -> Result<serde_json::Value> {
    let mut imports = serde_json::Map::new();
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        if let Some(name) = entry.file_name().to_string_lossy().strip_suffix(".js") {
            let text = BASE64_STANDARD.encode(fs::read(entry.path())?);
            let url = format!("data:text/javascript;base64,{text}");
            imports.insert(name.into(), url.into());
        }
    }
    Ok(serde_json::json!({ "imports": imports }))
}

fn between<'a>(line: &'a str, (start, end): (&str, &str)) -> Option<&'a str> {
    line.strip_circumfix(start, end)
}

/// A file's bytes, compressed to about a third if a compressor is installed.
fn packed(file: &Path) -> Result<(Vec<u8>, bool)> {
    if !tools::found("gzip") {
        return Ok((fs::read(file)?, false));
    }
    let output = Command::new("gzip").arg("-9nc").arg(file).output()?;
    ensure!(output.status.success(), "gzip fails on {}", file.display());
    Ok((output.stdout, true))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn page_holds_what_it_names() {
        let scratch = tools::Scratch::new("pack").unwrap();
        let page = format!("{WORLD}</script>\n{MODULES}</script>\n<p>\n");
        for (name, text) in [
            ("index.html", page.as_str()),
            ("a.js", "a();\n"),
            ("w", "w"),
        ] {
            scratch.write(name, text).unwrap();
        }
        let page = super::page(scratch.path(), &scratch.path().join("w")).unwrap();
        assert!(page.starts_with("<script type=\"text/plain\" id=\"world\""));
        let map = r#"{"imports":{"a":"data:text/javascript;base64,YSgpOwo="}}"#;
        let end = format!("</script>\n{MODULES}{map}</script>\n<p>\n");
        assert!(page.ends_with(&end), "{page}");
    }
}
