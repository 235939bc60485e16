//! A write waits for one sync, also if the flash blocks the executor.
//!
//! Each board counts its syncs like a Lamport clock, and each message carries its sender's count.

use std::cell::Cell;
use std::rc::Rc;

use raft_driver::NodeId;
use raft_driver::flashlog::embedded_storage::nor_flash::{
    ErrorType, NorFlash, NorFlashErrorKind, ReadNorFlash,
};
use raft_driver::links::{self, Link};
use raft_driver::runner::{self, BlockingFlash, Handle};

use super::hardware::Hardware;
use super::sim::{Memory, RANGE, Sim, Small};
use super::states::Old;

#[derive(Default)]
struct Syncs {
    in_a_row: Cell<u8>,
    /// One record takes several calls of the flash driver, which count as one sync.
    has_written: Cell<bool>,
}

impl Syncs {
    fn count(&self) -> u8 {
        self.in_a_row
            .update(|count| count + u8::from(self.has_written.take()));
        self.in_a_row.get()
    }
}

struct CountingFlash(Memory, Rc<Syncs>);

impl ErrorType for CountingFlash {
    type Error = NorFlashErrorKind;
}

impl ReadNorFlash for CountingFlash {
    const READ_SIZE: usize = Memory::READ_SIZE;

    fn read(&mut self, offset: u32, bytes: &mut [u8]) -> Result<(), Self::Error> {
        self.0.read(offset, bytes)
    }

    fn capacity(&self) -> usize {
        self.0.capacity()
    }
}

impl NorFlash for CountingFlash {
    const WRITE_SIZE: usize = Memory::WRITE_SIZE;
    const ERASE_SIZE: usize = Memory::ERASE_SIZE;

    fn erase(&mut self, from: u32, to: u32) -> Result<(), Self::Error> {
        self.0.erase(from, to)
    }

    fn write(&mut self, offset: u32, bytes: &[u8]) -> Result<(), Self::Error> {
        self.1.has_written.set(true);
        self.0.write(offset, bytes)
    }
}

struct CountingLink {
    hardware: Hardware,
    syncs: Rc<Syncs>,
}

impl Link for CountingLink {
    type DriverError = ();

    fn message_bytes_max(&self) -> usize {
        self.hardware.message_bytes_max()
    }

    async fn send(&mut self, to: NodeId, message: &[u8]) -> Result<(), links::Error<()>> {
        let message = [message, &[self.syncs.count()]].concat();
        self.hardware.send(to, &message).await
    }

    async fn receive(&mut self, buffer: &mut [u8]) -> Result<(NodeId, usize), links::Error<()>> {
        let mut message = [0; 257];
        let (from, len) = self.hardware.receive(&mut message).await?;
        let (count, message) = message[..len].split_last().unwrap();
        self.syncs.in_a_row.set(self.syncs.count().max(*count));
        buffer[..message.len()].copy_from_slice(message);
        Ok((from, message.len()))
    }
}

fn start(sim: &mut Sim, board: usize, syncs: Rc<Syncs>) -> Handle<'static, Old> {
    let timer = sim.hardware(board);
    let flash = CountingFlash(sim.chips[board].clone(), syncs.clone());
    let link = CountingLink {
        hardware: timer.clone(),
        syncs,
    };
    let (flash, resources) = (BlockingFlash(flash, RANGE), Box::new(Small::new()));
    let settings = sim.settings(board);
    let (node, mut runner) = runner::new(settings, flash, link, timer, Box::leak(resources));
    sim.spawn(board, async move { panic!("{}", runner.run().await) });
    node
}

/// Each follower in turn is the only one that answers, so it does not matter which of them the
/// leader serves first.
#[test]
fn write_waits_for_one_sync_of_a_blocking_flash() {
    let mut sim = Sim::new(1);
    let syncs: [Rc<Syncs>; 3] = Default::default();
    let nodes = [0, 1, 2].map(|board| start(&mut sim, board, syncs[board].clone()));
    let leader = sim.leader(&nodes);
    for mute in [1, 2, 2, 1].map(|offset| (leader + offset) % 3) {
        sim.run(1_030);
        sim.ether.ports[mute].borrow_mut().is_mute = true;
        let (before, tally) = (syncs[leader].count(), sim.tally.clone());
        assert!(sim.finish(async move { tally.execute(nodes[leader], 8).await }));
        assert_eq!(syncs[leader].count() - before, 1, "board {mute} is mute");
        sim.ether.ports[mute].borrow_mut().is_mute = false;
    }
}
