//! Version 1 of the frames and records. `drivers/paxos-driver/tests/specimens/README.md` describes
//! the files.

use std::fs;
use std::path::PathBuf;

use paxos_driver::files::Directory as _;
use paxos_driver::protocol::Start;
use paxos_driver::server::{Context, InMemory, Settings};
use paxos_driver::testing::Cluster;
use paxos_driver::{Disk, Inline, Part, Paxos, Snapshot, Stored};

use super::{CATCH_UP_REQUEST, CHUNK, COMMIT, ENTRIES, STATUS, VOTES, trio};
use crate::common::new_fixtures;
use crate::world::{Frame, List, Medium, World, disk, name};

const LEADER: usize = 0;
const FOLLOWER: usize = 1;

/// What the disk of a node holds.
pub(super) struct Image {
    snapshot: Vec<u8>,
    records: Vec<Vec<u8>>,
}

fn snapshot_of(record: &[u8]) -> Option<Snapshot> {
    Paxos::<Vec<u8>, Inline<256>, 5, 8>::decode(record)
        .unwrap()
        .snapshot
}

impl Image {
    pub(super) fn of(world: &World, place: usize) -> Self {
        let (disk, mut records) = (&mut disk(&world.flashes[place]), Vec::new());
        Disk::<List>::open(disk, &mut |it| records.push(it.to_vec())).unwrap();
        let name = snapshot_of(&records[0]).unwrap();
        let mut snapshot = vec![0; name.size as usize];
        assert!(name.size == 0 || Disk::<List>::read(disk, &name, 0, &mut snapshot).unwrap());
        Image { snapshot, records }
    }

    /// Starts the node on a new flash with these contents.
    pub(super) fn restore(&self, world: &mut World, place: usize) {
        world.flashes[place] = Medium::new(36);
        let disk = &mut disk(&world.flashes[place]);
        Disk::<List>::open(disk, &mut |_| {}).unwrap();
        for record in &self.records {
            let name = snapshot_of(record);
            if let Some(of) = name.filter(|it| it.size > 0) {
                let (offset, bytes) = (0, &self.snapshot[..]);
                let stored = Disk::<List>::keep(disk, &Part { of, offset, bytes });
                assert_eq!(stored.unwrap(), Stored::Done(()));
            }
            let stored = Disk::<List>::append(disk, &[record], name.as_ref());
            assert_eq!(stored.unwrap(), Stored::Done(()));
        }
        world.start(place);
    }

    fn stored(place: usize) -> Self {
        Image {
            snapshot: stored(&format!("snapshot-{}", place + 1)).concat(),
            records: stored(&format!("record-{}", place + 1)),
        }
    }
}

fn fixtures() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../paxos-driver/tests/specimens")
}

/// The bytes of the fixture's lines that begin with this label.
fn stored(word: &str) -> Vec<Vec<u8>> {
    let text = fs::read_to_string(fixtures().join("node-1.txt")).unwrap();
    let lines = text
        .lines()
        .filter_map(|it| it.strip_prefix(word)?.strip_prefix(' '));
    let bytes = |hex: &str| {
        let byte = |at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap();
        (0..hex.len()).step_by(2).map(byte).collect()
    };
    lines.map(bytes).collect()
}

/// Starts one stored node, and gives it the stored frames of the other.
fn replay_to(place: usize) -> World {
    let (mut world, from) = (World::new(3, 3, 1), 1 - place);
    world.nodes.fill_with(|| None);
    Image::stored(place).restore(&mut world, place);
    world.serve(place);
    for bytes in stored(&format!("frame-{}", from + 1)) {
        let (at, to) = (world.now, name(place));
        world.deliver(&Frame {
            at,
            from,
            to,
            bytes,
        });
        world.serve(place);
    }
    world
}

/// What follows the header in the frames of this kind.
fn bodies<'a>(frames: impl Iterator<Item = &'a Vec<u8>>, kind: u8) -> Vec<&'a [u8]> {
    let frames = frames.filter(|it| it[0] == kind);
    let mut bodies = Vec::from_iter(frames.map(|it| &it[COMMIT.end..]));
    bodies.dedup();
    bodies
}

#[test]
fn the_stored_follower_catches_up_from_the_stored_frames() {
    let (world, theirs) = (replay_to(FOLLOWER), stored("frame-2"));
    assert_eq!(world.node(FOLLOWER).state().0, Vec::from_iter(1..=10));
    let own = || {
        world
            .sent
            .iter()
            .filter(|it| it.to == name(LEADER))
            .map(|it| &it.bytes)
    };
    assert_eq!(
        bodies(own(), CATCH_UP_REQUEST),
        bodies(theirs.iter(), CATCH_UP_REQUEST)
    );
    assert_eq!(
        bodies(own(), STATUS)[..2],
        bodies(theirs.iter(), STATUS)[..2]
    );
    assert!(own().any(|it| it[0] == VOTES && theirs.contains(it)));
}

#[test]
fn the_stored_leader_answers_the_stored_requests_as_it_did() {
    let (world, theirs) = (replay_to(LEADER), stored("frame-1"));
    for kind in [CHUNK, ENTRIES] {
        let own = bodies(world.sent.iter().map(|it| &it.bytes), kind);
        assert_eq!(own[0], bodies(theirs.iter(), kind)[0]);
    }
}

#[test]
fn the_stored_journals_make_a_group_that_goes_on() {
    let mut world = World::new(3, 3, 1);
    world.nodes[2] = None;
    (0..2).for_each(|it| Image::stored(it).restore(&mut world, it));
    // The last command is in the leader's journal only as a vote.
    let mut commands = Vec::from_iter(1..=10);
    world.converge_on(&commands);
    world.run(100);
    commands.extend(world.commit(FOLLOWER, 1));
    (0..2).for_each(|it| world.start(it));
    world.converge_on(&commands);
}

#[derive(Clone, Default, serde::Serialize, serde::Deserialize)]
struct Sum(u32);

impl InMemory for Sum {
    type Command = (u32, String);
    type Answer = u32;

    fn apply(&mut self, (amount, _): (u32, String), _: &Context) -> u32 {
        self.0 += amount;
        self.0
    }
}

const SETTINGS: Settings = Settings::new()
    .command_bytes_max(1024)
    .window_bytes(16 << 10)
    .snapshot_log_bytes_min(40 << 10);

#[test]
fn the_stored_directory_of_a_server_opens_with_its_keys() {
    let mut cluster = Cluster::unstarted(1, SETTINGS, 0, |_| Sum::default());
    let mut directory = cluster.directory(1);
    for file in fs::read_dir(fixtures().join("server-1")).unwrap() {
        let file = file.unwrap();
        let name = file.file_name().into_string().unwrap();
        directory
            .write(&name, 0, &fs::read(file.path()).unwrap())
            .unwrap();
        directory.sync(&name).unwrap();
    }
    directory.sync_names().unwrap();
    for sum in [1112, 1113] {
        cluster.restart(1);
        let (node, one) = (cluster.handle(1), (1, String::new()));
        assert_eq!(
            cluster.block_on(node.execute_once("in the snapshot", &one)),
            Ok(1000)
        );
        assert_eq!(
            cluster.block_on(node.execute_once("in the log", &one)),
            Ok(1111)
        );
        assert_eq!(cluster.block_on(node.execute(&one)), Ok(sum));
    }
}

#[test]
#[ignore = "writes the fixtures, which never change"]
fn paxos_fixtures_are_written() {
    let to = new_fixtures();
    let (mut world, places) = trio();
    assert_eq!(places[..2], [LEADER, FOLLOWER]);
    world.commit(LEADER, 3);
    world.run(100);
    world.cut = vec![FOLLOWER];
    let follower = Image::of(&world, FOLLOWER);
    world.commit(LEADER, 4);
    world.checkpoint(LEADER);
    world.commit(LEADER, 2);
    world.run(100);
    follower.restore(&mut world, FOLLOWER);
    world.heal();
    world.sent.clear();
    world.converge_on(&Vec::from_iter(1..=9));
    world.run(40);
    world.commit(LEADER, 1);
    world.converge_on(&Vec::from_iter(1..=10));

    let mut lines = Vec::new();
    for (id, image) in [(1, Image::of(&world, LEADER)), (2, follower)] {
        lines.extend((id == 1).then_some((format!("snapshot-{id}"), image.snapshot)));
        lines.extend(
            image
                .records
                .into_iter()
                .map(|it| (format!("record-{id}"), it)),
        );
    }
    world.sent.retain(|it| it.from != 2 && it.to != name(2));
    lines.extend(
        world
            .sent
            .into_iter()
            .map(|it| (format!("frame-{}", it.from + 1), it.bytes)),
    );
    let hex = |bytes: &[u8]| String::from_iter(bytes.iter().map(|it| format!("{it:02x}")));
    let lines = lines
        .iter()
        .map(|(word, bytes)| format!("{word} {}\n", hex(bytes)));
    fs::write(to.join("node-1.txt"), String::from_iter(lines)).unwrap();

    let mut cluster = Cluster::with_settings(1, SETTINGS, 0, |_| Sum::default());
    let node = cluster.handle(1);
    cluster
        .block_on(node.execute_once("in the snapshot", &(1000, String::new())))
        .unwrap();
    for _ in 0..11 {
        cluster
            .block_on(node.execute(&(1, "x".repeat(800))))
            .unwrap();
    }
    cluster.run_for(std::time::Duration::from_secs(1));
    cluster
        .block_on(node.execute_once("in the log", &(100, String::new())))
        .unwrap();
    fs::create_dir(to.join("server-1")).unwrap();
    for (name, bytes) in cluster
        .directory(1)
        .files()
        .into_iter()
        .filter(|it| it.0 != "reserve")
    {
        fs::write(to.join("server-1").join(name), bytes).unwrap();
    }
}
