//! An example application: a small Raft cluster that replicates meter readings.
//!
//! Besides Raft frames, devices exchange two messages: a join request to the leader, and a meter
//! reading. A [`Letter`](Member::handle_letter) is a message of any of these three kinds. Join
//! requests and readings are resent periodically, so neither needs a response.
//!
//! The same code runs in a bare-metal sleep loop, as an embassy task, and in a tokio server.

mod readings;

use clocks::{Duration, Instant};
use embedded_storage::nor_flash::NorFlash;
use quorum::NodeId;
use raft_core::error::ProposeError;
use raft_core::{Change, Config, Event, GroupId, Identity, Incarnation, Raft};

use crate::{Failure, Node, Origin, Output};
pub use readings::Readings;

/// The maximum number of members. Their addresses start at one.
pub const MEMBERS_MAX: usize = 5;
/// Bytes of the log window, and for the longest record.
pub const MEMORY_BYTES: [usize; 2] = [1024, 1536];
/// The length of the longest message, in bytes.
#[doc(alias = "MESSAGE_BYTES_MAX")]
pub const LETTER_BYTES_MAX: usize = FRAME_BYTES + 1;
/// The broadcast address.
pub const ALL: u8 = 0;

/// The frame size of a small radio.
pub(crate) const FRAME_BYTES: usize = 127;
const HELLO_INTERVAL: Duration = Duration::from_millis(500);

/// Message types, stored in the first byte.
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
    /// Resumes from flash. With empty flash, bootstraps a group or waits to be added to one.
    /// `memory` is two buffers with the sizes of [`MEMORY_BYTES`], and `seed` must differ at every
    /// start.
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

    /// Its group id, which other devices need in order to join.
    pub fn group(&mut self) -> GroupId {
        self.node.raft().group()
    }

    /// The Raft state machine, for queries.
    pub fn raft(&mut self) -> &mut Raft<B, MEMBERS_MAX> {
        self.node.raft()
    }

    /// The readings of all meters, as far as this member has applied them.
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
        message: &[u8],
    ) -> Result<(), Failure<F::Error>> {
        let id = NodeId::new(from.into());
        match message.split_first() {
            Some((&FRAME, frame)) => self.node.handle_frame(now, id, frame)?,
            Some((&HELLO, incarnation)) => {
                if let Ok(incarnation) = incarnation.try_into() {
                    let incarnation = Incarnation::new(u32::from_le_bytes(incarnation));
                    self.admit(Identity::new(id, incarnation));
                }
            }
            // Only the leader accepts it. A sender that reached another node will send a new
            // reading.
            Some((&READING, command)) => _ = self.node.raft().propose(command),
            Some(_) | None => {}
        }
        Ok(())
    }

    /// Adds a device to the cluster, if this member is leader. An earlier incarnation of the device
    /// is removed first, because it has lost its persistent state.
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
        // Rejected while another membership change is pending. The device will retry.
        let _ = raft.force_change(&[change]);
    }

    /// Submits a meter reading. It may be lost on the way to the leader, so repeat the call until
    /// [`readings`](Member::readings) shows it.
    pub fn measure(&mut self, value: u32, send: &mut dyn FnMut(u8, [&[u8]; 2])) {
        let command = Readings::command(self.address, value);
        if let Err(ProposeError::NotLeader {
            leader: Some(leader),
        }) = self.node.raft().propose(&command)
        {
            send(address(leader), [&[READING], &command]);
        }
    }

    /// Advances time and does all pending work. `send` receives an address, or [`ALL`], and a
    /// message in two parts.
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
        // This follows the first write: a node must not join under an identity that a crash could
        // lose.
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

/// Discards the event.
#[cfg(not(feature = "defmt"))]
fn log(_: Event) {}

/// Members join with their address as node id, so the id gives the address.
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
