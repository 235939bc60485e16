//! The files that decide how a node treats its peers when it starts.
//!
//! `node-io` keeps a node's [`History`] in the file `peers`. Earlier releases had the same lines,
//! without a checksum, in `lives`. The flag file `bootstrap` says that the node has to give the
//! members of an earlier group time to reach it before it serves clients. The file `lineage` names
//! the group that a restore or a recovery has replaced. Commit 639d299d has only that group's id, in
//! hexadecimal, in `restored`.

use node_io::peer::{History, Lineage, Predecessor};
use node_io::{ClusterId, Directory, Error, file};

use super::layout::{raise, remove_all};

const PEERS: &str = "peers";
const LIVES: &str = "lives";
const BOOTSTRAP: &str = "bootstrap";
const RESTORED: &str = "restored";
pub(super) const LINEAGE: &str = "lineage";
const PINNED: &str = "pinned";
/// The phase of a new group.
pub(crate) const FOUNDING: &str = "founding";

/// What kind of start this is.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Start {
    /// `kv init` or `kv restore` has made the directory, perhaps in the place of a wiped member's.
    Bootstrap,
    /// The first one after `kv join` or `kv recover`. The operator has given the node its address,
    /// whichever group had it before.
    First,
    /// Any other.
    Later,
}

/// Migrates the file `lives`, and says what kind of start this is.
///
/// # Errors
/// A file is damaged, or the disk is full or failed. Nothing is lost.
pub fn prepare(directory: &mut dyn Directory) -> Result<Start, Error> {
    let mut has_history = History::load(directory)?.is_some();
    if let Some(lives) = file::read(directory, LIVES)? {
        // Otherwise a crash has come between the two steps.
        if !has_history {
            let history = str::from_utf8(&lives).ok().and_then(History::parse);
            let history = history.ok_or_else(|| Error::damaged(LIVES, 0, "a line is invalid"));
            history?.store(directory)?;
            has_history = true;
        }
        remove_all(directory, |name| stem(name) == LIVES)?;
    }
    let flag = directory.len(BOOTSTRAP).map_err(Error::io(BOOTSTRAP))?;
    Ok(match (flag, has_history) {
        (Some(_), _) => Start::Bootstrap,
        (None, false) => Start::First,
        (None, true) => Start::Later,
    })
}

/// Makes every start a [`Start::Bootstrap`], until [`end_bootstrap`].
///
/// # Errors
/// The disk is full or failed.
pub fn begin_bootstrap(directory: &mut dyn Directory) -> Result<(), Error> {
    raise(directory, BOOTSTRAP)
}

/// Records that no earlier group has claimed the node.
///
/// # Errors
/// The disk has failed.
pub fn end_bootstrap(directory: &mut dyn Directory) -> Result<(), Error> {
    remove_all(directory, |name| name == BOOTSTRAP)
}

/// The group that a restore or a recovery replaces.
#[derive(Clone, Debug)]
pub struct Succession {
    /// That group, and its members' peer addresses.
    pub predecessor: Predecessor,
    /// Whether its members are also stopped from new addresses.
    pub is_explicit: bool,
}

impl Succession {
    /// Stores the lineage of the new group. That comes before the group's first record.
    ///
    /// # Errors
    /// The disk is full or failed.
    pub fn store(&self, directory: &mut dyn Directory, group: u64) -> Result<(), Error> {
        let predecessor = Some(self.predecessor.clone());
        let mut lineage = Lineage::new(ClusterId::new(group), None, predecessor);
        if self.is_explicit {
            lineage.replace_explicitly();
        }
        lineage.store(directory)
    }
}

/// Makes a recovered shard start first at this peer address, or frees it. At another address it may
/// be a copy, which the other shards would take for the shard itself.
///
/// # Errors
/// The disk is full or failed.
pub fn pin(directory: &mut dyn Directory, address: Option<&str>) -> Result<(), Error> {
    match address {
        Some(address) => file::store(directory, PINNED, address.as_bytes()),
        None => remove_all(directory, |name| name == PINNED),
    }
}

/// The address that [`pin`] has stored.
///
/// # Errors
/// The file is damaged, or the disk has failed.
pub fn pinned(directory: &mut dyn Directory) -> Result<Option<String>, Error> {
    let address = file::load(directory, PINNED)?;
    Ok(address.map(|bytes| String::from_utf8_lossy(&bytes).into_owned()))
}

/// The group whose backup the node began with, if commit 639d299d has restored it.
///
/// # Errors
/// The file is damaged, or the disk has failed.
pub fn predecessor(directory: &mut dyn Directory) -> Result<Option<ClusterId>, Error> {
    let parse = |bytes: Vec<u8>| {
        let group = u64::from_str_radix(String::from_utf8_lossy(&bytes).trim_end(), 16);
        group.map_err(|_| Error::damaged(RESTORED, 0, "it names no group"))
    };
    let group = file::load(directory, RESTORED)?.map(parse).transpose()?;
    Ok(group.map(ClusterId::new))
}

/// Whether a file is one of these, which a node of a new group must not inherit.
pub(super) fn is_own(name: &str) -> bool {
    [PEERS, LIVES, BOOTSTRAP, RESTORED, FOUNDING].contains(&stem(name))
}

pub(super) fn stem(name: &str) -> &str {
    name.strip_suffix(".tmp").unwrap_or(name)
}

#[cfg(test)]
mod tests {
    use node_io::testing::{Fault, SimulatedDirectory};

    use super::*;

    const TEXT: &str = "own a\nown b\nnode 2 7 c\n";

    fn released(text: &str) -> SimulatedDirectory {
        let mut disk = SimulatedDirectory::new();
        file::replace(&mut disk, LIVES, text.as_bytes()).unwrap();
        disk
    }

    #[test]
    fn lives_is_migrated_whole_whichever_operation_is_interrupted() {
        let mut whole = released(TEXT).fork();
        let before = whole.operations();
        prepare(&mut whole).unwrap();
        let operations = whole.operations() - before;
        assert!(operations >= 5, "{operations}");
        for operation in 0..operations {
            for (fault, seed) in (0..8).flat_map(|it| [(Fault::PowerCut, it), (Fault::Error, it)]) {
                let mut disk = released(TEXT);
                disk.inject(operation, fault);
                assert!(prepare(&mut disk).is_err(), "{operation} {fault:?}");
                disk.power_cycle(seed);
                assert_eq!(prepare(&mut disk).unwrap(), Start::Later);
                disk.power_cycle(seed);
                assert_eq!(History::load(&mut disk).unwrap(), History::parse(TEXT));
                assert!(!disk.files().contains_key(LIVES));
            }
        }
    }

    #[test]
    fn the_file_restored_keeps_its_format() {
        let specimen = include_bytes!("../../../tests/specimens/restored-1");
        let mut disk = SimulatedDirectory::new();
        file::replace(&mut disk, RESTORED, specimen).unwrap();
        let group = predecessor(&mut disk).unwrap();
        assert_eq!(group, Some(ClusterId::new(0x0123_4567_89ab_cdef)));
    }

    #[test]
    fn a_damaged_file_lives_is_named_and_kept() {
        let mut disk = released("own a\nown");
        let before = disk.files();
        let said = prepare(&mut disk).unwrap_err().to_string();
        assert!(said.contains("lives is damaged"), "{said}");
        assert_eq!(disk.files(), before);
    }
}
