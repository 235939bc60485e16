//! One of three boards that replicate a sum. Start it, and call [`Board::turn`] for ever.

use raft_driver::embedded_storage::nor_flash::NorFlash;
use raft_driver::{Config, Entry, Failure, Flash, Instant, Node, NodeId, Origin, Output};
use raft_driver::{Outcome, Sink, Source, State, flashlog};

/// Every board gets the same list, at every start. Once all three vote, an erased board joins again
/// by itself. If one is erased before that, no command was acknowledged yet, so erase all three.
pub const MEMBERS: [NodeId; 3] = [NodeId::new(1), NodeId::new(2), NodeId::new(3)];
/// An empty board joins only boards with the same name. Give each installation its own.
const NAME: &str = "installation 1";

/// The replicated state. The node saves it as a snapshot when its log fills up.
#[derive(Default, Debug)]
pub struct Sum(pub u64);

impl State for Sum {
    type Answer = u64;

    fn apply(&mut self, command: &Entry<'_>) -> u64 {
        let amount = command.payload.first().copied().unwrap_or(0);
        self.0 = self.0.saturating_add(amount.into());
        self.0
    }

    fn save(&self, out: &mut Sink<'_>) {
        out.put(&self.0.to_le_bytes());
    }

    fn load(from: &mut Source<'_>) -> Option<Self> {
        from.array().map(|bytes| Sum(u64::from_le_bytes(bytes)))
    }
}

/// The most that `save` writes. A larger state gives `Output::Overgrown`, and commands soon fail.
const SNAPSHOT_BYTES: usize = 8;

/// An amount to add.
pub type Command = [u8; 1];
/// After an error, start the board again. After [`Failure::Amnesia`], erase its flash first.
pub type Result<T, E> = core::result::Result<T, Failure<flashlog::Error<E>>>;

/// What has ended the board's sleep.
#[derive(Clone, Copy, Debug)]
pub enum Input<'a> {
    /// A message from another board. The link must vouch for its sender and its integrity.
    Message(NodeId, &'a [u8]),
    /// A client's command. Any board takes it.
    Command(Command),
    /// The time that the last turn has returned.
    Timeout,
}

/// A node with 1 KiB of log, and 4 KiB for a record.
#[derive(Debug)]
pub struct Board<F>(pub Node<Sum, Flash<F, [u8; 4096], SNAPSHOT_BYTES>, Command, [u8; 1024]>);

impl<F: NorFlash> Board<F> {
    /// Restarts from the flash. If that is empty, the board forms the group or joins it. `flash`
    /// is a partition of 16 KiB or more, and `seed` is new entropy at every start.
    ///
    /// # Errors
    ///
    /// The flash has failed, is too small, or holds other data.
    pub fn start(me: NodeId, flash: F, seed: u64, now: Instant) -> Result<Self, F::Error> {
        let (name, seeds) = (NAME, &MEMBERS);
        let (settings, origin) = (Config::builder(me), Origin::Seeds { name, seeds });
        let disk = Flash::new(flash, [0; 4096]);
        let memory = ([0; 1024], Default::default());
        Node::start(settings, origin, disk, memory, seed, now).map(Board)
    }

    /// Handles an input, and returns when to wake. Sleep until then, but for a second at most.
    /// `out` gets the messages to send, and the outcome of each command. Then log `poll_notice`.
    ///
    /// # Errors
    ///
    /// The node has stopped.
    pub fn turn(
        &mut self,
        now: Instant,
        input: Input<'_>,
        out: &mut dyn FnMut(Output<'_, Sum, Command>),
    ) -> Result<Option<Instant>, F::Error> {
        // A board whose state differs from that of a majority withholds its answers.
        let (is_outvoted, outcome) = (self.0.is_outvoted(), Outcome::Unknown);
        let out = &mut |output: Output<'_, Sum, Command>| match output {
            Output::Answer { client, .. } if is_outvoted => out(Output::Answer { client, outcome }),
            output => out(output),
        };
        match input {
            Input::Message(from, bytes) => self.0.handle(now, from, bytes, out)?,
            Input::Command(command) => self.0.execute(now, command, out),
            Input::Timeout => {}
        }
        self.0.serve(now, out)?; // sends, stores, applies, compacts and admits members
        Ok(self.0.poll_timeout())
    }
}
