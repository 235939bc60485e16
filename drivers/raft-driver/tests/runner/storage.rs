//! Stored formats, and sizes that cannot work.

use std::path::PathBuf;

use harness::flash_chips::{Chip, Kind};
use raft_driver::flashlog::Journal;
use raft_driver::node_io::Folder;
use raft_driver::runner::{self, AsyncFlash, BlockingFlash, CallError, Error, Event, Handle};
use raft_driver::runner::{InDirectory, Resources, StateMachine, Storage};
use serde::{Deserialize, Serialize};

use super::sim::{RANGE, Sim};
use super::states::{Command, HISTORY, Ledger, Old, command};

fn fixture(name: &str) -> PathBuf {
    crate::stored::fixtures().join("runner").join(name)
}

/// Builds a board on this storage. The future runs it, and returns the text of its error.
fn start<const WINDOW: usize, const SNAPSHOT: usize>(
    sim: &mut Sim,
    board: usize,
    storage: impl Storage + 'static,
) -> (Handle<'static, Old>, impl Future<Output = String> + 'static) {
    sim.cut_power(board);
    let resources = Box::leak(Box::new(Resources::<Old, WINDOW, SNAPSHOT, 256, 3>::new()));
    let (settings, hardware) = (sim.settings(board), sim.hardware(board));
    let (node, mut runner) = runner::new(settings, storage, hardware.clone(), hardware, resources);
    (node, async move { runner.run().await.to_string() })
}

fn spawn<const SNAPSHOT: usize>(
    sim: &mut Sim,
    board: usize,
    storage: impl Storage + 'static,
) -> Handle<'static, Old> {
    let (node, run) = start::<1024, SNAPSHOT>(sim, board, storage);
    sim.spawn(board, async move { panic!("{}", run.await) });
    node
}

#[test]
#[ignore = "writes the fixtures, which never change once they are released"]
fn runner_fixtures_are_written() {
    let (mut sim, directory) = (Sim::new(1), tempfile::tempdir().unwrap());
    let (node, _) = (sim.start::<Old>(0), sim.start::<Old>(2));
    spawn::<300>(
        &mut sim,
        1,
        InDirectory(Folder::open(directory.path()).unwrap()),
    );
    sim.commit(node, 12);
    sim.run(500);
    std::fs::write(fixture("flash"), &sim.chips[0].cells().bytes).unwrap();
    std::fs::copy(
        directory.path().join("runner-journal"),
        fixture("runner-journal"),
    )
    .unwrap();
}

/// The fixture was written through the async driver, and is read through the blocking one.
#[test]
fn stored_flash_and_directory_open_and_form_a_quorum() {
    let (mut sim, directory) = (Sim::new(2), tempfile::tempdir().unwrap());
    HISTORY.set((0..12).map(|_| sim.tally.id()).collect());
    sim.tally.count.set(12);
    std::fs::copy(
        fixture("runner-journal"),
        directory.path().join("runner-journal"),
    )
    .unwrap();
    sim.chips[0] = Chip::with_image(Kind::Ecc, &std::fs::read(fixture("flash")).unwrap());
    for _ in 0..2 {
        sim.cut_power(1);
        let flash = BlockingFlash(sim.chips[0].clone(), RANGE);
        let board = spawn::<300>(&mut sim, 0, flash);
        let host = spawn::<300>(
            &mut sim,
            1,
            InDirectory(Folder::open(directory.path()).unwrap()),
        );
        sim.commit(board, 3);
        sim.commit(host, 3);
    }
}

#[test]
fn flash_too_small_for_the_window_is_refused_at_the_first_start() {
    let mut sim = Sim::new(1);
    let flash = AsyncFlash(sim.hardware(0), RANGE);
    let (_, run) = start::<2048, 300>(&mut sim, 0, flash);
    let refusal = Error::<u8, ()>::RangeTooSmall { bytes_min: 6144 };
    assert_eq!(sim.finish(run), refusal.to_string());
}

#[test]
fn range_that_is_too_small_is_not_formatted() {
    let mut sim = Sim::new(1);
    let flash = BlockingFlash(sim.chips[0].clone(), 0..2048);
    let (_, run) = start::<1024, 300>(&mut sim, 0, flash);
    assert!(sim.finish(run).contains("needs 4096 bytes"));
    let nodes = sim.start_all::<Old>();
    sim.commit(nodes[0], 1);
}

#[test]
fn link_that_carries_less_than_a_frame_names_the_cure() {
    let mut sim = Sim::new(1);
    let resources = Box::leak(Box::new(Resources::<Old, 1024, 300, 257, 3>::new()));
    let (settings, hardware) = (sim.settings(0), sim.hardware(0));
    let flash = AsyncFlash(hardware.clone(), RANGE);
    let (_, mut runner) = runner::new(settings, flash, hardware.clone(), hardware, resources);
    let error = sim.finish(async move { runner.run().await });
    assert_eq!(error, Error::LinkTooShort { bytes_max: 256 });
    assert!(error.to_string().contains("`Fragmented`"));
}

#[test]
fn commands_are_refused_once_the_state_has_outgrown_its_buffer() {
    let mut sim = Sim::new(1);
    let refusal = |sim: &mut Sim, node: Handle<'static, Old>| {
        let tally = sim.tally.clone();
        sim.finish(async move {
            loop {
                match node.execute(&command(tally.id(), 60)).await {
                    Ok(_) | Err(CallError::Unknown) => {}
                    Err(error) => break error,
                }
            }
        })
    };
    // Each election takes more of the log, until there is no room for another.
    for _ in 0..30 {
        let nodes = [0, 1, 2].map(|board| {
            let flash = AsyncFlash(sim.hardware(board), RANGE);
            spawn::<50>(&mut sim, board, flash)
        });
        for node in nodes {
            assert_eq!(refusal(&mut sim, node), CallError::StateTooLarge);
        }
    }
    let nodes = sim.start_all::<Old>();
    sim.commit(nodes[0], 3);
}

/// These are the start number and an empty record of `replication-driver`.
#[test]
fn journal_of_settings_is_refused_as_foreign() {
    let mut sim = Sim::new(1);
    let journal = Journal::open_range(sim.chips[0].clone(), RANGE, &mut [0; 16], |_| {});
    let records: [&[&[u8]]; 2] = [&[b"N\x01\x07\0\0\0"], &[b"S\x01\x05\0\0\0"]];
    journal.unwrap().begin_anew(&records).unwrap();
    sim.start::<Old>(0);
    sim.run(1000);
    assert_eq!(sim.stops[0].take(), Some(Error::ForeignJournal));
}

#[test]
fn update_with_too_small_a_snapshot_buffer_is_refused_and_loses_nothing() {
    let (mut sim, nodes) = Sim::trio(1);
    sim.commit(nodes[0], 12);
    let flash = AsyncFlash(sim.hardware(0), RANGE);
    let (_, run) = start::<1024, 50>(&mut sim, 0, flash);
    assert!(sim.finish(run).contains("raise SNAPSHOT"));
    sim.cut_power(2);
    let node = sim.start::<Old>(0);
    sim.commit(node, 1);
}

#[test]
fn state_that_outgrows_its_buffer_is_reported_and_an_update_cures_it() {
    let mut sim = Sim::new(1);
    let nodes = [0, 1, 2].map(|board| {
        let flash = AsyncFlash(sim.hardware(board), RANGE);
        spawn::<50>(&mut sim, board, flash)
    });
    sim.keep_busy(0, nodes[0]);
    sim.wait_for_event(nodes[0], Event::SnapshotTooLarge);
    let nodes = sim.start_all::<Old>();
    sim.commit(nodes[0], 20);
}

#[test]
fn journal_of_a_plain_node_is_refused_and_kept() {
    let mut sim = Sim::new(1);
    let (chip, mut buffer) = (sim.chips[0].clone(), [0; 16]);
    let mut journal = Journal::open_range(chip.clone(), RANGE, &mut buffer, |_| {}).unwrap();
    journal.begin_anew(&[&[b"s\0\0\0\0"]]).unwrap();
    sim.start::<Old>(0);
    sim.run(1000);
    assert_eq!(sim.stops[0].take(), Some(Error::ForeignJournal));
    let mut records = Vec::new();
    Journal::open_range(chip, RANGE, &mut buffer, |it| records.push(it.to_vec())).unwrap();
    assert_eq!(records, [b"s\0\0\0\0"]);
}

/// Postcard writes it, and cannot read it.
#[derive(Default, Serialize, Deserialize)]
struct Unreadable {
    #[serde(skip_serializing_if = "Option::is_none")]
    missing: Option<u8>,
}

impl StateMachine for Unreadable {
    type Command = Command;
    type Answer = ();
    fn apply(&mut self, _: Command) {}
}

/// Its snapshot is one zero, which is also what a failed read leaves in the buffer.
#[test]
fn snapshot_that_cannot_be_read_back_never_replaces_the_log() {
    let mut sim = Sim::new(1);
    let node = sim.start_alone::<Unreadable>();
    let acknowledged = sim.finish(async move {
        let mut count = 0;
        while node.execute(&command(count, 60)).await.is_ok() {
            count += 1;
        }
        count
    });
    assert_eq!(sim.stops[0].take(), Some(Error::UnreadableState));
    let node = sim.start_alone::<Old>();
    let count = sim.finish(async move { node.read(Ledger::count).await });
    assert!(acknowledged > 0 && count.unwrap() >= acknowledged);
}
