//! Files and flash images that release 2 wrote: the current code reads all of them and keeps
//! writing to them. `tests/specimens/README.md` says how they were made.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};

use embedded_storage::nor_flash::{NorFlash as _, ReadNorFlash as _};
use raft_core::Change;
use raft_driver::files::Folder;
use raft_driver::{Disk, Files, Flash, Instant, NodeId, Origin};

use crate::cluster::{Cluster, start};
use crate::common::new_fixtures;
use crate::world::{LOADS, List, REFUSES_SNAPSHOTS, seeded};

/// The members at the end. Node 3 was a seed and has been removed; node 4 joined later.
const MEMBERS: [u64; 3] = [1, 2, 4];
/// The commands are the numbers from 1. The snapshots end at `SAVED`, the logs at `LOGGED`.
const SAVED: u32 = 10;
pub(crate) const LOGGED: u32 = 15;
const PAGE_BYTES: usize = 2048;
const PAGES: usize = 3;

type Chip = simulator::contract::Flash<4, PAGE_BYTES>;
type OnFlash = Flash<Chip, [u8; PAGE_BYTES], 256>;

impl<D: Disk<List>> Cluster<D> {
    fn compact(&mut self) {
        for (_, node) in &mut self.nodes {
            assert!(node.checkpoint().unwrap());
            node.serve(self.now, &mut |_| {}).unwrap();
        }
    }

    /// The identity, vote, log and configuration of each node.
    fn describe(&self) -> String {
        let mut text = String::new();
        for (id, node) in &self.nodes {
            let raft = node.raft().unwrap();
            let (group, incarnation) = (raft.group().value(), raft.identity().incarnation.value());
            let vote = raft.hard_state().vote.map(|vote| vote.node.value());
            let (id, term, base, last) = (id.value(), raft.term(), raft.base(), raft.last());
            writeln!(
                text,
                "node {id}: group {group}, incarnation {incarnation}, term {term}, vote {vote:?}, \
                 snapshot {}/{}, last entry {}/{}",
                base.index, base.term, last.index, last.term
            )
            .unwrap();
            for seat in raft.members() {
                let (node, standing) = (seat.identity.node.value(), seat.standing);
                let incarnation = seat.identity.incarnation.value();
                writeln!(text, "  {standing:?} {node}, incarnation {incarnation}").unwrap();
            }
        }
        text
    }
}

pub(crate) fn fixtures() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/specimens")
}

fn copy_directories(kind: &str, to: &Path) {
    for id in MEMBERS {
        let from = fixtures().join(format!("{kind}/{id}"));
        loopback::copy_directory(&from, &to.join(id.to_string())).unwrap();
    }
}

pub(crate) fn empty_flash() -> OnFlash {
    flash(&Chip::new(PAGES))
}

fn flash(chip: &Chip) -> OnFlash {
    Flash::new(chip.clone(), [0; PAGE_BYTES])
}

fn stored_chip(id: u64) -> Chip {
    let image = fs::read(fixtures().join(format!("flash/{id}.bin"))).unwrap();
    let mut chip = Chip::new(PAGES);
    let words = (0..).step_by(4).zip(image.chunks(4));
    for (offset, word) in words.filter(|(_, word)| *word != [0xff; 4]) {
        chip.write(offset, word).unwrap();
    }
    chip
}

/// The stored cluster, just after its start.
pub(crate) fn stored_cluster() -> Cluster<OnFlash> {
    Cluster::start(&MEMBERS, Origin::Before, |id| flash(&stored_chip(id)))
}

#[test]
fn flash_stores_five_parts_of_a_record_and_refuses_six() {
    let chip = Chip::new(PAGES);
    let mut disk = flash(&chip);
    crate::files::records(&mut disk).unwrap();
    let mut append = |count| Disk::<List>::append(&mut disk, &vec![&[7][..]; count], None);
    assert!(append(5).is_ok() && append(6).is_err());
    assert_eq!(
        crate::files::records(&mut flash(&chip)),
        Ok(vec![vec![7; 5]])
    );
}

#[test]
fn a_stored_snapshot_that_does_not_fit_is_an_error() {
    let mut small = Flash::<_, _, 4>::new(stored_chip(1), [0; PAGE_BYTES]);
    let opened = Disk::<List>::open(&mut small, &mut |_| {});
    assert!(
        format!("{opened:?}").contains("BufferTooShort"),
        "{opened:?}"
    );
}

fn reads_everything_and_keeps_writing<D: Disk<List>>(disk: impl Fn(u64) -> D) {
    let mut cluster = Cluster::start(&MEMBERS, Origin::Before, &disk);
    let known = fs::read_to_string(fixtures().join("known.txt")).unwrap();
    assert_eq!(cluster.describe(), known);
    for (_, node) in &cluster.nodes {
        assert_eq!(node.state().0, Vec::from_iter(1..=SAVED));
    }
    cluster.settle(LOGGED);

    // First the migrated journal is appended to, then the old snapshot is replaced.
    cluster.execute(LOGGED + 1..=LOGGED + 2);
    drop(cluster);
    let mut cluster = Cluster::start(&MEMBERS, Origin::Before, &disk);
    cluster.settle(LOGGED + 2);
    cluster.compact();
    drop(cluster);
    for (_, node) in Cluster::start(&MEMBERS, Origin::Before, &disk).nodes {
        assert_eq!(node.state().0, Vec::from_iter(1..=LOGGED + 2));
    }
}

#[test]
fn released_files_are_read_and_written_to() {
    let root = tempfile::tempdir().unwrap();
    copy_directories("files", root.path());
    reads_everything_and_keeps_writing(|id| Files::open(root.path().join(id.to_string())).unwrap());
}

#[test]
fn directories_in_the_format_of_node_io_are_read_and_written_to() {
    let root = tempfile::tempdir().unwrap();
    copy_directories("node-io", root.path());
    reads_everything_and_keeps_writing(|id| Files::open(root.path().join(id.to_string())).unwrap());
}

#[test]
#[ignore = "writes the fixtures, which never change"]
fn migrated_fixtures_are_written() {
    let to = new_fixtures().join("node-io");
    fs::create_dir(&to).unwrap();
    copy_directories("files", &to);
    for id in MEMBERS {
        let path = to.join(id.to_string());
        let disk = crate::files::small(Folder::open(&path).unwrap());
        let node = start(id, Origin::Before, disk, Instant::ZERO);
        node.close().unwrap();
        fs::remove_file(path.join("reserve")).unwrap();
    }
}

#[test]
fn released_flash_images_are_read_and_written_to() {
    let chips = BTreeMap::from(MEMBERS.map(|id| (id, stored_chip(id))));
    reads_everything_and_keeps_writing(|id| flash(&chips[&id]));
}

/// Returns the description of the nodes before they stop.
fn write_history<D: Disk<List>>(disk: impl Fn(u64) -> D) -> String {
    let seeds = [1, 2, 3].map(NodeId::new);
    let mut cluster = Cluster::start(&[1, 2, 3], seeded(&seeds), &disk);
    cluster.settle(0);
    cluster.execute(1..=SAVED);
    cluster.compact();
    // A restart begins a second term.
    drop(cluster);
    let mut cluster = Cluster::start(&[1, 2, 3], seeded(&seeds), &disk);
    cluster.settle(SAVED);
    // Node 4 receives its snapshot from the leader.
    let newcomer = start(4, seeded(&seeds), disk(4), cluster.now);
    cluster.nodes.push((NodeId::new(4), newcomer));
    cluster.settle(SAVED);
    cluster.execute(SAVED + 1..LOGGED);
    let (removed, _) = cluster.nodes.remove(2);
    let leader = cluster.leader().unwrap();
    let raft = cluster.nodes[leader].1.raft_mut().unwrap();
    raft.change(cluster.now, &[Change::Remove(removed)])
        .unwrap();
    cluster.settle(LOGGED - 1);
    cluster.execute(LOGGED..=LOGGED);
    cluster.describe()
}

#[test]
#[ignore = "writes the fixtures, which only release 2 may do"]
fn fixtures_are_written() {
    let to = new_fixtures();
    let known = write_history(|id| Files::open(to.join(format!("files/{id}"))).unwrap());
    fs::remove_dir_all(to.join("files/3")).unwrap();
    let chips = [(); 4].map(|()| Chip::new(PAGES));
    assert_eq!(write_history(|id| flash(&chips[id as usize - 1])), known);
    fs::create_dir(to.join("flash")).unwrap();
    for id in MEMBERS {
        let mut image = [0; PAGES * PAGE_BYTES];
        chips[id as usize - 1].clone().read(0, &mut image).unwrap();
        fs::write(to.join(format!("flash/{id}.bin")), image).unwrap();
    }
    fs::write(to.join("known.txt"), known).unwrap();
}

#[test]
fn file_of_a_refused_snapshot_is_removed() {
    let (root, seeds) = (tempfile::tempdir().unwrap(), [1, 2].map(NodeId::new));
    let disk = |id: u64| Files::open(root.path().join(id.to_string())).unwrap();
    let mut cluster = Cluster::start(&[1], seeded(&seeds[..1]), disk);
    cluster.settle(0);
    cluster.execute(1..=3);
    cluster.compact();
    REFUSES_SNAPSHOTS.set(true);
    LOADS.set(0);
    let newcomer = start(2, seeded(&seeds[..1]), disk(2), cluster.now);
    cluster.nodes.push((seeds[1], newcomer));
    cluster.run_until(|_| LOADS.get() > 0);
    let files = fs::read_dir(root.path().join("2")).unwrap();
    let mut names = files.map(|file| file.unwrap().file_name());
    assert!(!names.any(|name| name.to_string_lossy().starts_with("snapshot")));
    REFUSES_SNAPSHOTS.set(false);
    cluster.run_until(|it| it.nodes[1].1.state().0 == [1, 2, 3]);
}
