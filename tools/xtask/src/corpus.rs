//! `cargo xtask corpus`: changes and unpacks the archives in `fuzz/corpus`.

use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail, ensure};
use harness::corpus::{self, Inputs};

use crate::fuzz;
use crate::tools::Context;

const USAGE: &str = "cargo xtask corpus add TARGET FILE... | remove TARGET NAME... | unpack TARGET";

pub(crate) fn main(context: &Context, words: &[String]) -> Result<()> {
    run(&context.root, &Vec::from_iter(words.iter().map(|it| &**it)))
}

fn run(root: &Path, words: &[&str]) -> Result<()> {
    let [action, target, operands @ ..] = words else {
        bail!("{USAGE}");
    };
    fuzz::targets::ensure_exists(root, target)?;
    let mut inputs = read(root, target)?;
    match (*action, operands) {
        ("add", [_, ..]) => {
            for file in operands {
                add(&mut inputs, Path::new(file))?;
            }
        }
        ("remove", [_, ..]) => {
            for name in operands {
                let removed = inputs.remove(*name);
                ensure!(removed.is_some(), "{target} has no input named {name}");
            }
        }
        ("unpack", []) => {
            let folder = format!("fuzz/corpus-work/{target}");
            unpack(root, target, &folder)?;
            println!("{folder} has the {} committed inputs", inputs.len());
            return Ok(());
        }
        _ => bail!("{USAGE}"),
    }
    fs::write(archive(root, target), corpus::pack(&inputs)?)?;
    println!("fuzz/corpus/{target}.tar has {} inputs", inputs.len());
    Ok(())
}

/// Writes the committed inputs of a target to a folder, and keeps the other files there.
pub(crate) fn unpack(root: &Path, target: &str, folder: &str) -> Result<()> {
    fs::create_dir_all(root.join(folder))?;
    for (name, input) in read(root, target)? {
        let path = root.join(folder).join(name);
        // Another shard of the soak test may be reading the file.
        if !fs::read(&path).is_ok_and(|present| present == input) {
            fs::write(path, input)?;
        }
    }
    Ok(())
}

fn add(inputs: &mut Inputs, file: &Path) -> Result<()> {
    let input = fs::read(file).with_context(|| format!("cannot read {}", file.display()))?;
    let name = file.file_name().unwrap_or_default().to_string_lossy();
    ensure!(
        inputs.get(&*name).is_none_or(|present| *present == input),
        "another input is named {name}; rename the file, or remove that input first"
    );
    inputs.insert(name.into_owned(), input);
    Ok(())
}

/// A new target has no archive, and so no inputs.
fn read(root: &Path, target: &str) -> Result<Inputs> {
    let path = archive(root, target);
    let inputs = match fs::read(&path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(Inputs::new()),
        bytes => bytes.and_then(|bytes| corpus::unpack(&bytes)),
    };
    inputs.with_context(|| format!("cannot read {}", path.display()))
}

fn archive(root: &Path, target: &str) -> PathBuf {
    root.join(format!("fuzz/corpus/{target}.tar"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tools::Scratch;

    #[test]
    fn every_target_has_an_archive_that_packs_to_the_same_bytes() {
        let root = Context::for_tests().root;
        for target in fuzz::targets::names(&root).unwrap() {
            let packed = corpus::pack(&read(&root, &target).unwrap()).unwrap();
            let is_same = fs::read(archive(&root, &target)).is_ok_and(|it| it == packed);
            assert!(is_same, "write it with `cargo xtask corpus add {target}`");
        }
    }

    #[test]
    fn inputs_are_added_removed_and_unpacked_but_never_overwritten() {
        let scratch = Scratch::new("corpus").unwrap();
        let root = scratch.path();
        let file = |path: &str, text: &str| {
            scratch.write(path, text).unwrap();
            root.join(path).display().to_string()
        };
        file("fuzz/fuzz_targets/frames.rs", "");
        fs::create_dir(root.join("fuzz/corpus")).unwrap();
        let (kept, removed) = (file("kept", "a\r\n\0"), file("removed", ""));
        run(root, &["add", "frames", &kept, &removed]).unwrap();
        run(root, &["remove", "frames", "removed"]).unwrap();
        for refused in [
            &["add", "frames", &removed, &file("other/kept", "b")][..],
            &["add", "unknown", &kept],
            &["remove", "frames", "kept", "unknown"],
            &["add", "frames"],
        ] {
            assert!(run(root, refused).is_err(), "{refused:?}");
        }
        run(root, &["unpack", "frames"]).unwrap();
        let folder = root.join("fuzz/corpus-work/frames");
        assert_eq!(fs::read(folder.join("kept")).unwrap(), b"a\r\n\0");
        assert_eq!(fs::read_dir(folder).unwrap().count(), 1);
    }

    #[test]
    fn truncated_archive_and_entry_in_a_folder_are_refused() {
        let packed = |name: &str| corpus::pack(&[(name.into(), vec![1; 600])].into()).unwrap();
        assert!(corpus::unpack(&packed("input")).is_ok());
        assert!(corpus::unpack(&packed("input")[..1000]).is_err());
        assert!(corpus::unpack(&packed("folder/input")).is_err());
    }
}
