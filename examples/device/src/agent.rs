//! A node for deterministic tests on emulated boards: a test program controls its clock, network
//! and power.
//!
//! Testing agreement between devices takes lost frames, power cuts and waiting, and reproducing a
//! run takes simulated time. So every input, including time, is an [`Order`], and every output is a
//! [`Report`]. The same orders produce the same reports on every target. Frames are encoded as for
//! a serial line, so the device itself must detect corruption.
//!
//! Runs on a Cortex-M0, a Cortex-M4, a RISC-V and the host can therefore be compared by two
//! numbers. A real-time emulator, by contrast, depends on the speed of its host, and its failures
//! cannot be reproduced. The drawback is that interrupts are not exercised. `firmware/meter`
//! exercises them, and is not part of the comparison.

mod fuse;
mod tally;

use clocks::Instant;
use embedded_storage::nor_flash::NorFlash;
use quorum::NodeId;
use raft_core::{Change, Config, Event, GroupId, Identity, Incarnation, Role};
use serde::{Deserialize, Serialize};
use transports::serial::{Receiver, encode, line_bytes_max};

use crate::member::{FRAME_BYTES, MEMBERS_MAX, MEMORY_BYTES};
use crate::{Failure, Node, Origin, Output};
use fuse::{Blown, Fused};
pub use tally::Tally;

/// Bytes of the log window.
pub const WINDOW_BYTES: usize = MEMORY_BYTES[0];
/// Bytes for the longest record.
pub const RECORD_BYTES: usize = MEMORY_BYTES[1];
/// The longest frame on the air.
pub const AIR_BYTES: usize = line_bytes_max(FRAME_BYTES);
/// The longest order or report on the line to the program.
pub const LINE_BYTES: usize = line_bytes_max(AIR_BYTES + 24);

/// An input from the test program to a device.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Order<'a> {
    /// Sets the time, in microseconds. It stays fixed until the next order of this kind.
    Time(u64),
    /// Gives the device its identity, and starts or resumes it.
    Start {
        /// Its node id.
        node: u64,
        /// The group to join, or `None` to bootstrap one.
        group: Option<u64>,
        /// Differs at every start.
        seed: u64,
    },
    /// Bytes arrive over the air, perhaps damaged.
    Hear {
        /// The sender.
        from: u64,
        /// The frame as it was received.
        air: &'a [u8],
    },
    /// Proposes this command.
    Propose(&'a [u8]),
    /// Adds a member.
    Admit {
        /// Its node id.
        node: u64,
        /// The node's incarnation.
        incarnation: u32,
    },
    /// Cuts the power during a flash operation, after this many others have completed.
    FailPower(u32),
}

/// An output of a device to the test program.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Report<'a> {
    /// It is powered on, and has no identity yet.
    Up,
    /// It has started or resumed.
    Started {
        /// Its group.
        group: u64,
        /// The node's incarnation.
        incarnation: u32,
    },
    /// It sends a frame.
    Say {
        /// The receiver.
        to: u64,
        /// The encoded frame.
        air: &'a [u8],
    },
    /// It has appended a proposed command to its log.
    Took {
        /// The entry's index.
        index: u64,
        /// The term.
        term: u32,
    },
    /// It refused a command or a member.
    Refused,
    /// It applied a command.
    Applied {
        /// The entry's index.
        index: u64,
        /// Its term.
        term: u32,
        /// The digest of all commands up to it.
        digest: u64,
    },
    /// It has become leader, or has stepped down.
    Leads {
        /// Whether it is leader.
        is_leader: bool,
        /// In this term.
        term: u32,
    },
    /// It stopped: its power failed, or something is wrong with it.
    Stopped,
    /// The order is complete. This is the device's next deadline, in microseconds.
    Done(Option<u64>),
}

/// Executes orders on a device. `B` is memory that the caller provides.
#[derive(Debug)]
pub struct Agent<B, F> {
    state: State<B, F>,
    now: Instant,
    air: Receiver<AIR_BYTES>,
}

type Machine<B, F> = Node<B, Fused<F>, Tally, MEMBERS_MAX, { Tally::BYTES }>;

#[derive(Debug)]
#[expect(
    clippy::large_enum_variant,
    reason = "there is no heap for the large one"
)]
enum State<B, F> {
    Up([B; 2], F),
    Runs(Machine<B, F>),
    Stopped,
}

impl<B: AsRef<[u8]> + AsMut<[u8]>, F: NorFlash> Agent<B, F> {
    /// A device that has just been powered on. The buffers have [`WINDOW_BYTES`] and
    /// [`RECORD_BYTES`].
    pub fn new(memory: [B; 2], flash: F) -> Self {
        Agent {
            state: State::Up(memory, flash),
            now: Instant::ZERO,
            air: Receiver::new(),
        }
    }

    /// Carries out an order; the last report is [`Report::Done`].
    pub fn obey(&mut self, order: Order<'_>, report: &mut dyn FnMut(Report<'_>)) {
        if self.carry_out(order, report).is_err() {
            self.state = State::Stopped;
            report(Report::Stopped);
        }
        let wake = match &self.state {
            State::Runs(node) => node.poll_timeout(),
            State::Up(..) | State::Stopped => None,
        };
        report(Report::Done(wake.map(Instant::as_micros)));
    }

    fn carry_out(
        &mut self,
        order: Order<'_>,
        report: &mut dyn FnMut(Report<'_>),
    ) -> Result<(), Failure<Blown>> {
        if let Order::Time(now) = order {
            self.now = Instant::from_micros(now);
        }
        if let Order::Start { node, group, seed } = order {
            self.start(node, group, seed)?;
        }
        let State::Runs(node) = &mut self.state else {
            return Ok(());
        };
        match order {
            Order::Time(_) => node.handle_timeout(self.now)?,
            Order::Start { .. } => {
                let (group, identity) = (node.raft().group(), node.raft().identity());
                // Persist the node's identity before it can be added to the cluster.
                serve(node, self.now, report)?;
                report(Report::Started {
                    group: group.value(),
                    incarnation: identity.incarnation.value(),
                });
            }
            Order::Hear { from, air } => {
                for byte in air {
                    if let Some(frame) = self.air.accept(*byte) {
                        node.handle_frame(self.now, NodeId::new(from), frame)?;
                    }
                }
            }
            Order::Propose(command) => match node.raft().propose(command) {
                Ok(id) => report(Report::Took {
                    index: id.index.value(),
                    term: id.term.value(),
                }),
                Err(_) => report(Report::Refused),
            },
            Order::Admit {
                node: id,
                incarnation,
            } => {
                let newcomer = Identity::new(NodeId::new(id), Incarnation::new(incarnation));
                if node
                    .raft()
                    .force_change(&[Change::AddVoter(newcomer)])
                    .is_err()
                {
                    report(Report::Refused);
                }
            }
            Order::FailPower(after) => node.flash().blow_after(after),
        }
        serve(node, self.now, report)
    }

    fn start(&mut self, node: u64, group: Option<u64>, seed: u64) -> Result<(), Failure<Blown>> {
        let State::Up(memory, flash) = core::mem::replace(&mut self.state, State::Stopped) else {
            return Ok(());
        };
        let settings = Config::builder(NodeId::new(node)).frame_bytes_max(FRAME_BYTES);
        let origin = group.map_or(Origin::Found, |group| Origin::Join(GroupId::new(group)));
        let started = Node::start(settings, origin, Fused::new(flash), memory, seed, self.now)?;
        self.state = State::Runs(started);
        Ok(())
    }
}

fn serve<B: AsRef<[u8]> + AsMut<[u8]>, F: NorFlash>(
    node: &mut Machine<B, F>,
    now: Instant,
    report: &mut dyn FnMut(Report<'_>),
) -> Result<(), Failure<Blown>> {
    node.serve(now, &mut |output| match output {
        Output::Frame { to, bytes } => {
            // The capacity is that of the longest frame.
            if let Some(air) = encode::<AIR_BYTES>(&[bytes]) {
                report(Report::Say {
                    to: to.value(),
                    air: &air,
                });
            }
        }
        Output::Applied { command, state } => report(Report::Applied {
            index: command.id.index.value(),
            term: command.id.term.value(),
            digest: state.digest(),
        }),
        Output::Event(Event::RoleChanged { role, term }) => report(Report::Leads {
            is_leader: role == Role::Leader,
            term: term.value(),
        }),
        Output::Event(_) => {}
    })
}

#[cfg(feature = "defmt")]
impl<B: AsRef<[u8]> + AsMut<[u8]>, F> defmt::Format for Agent<B, F> {
    fn format(&self, f: defmt::Formatter<'_>) {
        match &self.state {
            State::Up(..) => defmt::write!(f, "Agent(Up)"),
            State::Runs(node) => defmt::write!(f, "Agent(Runs({}))", node),
            State::Stopped => defmt::write!(f, "Agent(Stopped)"),
        }
    }
}
