//! A data directory that is still there after a power cut.
//!
//! A sync makes durable what stands in a directory, not the directory's own name: that stands in the one above it.

use std::fs::{self, File};
use std::io;
use std::path::Path;

/// Makes a directory, and those above it that are missing. All of them are durable when this returns.
///
/// # Errors
/// What the file system says.
pub(crate) fn make(directory: &Path) -> io::Result<()> {
    make_with(directory, |above| File::open(above)?.sync_all())
}

fn make_with(directory: &Path, sync: impl Fn(&Path) -> io::Result<()>) -> io::Result<()> {
    let above = |path: &Path| match path.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => parent.to_owned(),
        Some(_) | None => ".".into(),
    };
    let all = directory.ancestors();
    let missing: Vec<&Path> = all
        .take_while(|path| !path.as_os_str().is_empty() && !path.exists())
        .collect();
    fs::create_dir_all(directory)?;
    missing.iter().try_for_each(|path| sync(&above(path)))
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use super::*;

    /// The trap: the journal and its name are synced, and the directory that they stand in is gone after a power cut.
    #[test]
    fn new_directories_are_synced_where_their_names_stand() {
        let place = tempfile::tempdir().expect("a temporary directory");
        let synced = RefCell::new(Vec::new());
        let directory = place.path().join("group/n1");
        let sync = |above: &Path| {
            assert!(directory.exists(), "first made, then synced");
            synced.borrow_mut().push(above.to_owned());
            File::open(above)?.sync_all()
        };
        make_with(&directory, sync).expect("there is room");
        let expected = [place.path().join("group"), place.path().to_owned()];
        assert_eq!(synced.take(), expected);
        make_with(&directory, sync).expect("it is there");
        assert!(synced.take().is_empty());
    }
}
