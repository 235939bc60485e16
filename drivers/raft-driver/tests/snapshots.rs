//! Snapshots that are damaged, arrive too early, or have no room.

use std::assert_matches;

use raft_driver::{
    Config, Disk, Duration, Entry, EntryId, Failure, Flash, Instant, Node, Notice, Origin, Outcome,
    Output, Part, Place, Sink, Snapshot, Source, State, Stored, Why,
};

use crate::world::{Frame, LATE_CHUNK, LOADS, List, Medium, REFUSES_SNAPSHOTS, World, name};

pub(crate) fn is_chunk(frame: &Frame) -> bool {
    by_protocol!(
        raft_core::wire::decode(&frame.bytes)
            .is_ok_and(|it| matches!(it.body, raft_core::message::Body::Chunk(_))),
        frame.bytes[0] == 0xf4
    )
}

/// A follower has missed these commands, and the leader has just sent it the first snapshot chunk.
fn lagging(commands: usize) -> (World, usize, Frame) {
    let (mut world, leader, follower) = World::settled();
    world.cut = vec![follower];
    for _ in 0..commands {
        world.execute(leader);
        world.run(5);
    }
    world.run(20);
    world.with(leader, |node, _, _| assert!(node.checkpoint().unwrap()));
    world.cut.clear();
    // With Paxos, the other follower could serve it from its log.
    world.is_lost = Box::new(move |frame| frame.from != leader && frame.to == name(follower));
    world.run_until(|world| world.sent.iter().any(is_chunk));
    let chunk = world.sent.iter().find(|frame| is_chunk(frame)).cloned();
    (world, follower, chunk.expect("it was sent"))
}

fn assert_catches_up(world: &mut World, follower: usize, commands: u32) {
    let expected = List((1..=commands).collect());
    world.run(1000);
    assert_eq!(*world.node(follower).state(), expected);
    world.start(follower);
    assert_eq!(*world.node(follower).state(), expected, "after a restart");
}

#[test]
fn snapshot_of_several_chunks_is_sent_once() {
    let (mut world, follower, _) = lagging(100);
    assert_catches_up(&mut world, follower, 100);
    assert_eq!(world.sent.iter().filter(|frame| is_chunk(frame)).count(), 3);
}

#[test]
fn snapshot_that_was_damaged_on_its_way_is_fetched_again() {
    let (mut world, follower, mut chunk) = lagging(100);
    *chunk.bytes.last_mut().expect("it has data") ^= 1;
    world.deliver(&chunk);
    assert_catches_up(&mut world, follower, 100);
}

#[test]
fn damaged_snapshot_is_reported() {
    let (mut world, follower, mut chunk) = lagging(10);
    *chunk.bytes.last_mut().expect("it has data") ^= 1;
    world.deliver(&chunk);
    assert_eq!(notice(&mut world, follower), Some(Notice::SnapshotDamaged));
}

/// A disk has room for one snapshot that no record names.
#[test]
fn newer_snapshot_waits_until_a_record_names_the_one_that_was_received() {
    let (mut world, follower, chunk) = lagging(10);
    let mut newer = chunk.clone();
    newer.bytes = by_protocol!(
        {
            use raft_core::message::{Body, ChunkData};
            use raft_core::wire;
            let mut message = wire::decode(&chunk.bytes).expect("a frame");
            let Body::Chunk(newer) = &mut message.body else {
                panic!("it is a chunk");
            };
            newer.snapshot.last.index = newer.snapshot.last.index.next();
            newer.data = ChunkData::Received(&[9; 4]);
            wire::encode(&message, &mut [0; 256])
                .expect("room")
                .to_vec()
        },
        {
            // The snapshot's index follows the header, and its 40 bytes end the frame.
            let mut bytes = [&chunk.bytes[..chunk.bytes.len() - 40], &[9; 4]].concat();
            bytes[23] += 1;
            bytes
        }
    );
    world.deliver(&chunk);
    world.deliver(&newer);
    assert_catches_up(&mut world, follower, 10);
}

type Single<D, S = List> = Node<S, D, [u8; 4], Vec<u8>, [Place<[u8; 4]>; 8]>;

fn start<S: State, D: Disk<S>>(disk: D) -> Result<Single<D, S>, Failure<D::Error>> {
    let (settings, memory) = (
        Config::builder(name(0)),
        (vec![0; 4096], Default::default()),
    );
    Node::start(settings, Origin::Found, disk, memory, 7, Instant::ZERO)
}

/// Offers a command every 10 ms. Returns the last outcome, and how often the state had no room.
fn offer<D: Disk<List>>(node: &mut Single<D>, commands: u32) -> (Outcome<usize>, u32) {
    let (mut last, mut overgrown) = (Outcome::Unknown, 0);
    let mut out = |output: Output<'_, List, _>| match output {
        Output::Answer { outcome, .. } => last = outcome,
        Output::Overgrown => overgrown += 1,
        _ => {}
    };
    for id in 0..commands {
        let now = Instant::ZERO.saturating_add(Duration::from_millis(10 * u64::from(id)));
        node.execute(now, id.to_le_bytes(), &mut out);
        node.serve(now, &mut out).expect("a good flash");
    }
    (last, overgrown)
}

fn flash<const BYTES: usize>(medium: &Medium) -> Flash<Medium, Vec<u8>, BYTES> {
    Flash::new(medium.clone(), vec![0; 8192])
}

#[test]
fn state_that_has_no_room_is_reported_once_and_the_log_fills_up() {
    let mut node = start(flash::<16>(&Medium::new(36))).expect("a good flash");
    assert_eq!(offer(&mut node, 600), (Outcome::Not(Why::Busy), 1));
    let mut node = start(flash::<4096>(&Medium::new(36))).expect("a good flash");
    assert_matches!(offer(&mut node, 600), (Outcome::Done(_), 0));
}

/// Reads snapshots with a flipped bit.
struct Damaged<D>(D);

impl<D: Disk<List>> Disk<List> for Damaged<D> {
    type Error = D::Error;

    fn open(&mut self, each: &mut dyn FnMut(&[u8])) -> Result<(), D::Error> {
        self.0.open(each)
    }

    fn append(&mut self, record: &[&[u8]], rewrite: Option<&Snapshot>) -> Result<Stored, D::Error> {
        self.0.append(record, rewrite)
    }

    fn save(&mut self, state: &List, last: EntryId) -> Result<Stored<Snapshot>, D::Error> {
        self.0.save(state, last)
    }

    fn keep(&mut self, part: &Part<'_>) -> Result<Stored, D::Error> {
        self.0.keep(part)
    }

    fn read(&mut self, of: &Snapshot, offset: u64, into: &mut [u8]) -> Result<bool, D::Error> {
        let is_there = self.0.read(of, offset, into)?;
        into[0] ^= u8::from(offset == 0);
        Ok(is_there)
    }
}

#[test]
fn node_does_not_start_from_a_damaged_snapshot() {
    let medium = Medium::new(36);
    let mut node = start(flash::<4096>(&medium)).expect("a good flash");
    offer(&mut node, 400);
    let started = start(Damaged(flash::<4096>(&medium)));
    assert_matches!(started.err(), Some(Failure::Snapshot));
    let node: Single<_> = start(flash::<4096>(&medium)).expect("a good flash");
    assert!(!node.state().0.is_empty());
}

/// Loads only the first number of a list, as an older version of a state might.
#[derive(Default)]
struct First(Option<[u8; 4]>);

impl State for First {
    type Answer = ();

    fn apply(&mut self, _: &Entry<'_>) {}

    fn save(&self, out: &mut Sink<'_>) {
        self.0.iter().for_each(|first| out.put(first));
    }

    fn load(from: &mut Source<'_>) -> Option<Self> {
        Some(First(from.array()))
    }
}

#[test]
fn stored_snapshot_opens_although_its_end_stays_unread() {
    let medium = Medium::new(36);
    let mut node = start(flash::<4096>(&medium)).expect("a good flash");
    offer(&mut node, 400);
    let older: Single<_, First> = start(flash::<4096>(&medium)).expect("the checksum is right");
    assert_eq!(older.state().0, Some(node.state().0[0].to_le_bytes()));
}

#[test]
fn received_snapshot_is_loaded_once() {
    let (mut world, follower, _) = lagging(100);
    LOADS.set(0);
    world.run(1000);
    assert_eq!(
        (world.node(follower).state().0.len(), LOADS.get()),
        (100, 1)
    );
}

fn notice(world: &mut World, place: usize) -> Option<Notice> {
    world.nodes[place].as_mut().and_then(Node::poll_notice)
}

#[test]
fn refused_snapshot_is_reported_and_fetched_again_with_backoff() {
    let (mut world, follower, _) = lagging(100);
    REFUSES_SNAPSHOTS.set(true);
    LOADS.set(0);
    world.run(5000);
    assert_eq!(
        notice(&mut world, follower),
        Some(Notice::SnapshotUnreadable)
    );
    assert_eq!(notice(&mut world, follower), None);
    // The pauses are 50 ms, 100 ms and so on.
    assert_eq!(LOADS.get(), 7);
    REFUSES_SNAPSHOTS.set(false);
    world.run(2000);
    assert_catches_up(&mut world, follower, 100);
}

#[test]
fn snapshot_without_room_at_a_follower_is_reported() {
    let (mut world, follower, chunk) = lagging(100);
    let (settings, disk) = (
        Config::builder(name(follower)),
        flash::<16>(&world.flashes[follower]),
    );
    let memory = (vec![0; 4096], Default::default());
    world.nodes[follower] = None;
    let mut node: Single<_> =
        Node::start(settings, Origin::Before, disk, memory, 8, world.now).unwrap();
    // A Paxos node takes chunks only from a member whose status it has.
    let is_status = |it: &&Frame| (it.from, it.to, it.bytes[0]) == (chunk.from, chunk.to, 0xf1);
    for frame in world
        .sent
        .iter()
        .rfind(is_status)
        .into_iter()
        .chain([&chunk])
    {
        node.handle(world.now, name(frame.from), &frame.bytes, &mut |_| {})
            .unwrap();
    }
    assert_eq!(
        node.poll_notice(),
        Some(Notice::SnapshotTooLarge { bytes: 400 })
    );
}

#[test]
fn chunk_waits_for_a_slow_disk_and_is_fetched_again_if_that_had_no_room() {
    let (mut world, follower, _) = lagging(100);
    LATE_CHUNK.set(Some(Stored::Later));
    world.run(100);
    assert_eq!(notice(&mut world, follower), None);
    assert!(world.node(follower).state().0.is_empty());

    LATE_CHUNK.set(Some(Stored::Full));
    world.run(1);
    assert_eq!(
        notice(&mut world, follower),
        Some(Notice::SnapshotTooLarge { bytes: 400 })
    );
    LATE_CHUNK.set(Some(Stored::Done(())));
    assert_catches_up(&mut world, follower, 100);
    LATE_CHUNK.set(None);
}

/// Both snapshots use the same buffer of the disk.
#[test]
fn transfer_starts_over_after_the_follower_has_saved_its_own_snapshot() {
    let (mut world, follower, chunk) = lagging(100);
    let last_sent = |world: &World| world.sent.iter().rfind(|frame| is_chunk(frame)).cloned();
    world.run_until(|world| last_sent(world).unwrap().bytes != chunk.bytes);
    world.with(follower, |node, _, _| assert!(node.checkpoint().unwrap()));
    world.serve(follower);
    world.run(1000);
    assert_eq!(
        notice(&mut world, follower),
        None,
        "no mixture was assembled"
    );
    assert_catches_up(&mut world, follower, 100);
}
