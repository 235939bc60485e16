//! An example application: a small Raft cluster that replicates meter readings.
//!
//! Beside the frames of the machine such devices have two things to say to each other: *let me in*, to whoever leads, and *this is my
//! reading*. A [`Letter`](Member::handle_letter) is one of the three. Both are said again and again, so neither needs an answer.
//!
//! The same member runs on a board between two sleeps, as a task of embassy, and in a server under tokio.

mod readings;

use clocks::{Duration, Instant};
use embedded_storage::nor_flash::NorFlash;
use quorum::NodeId;
use raft_core::error::ProposeError;
use raft_core::{Change, Config, Event, GroupId, Identity, Incarnation, Raft};

use crate::{Failure, Node, Origin, Output};
pub use readings::Readings;

/// Members of a group; their addresses count from one.
pub const MEMBERS_MAX: usize = 5;
/// Bytes of the log window, and for the longest record.
pub const MEMORY_BYTES: [usize; 2] = [1024, 1536];
/// The length of the longest message, in bytes.
#[doc(alias = "MESSAGE_BYTES_MAX")]
pub const LETTER_BYTES_MAX: usize = FRAME_BYTES + 1;
/// The address of everybody.
pub const ALL: u8 = 0;

/// As long as a frame of a small radio.
pub(crate) const FRAME_BYTES: usize = 127;
const HELLO_INTERVAL: Duration = Duration::from_millis(500);

/// What a letter is, in its first byte.
const FRAME: u8 = 0;
const HELLO: u8 = 1;
const READING: u8 = 2;

/// A device with a meter.
#[derive(Debug)]
pub struct Member<B, F> {
    node: Node<B, F, Readings, MEMBERS_MAX, { Readings::BYTES }>,
    address: u8,
    next_hello: Instant,
}

impl<B: AsRef<[u8]> + AsMut<[u8]>, F: NorFlash> Member<B, F> {
    /// Goes on as its flash says, or begins: by founding a group, or by waiting to be let into one. `memory` is two pieces of
    /// [`MEMORY_BYTES`]; `seed` differs at every start.
    ///
    /// # Errors
    ///
    /// [`Failure`].
    pub fn start(
        address: u8,
        origin: Origin,
        flash: F,
        memory: [B; 2],
        seed: u64,
        now: Instant,
    ) -> Result<Self, Failure<F::Error>> {
        let id = NodeId::new(address.into());
        let settings = Config::builder(id).frame_bytes_max(FRAME_BYTES);
        Ok(Member {
            node: Node::start(settings, origin, flash, memory, seed, now)?,
            address,
            next_hello: now,
        })
    }

    /// Its group, which the others need to know when they begin.
    pub fn group(&mut self) -> GroupId {
        self.node.raft().group()
    }

    /// The machine, for questions.
    pub fn raft(&mut self) -> &mut Raft<B, MEMBERS_MAX> {
        self.node.raft()
    }

    /// What all have read, as far as this member knows.
    pub fn readings(&self) -> &Readings {
        self.node.state()
    }

    /// When to call [`serve`](Member::serve) at the latest.
    pub fn poll_timeout(&mut self) -> Option<Instant> {
        let is_in = self.node.raft().is_voter();
        let hello = (!is_in).then_some(self.next_hello);
        self.node.poll_timeout().into_iter().chain(hello).min()
    }

    /// Handles a message that arrived undamaged. Bytes that are not a message are ignored.
    ///
    /// # Errors
    ///
    /// [`Failure::Machine`].
    #[doc(alias = "handle_message")]
    pub fn handle_letter(
        &mut self,
        now: Instant,
        from: u8,
        letter: &[u8],
    ) -> Result<(), Failure<F::Error>> {
        let id = NodeId::new(from.into());
        match letter.split_first() {
            Some((&FRAME, frame)) => self.node.handle_frame(now, id, frame)?,
            Some((&HELLO, incarnation)) => {
                if let Ok(incarnation) = incarnation.try_into() {
                    let incarnation = Incarnation::new(u32::from_le_bytes(incarnation));
                    self.admit(Identity::new(id, incarnation));
                }
            }
            // Only the leader can take it; whoever sent it to another sends the next one.
            Some((&READING, command)) => _ = self.node.raft().propose(command),
            Some(_) | None => {}
        }
        Ok(())
    }

    /// Lets a device in, if this member leads. An earlier life of it has to go first: it has lost what it promised.
    fn admit(&mut self, newcomer: Identity) {
        let raft = self.node.raft();
        let known = raft
            .members()
            .find(|seat| seat.identity.node == newcomer.node);
        let change = match known {
            Some(seat) if seat.identity == newcomer => return,
            Some(_) => Change::Remove(newcomer.node),
            None => Change::AddVoter(newcomer),
        };
        // Refused while another change is under way: the device asks again.
        let _ = raft.force_change(&[change]);
    }

    /// The meter has counted. This may be lost on its way to the leader, so say it again until [`readings`](Member::readings) has it.
    pub fn measure(&mut self, value: u32, send: &mut dyn FnMut(u8, [&[u8]; 2])) {
        let command = Readings::command(self.address, value);
        if let Err(ProposeError::NotLeader {
            leader: Some(leader),
        }) = self.node.raft().propose(&command)
        {
            send(address(leader), [&[READING], &command]);
        }
    }

    /// Lets time pass, and does what there is to do. `send` gets an address, or [`ALL`], and a letter in two parts.
    ///
    /// # Errors
    ///
    /// [`Failure`]: start again.
    pub fn serve(
        &mut self,
        now: Instant,
        send: &mut dyn FnMut(u8, [&[u8]; 2]),
    ) -> Result<(), Failure<F::Error>> {
        self.node.handle_timeout(now)?;
        self.node.serve(now, &mut |output| match output {
            Output::Frame { to, bytes } => send(address(to), [&[FRAME], bytes]),
            Output::Applied { .. } => {}
            Output::Event(event) => log(event),
        })?;
        // After the first write: nobody must be let in under a name that he may forget.
        if now >= self.next_hello && !self.node.raft().is_voter() {
            self.next_hello = now.saturating_add(HELLO_INTERVAL);
            let incarnation = self.node.raft().identity().incarnation.value();
            send(ALL, [&[HELLO], &incarnation.to_le_bytes()]);
        }
        Ok(())
    }
}

#[cfg(feature = "defmt")]
fn log(event: Event) {
    defmt::info!("{}", event);
}

/// Nobody listens.
#[cfg(not(feature = "defmt"))]
fn log(_: Event) {}

/// Members were let in by their address, so it is that of their name.
#[expect(
    clippy::cast_possible_truncation,
    reason = "the id was made from an address"
)]
fn address(node: NodeId) -> u8 {
    node.value() as u8
}

#[cfg(feature = "defmt")]
impl<B: AsRef<[u8]> + AsMut<[u8]>, F> defmt::Format for Member<B, F> {
    fn format(&self, f: defmt::Formatter<'_>) {
        defmt::write!(
            f,
            "Member {{ address: {}, node: {}, .. }}",
            self.address,
            self.node
        );
    }
}
