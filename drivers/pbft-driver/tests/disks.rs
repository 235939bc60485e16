//! A member's journal and its saved and fetched snapshots, on the disks of `raft-driver`.

use std::cell::RefCell;
use std::ops::RangeInclusive;
use std::path::Path;

use embedded_storage::nor_flash::{ErrorType, NorFlash, NorFlashErrorKind, ReadNorFlash};
use harness::pbft_keys::Toy;
use pbft_core::{Config, Group, Instant, Message, Party, Request, Service};
use pbft_driver::{Node, Output, Saved};
use raft_driver::{Disk, Files, Flash};

mod stored;

/// All commands, concatenated. A snapshot of ten needs several frames.
#[derive(Default)]
struct Tape(Vec<u8>);

impl Service for Tape {
    fn execute(&mut self, _: u16, command: &[u8], _: &mut [u8]) -> usize {
        self.0.extend(command.repeat(100));
        0
    }

    fn save(&self, out: &mut impl FnMut(&[u8])) {
        out(&self.0);
    }

    fn load(read: &mut impl FnMut(&mut [u8]) -> Option<()>) -> Option<Self> {
        let mut byte = [0];
        Some(Tape(
            std::iter::from_fn(|| read(&mut byte).map(|()| byte[0])).collect(),
        ))
    }
}

type Member<D> = Node<Tape, D, Toy, Vec<u8>, 1, 4, 1, 1>;

/// Delivers frames among these members until none is left.
fn settle<D: Disk<Saved<Tape, 1, 1>>>(
    members: &mut [Member<D>],
    mut frames: Vec<(Party, Vec<u8>)>,
) {
    loop {
        let arrived = std::mem::take(&mut frames);
        let out = &mut |output: Output<'_>| {
            if let Output::Send(to, frame) = output {
                frames.push((to, frame.to_vec()));
            }
        };
        for (me, member) in (0..).zip(&mut *members) {
            for (_, frame) in arrived.iter().filter(|(to, _)| *to == Party::Member(me)) {
                member.handle_frame(Instant::ZERO, frame, out).unwrap();
            }
            member.serve(Instant::ZERO, out).unwrap();
        }
        if frames.is_empty() {
            return;
        }
    }
}

fn group() -> Group {
    Group::new(1, 4).unwrap()
}

fn start<D: Disk<Saved<Tape, 1, 1>>>(me: u8, disk: D) -> Member<D> {
    let (config, buffer) = (Config::new(group(), me), vec![0; Member::<D>::BUFFER_BYTES]);
    Member::start(config, Toy::member(me), disk, buffer, 0, Instant::ZERO).unwrap()
}

/// The client sends each of these numbers as a command, and the members execute it.
fn request<D: Disk<Saved<Tape, 1, 1>>>(members: &mut [Member<D>], numbers: RangeInclusive<u8>) {
    let (group, client, primary) = (group(), Toy::client(0), Party::Member(0));
    for number in numbers {
        let command = [number];
        let request = Message::Request(Request::new(group, &client, 0, number.into(), &command));
        let frame = client.frame(group, primary, &request);
        settle(members, vec![(primary, frame)]);
    }
}

fn saves_fetches_and_restarts<D: Disk<Saved<Tape, 1, 1>>>(disk: impl Fn(u8) -> D) {
    let start = |me| start(me, disk(me));
    let mut members: Vec<_> = (0..3).map(start).collect();
    request(&mut members, 1..=11);
    let expected: Vec<u8> = (1..=11).flat_map(|number| [number; 100]).collect();
    members.push(start(3));
    settle(&mut members, Vec::new());
    assert_eq!(members[3].state().service().0, expected);

    members.clear();
    members.extend((0..4).map(start));
    assert!(
        members
            .iter()
            .all(|it| it.state().service().0 == expected[..1_000])
    );
    settle(&mut members, Vec::new());
    assert!(
        members[..3]
            .iter()
            .all(|it| it.state().service().0 == expected)
    );
}

#[test]
fn on_files() {
    let directory = tempfile::tempdir().unwrap();
    saves_fetches_and_restarts(|me| Files::open(directory.path().join(me.to_string())).unwrap());
}

fn damage_snapshots(directory: &Path) {
    for file in std::fs::read_dir(directory).unwrap() {
        let file = file.unwrap();
        if file.file_name().to_string_lossy().starts_with("snapshot") {
            let mut bytes = std::fs::read(file.path()).unwrap();
            bytes[100] ^= 1;
            std::fs::write(file.path(), bytes).unwrap();
        }
    }
}

#[test]
fn a_damaged_snapshot_file_is_fetched_again() {
    let root = tempfile::tempdir().unwrap();
    let start = |me: u8| start(me, Files::open(root.path().join(me.to_string())).unwrap());
    let mut members: Vec<_> = (0..4).map(start).collect();
    request(&mut members, 1..=10);
    let member = members.pop().unwrap();
    let expected = member.state().service().0.clone();
    member.close().unwrap();
    damage_snapshots(&root.path().join("3"));
    members.push(start(3));
    assert!(members[3].state().service().0.is_empty());
    settle(&mut members, Vec::new());
    assert_eq!(members[3].state().service().0, expected);
}

#[test]
fn a_member_keeps_running_when_a_peer_fetches_its_damaged_snapshot() {
    let root = tempfile::tempdir().unwrap();
    let start = |me: u8| start(me, Files::open(root.path().join(me.to_string())).unwrap());
    let mut members: Vec<_> = (0..3).map(start).collect();
    request(&mut members, 1..=10);
    (0..3).for_each(|me| damage_snapshots(&root.path().join(me.to_string())));
    members.push(start(3));
    settle(&mut members, Vec::new());
    assert!(members[3].state().service().0.is_empty());
    for member in &mut members {
        member.serve(Instant::ZERO, &mut |_| {}).unwrap();
    }
}

#[test]
fn on_flash() {
    let chips = [(); 4].map(|()| RefCell::new(vec![0xff; 6 * Chip::ERASE_SIZE]));
    saves_fetches_and_restarts(|me| {
        Flash::<_, _, 1_024>::new(Chip(&chips[usize::from(me)]), [0; 2_048])
    });
}

struct Chip<'a>(&'a RefCell<Vec<u8>>);

impl ErrorType for Chip<'_> {
    type Error = NorFlashErrorKind;
}

impl ReadNorFlash for Chip<'_> {
    const READ_SIZE: usize = 1;

    fn read(&mut self, from: u32, bytes: &mut [u8]) -> Result<(), Self::Error> {
        bytes.copy_from_slice(&self.0.borrow()[from as usize..][..bytes.len()]);
        Ok(())
    }

    fn capacity(&self) -> usize {
        self.0.borrow().len()
    }
}

impl NorFlash for Chip<'_> {
    const WRITE_SIZE: usize = 4;
    const ERASE_SIZE: usize = 4_096;

    fn erase(&mut self, from: u32, to: u32) -> Result<(), Self::Error> {
        self.0.borrow_mut()[from as usize..to as usize].fill(0xff);
        Ok(())
    }

    fn write(&mut self, to: u32, bytes: &[u8]) -> Result<(), Self::Error> {
        let cells = &mut self.0.borrow_mut()[to as usize..];
        cells
            .iter_mut()
            .zip(bytes)
            .for_each(|(cell, byte)| *cell &= byte);
        Ok(())
    }
}
