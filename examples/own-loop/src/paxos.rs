//! One of three boards that replicate a sum. Call [`start`], and then [`turn`] for ever.
//!
//! After each turn, log what `poll_notice` reports. After an error, start the board again, and
//! after [`Failure::Amnesia`] erase its flash first.
//!
//! Every board gets the same name and seeds, at every start. Once all three vote, an erased board
//! joins again by itself. If one is erased before that, no command was acknowledged yet, so erase
//! all three.
//!
//! A state that outgrows the room for a snapshot gives [`Output::Overgrown`], and commands soon
//! fail. A sum cannot grow, so this loop ignores that output.

use paxos_driver::embedded_storage::nor_flash::{ErrorType, NorFlash};
use paxos_driver::{Config, Entry, Failure, Flash, Instant, Node, NodeId, Origin, Output};
use paxos_driver::{Outcome, Sink, Source, State, flashlog};

#[derive(Default)]
pub struct Sum(pub u64);
pub type Amount = [u8; 1];

impl State for Sum {
    type Answer = u64;

    fn apply(&mut self, command: &Entry<'_>) -> u64 {
        self.0 += command.payload.first().copied().map_or(0, u64::from);
        self.0
    }

    fn save(&self, out: &mut Sink<'_>) {
        out.put(&self.0.to_le_bytes());
    }

    fn load(from: &mut Source<'_>) -> Option<Self> {
        from.array().map(|bytes| Sum(u64::from_le_bytes(bytes)))
    }
}

/// A node with 4 KiB for a record, 8 bytes for a snapshot, and 1 KiB for its log.
pub type Board<F> = Node<Sum, Flash<F, [u8; 4096], 8>, Amount, [u8; 1024]>;
pub type Result<T, F> = core::result::Result<T, Failure<flashlog::Error<<F as ErrorType>::Error>>>;

/// Restarts from the flash, or forms the group. It needs at least 16 KiB and two sectors.
/// `seed` is new entropy each time.
pub fn start<F: NorFlash>(me: NodeId, flash: F, seed: u64, now: Instant) -> Result<Board<F>, F> {
    let name = "installation 1"; // give each group of boards its own
    let seeds = &[1, 2, 3].map(NodeId::new);
    let origin = Origin::Seeds { name, seeds };
    let disk = Flash::new(flash, [0; 4096]);
    let memory = ([0; 1024], Default::default()); // for the log, and for waiting clients
    Node::start(Config::builder(me), origin, disk, memory, seed, now)
}

pub enum Input<'a> {
    Message(NodeId, &'a [u8]), // your link must vouch for the sender and the bytes
    Command(Amount),
    Timeout, // at `board.poll_timeout()`, and at least once a second
}

pub fn turn<F: NorFlash>(
    board: &mut Board<F>,
    now: Instant,
    input: Input<'_>,
    mut send: impl FnMut(NodeId, &[u8]),
    mut answer: impl FnMut(Amount, Outcome<u64>),
) -> Result<(), F> {
    let is_outvoted = board.is_outvoted(); // its state differs from that of a majority
    let out = &mut |output: Output<'_, Sum, Amount>| match output {
        Output::Send { to, bytes } => send(to, bytes),
        Output::Answer { client, .. } if is_outvoted => answer(client, Outcome::Unknown),
        Output::Answer { client, outcome } => answer(client, outcome),
        Output::Read { .. } | Output::Overgrown | Output::Event(_) => {}
    };
    match input {
        Input::Message(from, bytes) => board.handle(now, from, bytes, out)?,
        Input::Command(amount) => board.execute(now, amount, out),
        Input::Timeout => {}
    }
    board.serve(now, out) // sends, stores, applies, takes snapshots and admits members
}
