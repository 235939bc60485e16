//! The file `clock`: how many milliseconds the group's time is ahead of its wall clocks, in decimal.
//!
//! It exists only once that offset has been other than zero. `replicate::timekeeping` needs it to
//! count the downtime after a full stop. Earlier releases ignore it.
//!
//! A full disk has no room for new contents, but a name needs none. So `clock` is then renamed to
//! `clock=OFFSET`, or an empty file of that name is created. Such a name counts only while there is
//! no `clock`, so a release that knows only `clock` supersedes it too.

use node_io::{Directory, Error, file};
use tracing::warn;

use super::{Job, layout};

pub(super) const CLOCK: &str = "clock";
/// What precedes an offset in the name of a file.
const PREFIX: &str = "clock=";
/// The end of the warning that the file cannot be stored.
pub(super) const ADVICE: &str =
    "; do not restart this node until the file is stored, or keys may expire early";
/// Why writes are refused while the offset is only in memory.
pub(super) const UNSTORED: &str = "the file `clock` cannot be stored; repair the disk, and do not \
     restart this node before that, or keys may expire early";

/// Whether this is the name of a file that has an offset in its name.
pub(super) fn is_stopgap(name: &str) -> bool {
    name.starts_with(PREFIX)
}

fn find_stopgap(directory: &mut dyn Directory) -> Result<Option<String>, Error> {
    let names = directory.names().map_err(Error::io("the directory"))?;
    Ok(names.into_iter().find(|name| is_stopgap(name)))
}

/// Removes a name that `clock` has superseded.
fn remove_stopgap(directory: &mut dyn Directory) -> Result<(), Error> {
    match find_stopgap(directory)? {
        Some(_) => layout::remove_all(directory, is_stopgap),
        None => Ok(()),
    }
}

/// The stored offset as text, if there is one.
fn read(directory: &mut dyn Directory) -> Result<Option<Vec<u8>>, Error> {
    match file::load(directory, CLOCK)? {
        None => Ok(find_stopgap(directory)?.map(|name| name[PREFIX.len()..].into())),
        contents => Ok(contents),
    }
}

/// The stored offset. A damaged file counts as zero, like one wrong clock among the voters.
///
/// # Errors
/// A newer release wrote the file.
pub(crate) fn load(directory: &mut dyn Directory) -> Result<i64, Error> {
    match read(directory) {
        Ok(bytes) => Ok(bytes
            .and_then(|bytes| str::from_utf8(&bytes).ok()?.parse().ok())
            .unwrap_or(0)),
        Err(error @ Error::NewerFormat { .. }) => Err(error),
        Err(error) => {
            warn!("this node has forgotten the offset of its group's time: {error}");
            Ok(0)
        }
    }
}

/// Gives a new directory the offset of a backup.
pub(crate) fn create(directory: &mut dyn Directory, millis: i64) -> Result<(), Error> {
    match millis {
        0 => Ok(()),
        _ => file::store(directory, CLOCK, millis.to_string().as_bytes()),
    }
}

/// Stores the text of a [`job`] atomically, also on a full disk.
pub(super) fn store(directory: &mut dyn Directory, text: &[u8]) -> Result<(), Error> {
    match file::store(directory, CLOCK, text) {
        Ok(()) => {
            // A leftover does not count, and is removed before it could.
            let _ = remove_stopgap(directory);
            Ok(())
        }
        Err(error) if error.is_full() => store_in_name(directory, text),
        Err(error) => Err(error),
    }
}

fn store_in_name(directory: &mut dyn Directory, text: &[u8]) -> Result<(), Error> {
    let name = format!("{PREFIX}{}", String::from_utf8_lossy(text));
    let current = match directory.len(CLOCK).map_err(Error::io(CLOCK))? {
        Some(_) => remove_stopgap(directory).map(|()| Some(CLOCK.to_owned()))?,
        None => find_stopgap(directory)?,
    };
    match current {
        Some(current) => directory
            .rename(&current, &name)
            .and_then(|()| directory.sync_names())
            .map_err(Error::io(&name)),
        None => layout::create_flag(directory, &name),
    }
}

/// The job that stores an offset.
pub(crate) fn job(millis: i64) -> Job {
    Job::Store(CLOCK, millis.to_string().into_bytes())
}

#[test]
fn the_file_keeps_its_format_and_only_a_newer_one_is_refused() {
    let mut disk = node_io::testing::SimulatedDirectory::new();
    assert_eq!(load(&mut disk).unwrap(), 0);
    std::assert_matches!(job(-7_200_000), Job::Store("clock", bytes) if bytes == b"-7200000");
    file::store(&mut disk, "clock", b"-7200000").unwrap();
    assert_eq!(load(&mut disk).unwrap(), -7_200_000);
    disk.put(CLOCK, b"node-io clock 1\ndamaged");
    assert_eq!(load(&mut disk).unwrap(), 0);
    disk.put(CLOCK, b"node-io clock 2\n");
    assert!(load(&mut disk).is_err());
}

#[test]
fn a_full_disk_keeps_the_offset_in_a_name_unless_there_is_a_file() {
    let mut disk = node_io::testing::SimulatedDirectory::new();
    disk.set_capacity(Some(0));
    store(&mut disk, b"-7200000").unwrap();
    assert_eq!(disk.names().unwrap(), ["clock=-7200000"]);
    assert_eq!(load(&mut disk).unwrap(), -7_200_000);

    // Release 8 stores its file, and leaves the name.
    disk.set_capacity(None);
    file::store(&mut disk, CLOCK, b"-5000").unwrap();
    assert_eq!(load(&mut disk).unwrap(), -5000);
    disk.set_capacity(Some(0));
    store(&mut disk, b"0").unwrap();
    assert_eq!(disk.names().unwrap(), ["clock=0"]);
    disk.set_capacity(None);
    store(&mut disk, b"2000").unwrap();
    assert_eq!(disk.names().unwrap(), ["clock"]);
}

#[test]
fn a_power_cut_leaves_the_old_or_the_new_offset_whether_or_not_the_disk_is_full() {
    use node_io::testing::{Fault, SimulatedDirectory};
    let mut disk = SimulatedDirectory::new();
    let capacities = [Some(0), Some(0), None, Some(0), None, None];
    for (old, capacity) in (0..).zip(capacities) {
        let text = (old + 1).to_string().into_bytes();
        for (step, seed) in (0..10).flat_map(|step| (0..8).map(move |seed| (step, seed))) {
            let mut fork = disk.fork();
            fork.set_capacity(capacity);
            fork.inject(step, Fault::PowerCut);
            let stored = store(&mut fork, &text);
            fork.power_cycle(seed);
            let found = load(&mut fork).unwrap();
            let is_right = found == old + 1 || (found == old && stored.is_err());
            assert!(is_right, "{found} after {old}, step {step}, seed {seed}");
        }
        disk.set_capacity(capacity);
        store(&mut disk, &text).unwrap();
    }
}
