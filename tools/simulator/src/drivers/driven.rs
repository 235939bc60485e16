//! A simulated node that runs a user's state machine, with `raft-driver` or a hand-written loop.

use core::any::{Any, TypeId};
use core::fmt::Debug;

use clocks::{Duration, Instant};
use proof_kit::{Hazard, Input, Members, Out, Print, Process, Random, Response, Seat};
use quorum::NodeId;
use raft_core::error::{ChangeError, HandleError, ReconfigureError};
use raft_core::{Change, Config, ConfigBuilder, GroupId, LogIndex, Raft, wire};
use raft_driver::protocol::{Protocol, Start};
use raft_driver::{Failure, Node, Notice, Origin, Outcome, Output, Place};
use serde::{Deserialize, Serialize};

use super::bare::Bare;
use super::disk::{DAMAGED, Slow};
use super::state::{Asked, Witnessed};

const MEMBERS_MAX: usize = 5;
/// The number of seed nodes, which bootstrap the cluster. They all run the driver.
pub(super) const SEEDS: usize = 3;
/// So short that snapshots are made often.
pub(super) const WINDOW_BYTES: usize = 2048;

/// A plan is the set of members with a bare loop. These three bits name no member. With the first,
/// the run has a [`Hazard`], so the operator replaces no disk.
pub(super) const HAS_HAZARD: usize = 63;
/// The first member is the only seed.
pub(super) const HAS_ONE_SEED: usize = 62;
/// The cluster is another installation, with another name.
const IS_NEIGHBOUR: usize = 61;

/// A request of a client or an operator.
#[doc(alias = "Request")]
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Wish {
    /// A client submits a command, whose first four bytes are its number.
    Execute(Vec<u8>),
    /// An operator changes the membership, once all seed nodes are voters.
    Change(Change),
    /// A node with a hand-written loop is told its cluster id.
    Join(GroupId),
    /// Replaces the disk with an empty one, if the cluster can tolerate that. A bootstrap node must
    /// have applied something first.
    LoseDisk,
}

/// The observations that nodes report to the checker.
#[derive(Clone, PartialEq, Debug)]
pub enum Fact {
    /// A command was applied: its position, its client, and its result with the checksum of the
    /// state.
    Applied(u32, u32, String),
    /// A client was answered. `Done` has the position of its command.
    Answered(u32, Outcome<u32>),
    /// A member has stopped, or does not start, and its disk has not failed.
    Stopped(String),
    /// A member has reported that its state differs from another's.
    Diverged(String),
}

pub(super) type Machine = Raft<Vec<u8>, MEMBERS_MAX>;
pub(super) type Stop = Failure<&'static str>;
type Driver<S, P> =
    Node<Witnessed<S>, Slow, Vec<u8>, Vec<u8>, [Place<Vec<u8>>; 32], MEMBERS_MAX, 256, P>;

/// A protocol that the driver can run: Raft, or `paxos_driver::Paxos`, for five members.
pub trait Drivable: Start<Vec<u8>> + Clone + Debug + 'static {}

impl<P: Start<Vec<u8>> + Clone + Debug + 'static> Drivable for P {}

fn is_raft<P: 'static>() -> bool {
    TypeId::of::<P>() == TypeId::of::<Machine>()
}

#[derive(Clone, Debug)]
enum Loop<S, P> {
    Driver(Box<Driver<S, P>>),
    Bare(Box<Bare<S>>),
}

/// A node with the state machine `S`, for simulation, crash-point testing and hostile input. If the
/// protocol `P` is not Raft, all nodes run the driver.
#[derive(Clone, Debug)]
pub struct Driven<S, P = Machine> {
    me: usize,
    seed: u64,
    fault: &'static str,
    /// None if it has stopped, or was told no group yet.
    runs: Option<Loop<S, P>>,
    stop: Option<Stop>,
    /// Something has happened since it was served.
    is_stirred: bool,
}

fn name(place: usize) -> NodeId {
    NodeId::new(place as u64 + 1)
}

/// The number of the client that this command belongs to.
pub(super) fn client(command: &[u8]) -> u32 {
    let number = command.first_chunk();
    number.map_or(0, |number| u32::from_le_bytes(*number))
}

pub(super) fn settings(me: usize) -> ConfigBuilder {
    Config::builder(name(me))
        .election_timeout(Duration::from_millis(200), Duration::from_millis(400))
        .heartbeat_interval(Duration::from_millis(40))
        .frame_bytes_max(256)
}

/// Sends something to a member, if there is one of that name.
pub(super) fn post(to: NodeId, bytes: &[u8], out: &mut Out<Fact>) {
    let place = (0..MEMBERS_MAX).find(|place| name(*place) == to);
    place.into_iter().for_each(|place| out.send(place, bytes));
}

fn take<S: Asked>(output: Output<'_, Witnessed<S>, Vec<u8>>, out: &mut Out<Fact>) {
    match output {
        Output::Send { to, bytes } => post(to, bytes, out),
        Output::Answer {
            client: its,
            outcome,
        } => out.tell(Fact::Answered(client(&its), outcome)),
        Output::Read { .. } | Output::Event(_) | Output::Overgrown => {}
    }
}

impl<S: Asked, P: Drivable> Loop<S, P> {
    fn start(seat: &Seat<'_, Members>) -> Result<Option<Self>, Stop> {
        let disk = Slow::new(seat.disk);
        if seat.plan.contains(seat.me) {
            let noise = (seat.seed, seat.now);
            let bare = (!disk.is_blank()).then(|| Bare::start(seat.me, None, disk, noise));
            return Ok(bare.transpose()?.map(|bare| Loop::Bare(Box::new(bare))));
        }
        let is_alone =
            seat.fault == "founds-alone" && seat.me == 0 || seat.plan.contains(HAS_ONE_SEED);
        let seeds = [0, 1, 2].map(name);
        let origin = Origin::Seeds {
            name: ["house", "next door"][usize::from(seat.plan.contains(IS_NEIGHBOUR))],
            seeds: if is_alone { &seeds[..1] } else { &seeds },
        };
        let memory = (vec![0; WINDOW_BYTES], Default::default());
        let node = Node::start(settings(seat.me), origin, disk, memory, seat.seed, seat.now)?;
        Ok(Some(Loop::Driver(Box::new(node))))
    }

    fn disk(&mut self) -> &mut Slow {
        match self {
            Loop::Driver(node) => node.disk(),
            Loop::Bare(bare) => &mut bare.disk,
        }
    }

    fn state(&self) -> &Witnessed<S> {
        match self {
            Loop::Driver(node) => node.state(),
            Loop::Bare(bare) => &bare.state,
        }
    }

    /// The operator changes the membership. What cannot be done now is tried again.
    fn change(&mut self, now: Instant, change: Change) -> Result<(), Stop> {
        let raft: Option<&mut dyn Protocol> = match self {
            Loop::Driver(node) => node.raft_mut().map(|it| it as _),
            Loop::Bare(bare) => Some(&mut bare.raft),
        };
        let Some(raft) = raft else { return Ok(()) };
        let voters = raft.members().filter(|seat| seat.standing.is_in_incoming());
        if voters.count() < SEEDS {
            return Ok(());
        }
        match raft.change(now, &[change]) {
            Err(ChangeError::Refused(ReconfigureError::Faulted(fault))) => {
                Err(HandleError::Faulted(fault).into())
            }
            Ok(_)
            | Err(
                ChangeError::Refused(_) | ChangeError::Unheard { .. } | ChangeError::Stranger(_),
            ) => Ok(()),
            Err(error) => panic!("the settings do not allow the change: {error}"),
        }
    }
}

impl<S: Asked, P: Drivable> Driven<S, P> {
    /// The protocol's state machine, once the node knows its cluster.
    pub fn raft(&self) -> Option<&P> {
        match self.runs.as_ref()? {
            Loop::Driver(node) => node.raft(),
            Loop::Bare(bare) => (&bare.raft as &dyn Any).downcast_ref(),
        }
    }

    /// Whether it has a bare loop, and a snapshot that waits for other members.
    pub(super) fn is_waiting_to_compact(&self) -> bool {
        matches!(&self.runs, Some(Loop::Bare(bare)) if bare.next_snapshot.is_some())
    }

    /// Whether its disk holds the beginning of a log.
    pub(super) fn has_stored(&self) -> bool {
        self.raft().is_some_and(|machine| {
            let raft = (machine as &dyn Any).downcast_ref();
            raft.map_or(machine.deliverable(), Machine::durable) > LogIndex::ZERO
        })
    }

    /// How many commands its state contains.
    pub(super) fn applied(&self) -> u32 {
        self.runs.as_ref().map_or(0, |runs| runs.state().place)
    }

    fn take(
        &mut self,
        now: Instant,
        input: Input<'_, Wish>,
        out: &mut Out<Fact>,
    ) -> Result<(), Stop> {
        let times = 1 + usize::from(self.fault == "asks-twice");
        let can_lose_disk = self.applied() > 0 || matches!(self.runs, Some(Loop::Bare(_)));
        match (input, &mut self.runs) {
            (Input::Packet(from, packet), Some(Loop::Driver(node))) => {
                node.handle(now, name(from), packet, &mut |output| take(output, out))?;
            }
            (Input::Packet(from, packet), Some(Loop::Bare(bare))) => {
                bare.handle(now, name(from), packet)?
            }
            (Input::Written(_, is_stored), Some(runs)) => runs.disk().ended = Some(is_stored),
            (Input::Wish(Wish::Execute(command)), Some(Loop::Driver(node))) => {
                for _ in 0..times {
                    node.execute(now, command.clone(), &mut |output| take(output, out));
                }
            }
            (Input::Wish(Wish::Execute(command)), Some(Loop::Bare(bare))) => {
                bare.execute(command, out)?;
            }
            (Input::Wish(Wish::Change(change)), Some(runs)) => runs.change(now, *change)?,
            (Input::Wish(Wish::LoseDisk), Some(_)) if can_lose_disk => {
                out.replace(0, &[]);
                return Err(Failure::Disk("it was replaced"));
            }
            (Input::Wish(Wish::Join(group)), None) => {
                let (disk, noise) = (Slow::new(&Default::default()), (self.seed, now));
                let bare = Bare::start(self.me, Some(*group), disk, noise)?;
                self.runs = Some(Loop::Bare(Box::new(bare)));
            }
            _ => {}
        }
        Ok(())
    }
}

impl<S: Asked, P: Drivable> Process for Driven<S, P> {
    /// Those with a bare loop.
    type Plan = Members;
    type Wish = Wish;
    type Fact = Fact;

    fn plan(chance: &mut Random) -> (usize, Members) {
        let members = SEEDS + chance.index(MEMBERS_MAX - SEEDS + 1);
        let later = Members::first(members).0 & !Members::first(SEEDS).0;
        let bare = later & chance.next_u64();
        (members, Members(if is_raft::<P>() { bare } else { 0 }))
    }

    /// All members have the driver, because the declarations are about it.
    fn plan_for(hazard: Hazard, chance: &mut Random) -> (usize, Members) {
        let (members, _) = Self::plan(chance);
        let has_one_seed = hazard == Hazard::WipedDisk && chance.chance(250);
        let plan = 1 << HAS_HAZARD | u64::from(has_one_seed) << HAS_ONE_SEED;
        (members, Members(plan))
    }

    fn foreign_plan(plan: &Members) -> Members {
        Members(plan.0 | 1 << IS_NEIGHBOUR)
    }

    fn response(hazard: Hazard) -> Option<Response> {
        Some(match hazard {
            Hazard::WipedDisk => Response::CallersDuty(
                "Bootstrap from three or more seeds. Once all members are voters, a node that lost \
                 its disk rejoins by itself.",
            ),
            Hazard::RolledBackDisk if !is_raft::<P>() => Response::CallersDuty(
                "Never restore a node from a backup; start it with empty storage. It stops with \
                 `Failure::Amnesia` only if another member remembers what it has lost.",
            ),
            Hazard::RolledBackDisk => Response::CallersDuty(
                "Never restore a node from a backup; start it with empty storage. It stops with \
                 `Failure::Amnesia` only if the current leader remembers what it has lost.",
            ),
            Hazard::DuplicateId => Response::CallersDuty(
                "Run one process per node id, and never copy its storage. `Files` refuses a \
                 second process in one directory.",
            ),
            Hazard::Overload => Response::CallersDuty(
                "Keep the load within the client slots and the log window. Beyond that, commands \
                 at a follower end in `Unknown`, and a member that lags may never catch up.",
            ),
            Hazard::DamagedRecord => Response::Stops,
            Hazard::ForeignCluster
            | Hazard::HungDisk
            | Hazard::ClockJump
            | Hazard::SlowMember
            | Hazard::Slowdown => Response::Survives,
            _ => return None,
        })
    }

    fn start(seat: Seat<'_, Members>) -> Self {
        let (runs, stop) = match Loop::start(&seat) {
            Ok(runs) => (runs, None),
            Err(stop) => (None, Some(stop)),
        };
        Driven {
            me: seat.me,
            seed: seat.seed,
            fault: seat.fault,
            runs,
            stop,
            is_stirred: false,
        }
    }

    fn handle(&mut self, now: Instant, input: Input<'_, Wish>, out: &mut Out<Fact>) {
        self.is_stirred = true;
        if self.stop.is_none() {
            self.stop = self.take(now, input, out).err();
        }
    }

    /// Whatever has happened meanwhile, the driver serves it in one turn.
    fn serve(&mut self, now: Instant, out: &mut Out<Fact>) -> bool {
        if !core::mem::take(&mut self.is_stirred) {
            return false;
        }
        let served = match &mut self.runs {
            _ if self.stop.is_some() => Ok(()),
            Some(Loop::Driver(node)) => node.serve(now, &mut |output| take(output, out)),
            Some(Loop::Bare(bare)) => bare.serve(now, out),
            None => Ok(()),
        };
        self.stop = self.stop.take().or(served.err());
        match (&self.stop, &mut self.runs) {
            (Some(stop), runs) => {
                *runs = None;
                if !matches!(stop, Failure::Disk(_)) {
                    out.tell(Fact::Stopped(stop.to_string()));
                }
            }
            (None, Some(runs)) => {
                match runs.disk().due.take() {
                    Some((true, record)) => out.replace(0, &record),
                    Some((false, record)) => out.append(0, &record),
                    None => {}
                }
                let news = runs.state().news.take().into_iter();
                news.for_each(|fact| out.tell(fact));
                if let Loop::Driver(node) = runs
                    && let Some(notice @ (Notice::Diverged { .. } | Notice::Outvoted { .. })) =
                        node.poll_notice()
                {
                    out.tell(Fact::Diverged(notice.to_string()));
                }
            }
            (None, None) => {}
        }
        true
    }

    fn poll_timeout(&self) -> Option<Instant> {
        match self.runs.as_ref()? {
            _ if self.is_stirred => None,
            Loop::Driver(node) => node.poll_timeout(),
            Loop::Bare(bare) => bare.raft.poll_timeout(),
        }
    }

    fn has_stopped(&self) -> bool {
        self.stop.is_some() && !self.has_halted()
    }

    fn has_halted(&self) -> bool {
        self.stop == Some(Failure::Disk(DAMAGED))
    }

    fn print(&self, print: &mut Print<'_>) {
        print.value(&format!("{self:?}"));
    }

    fn words(packet: &[u8]) -> String {
        let mut kind_names =
            "blank member newcomer comparison taken blank-too acknowledged command".split(' ');
        let kind_name = packet
            .first()
            .and_then(|kind| kind_names.nth((*kind).into()));
        match (kind_name, wire::decode(packet)) {
            (Some(kind_name), _) => format!("{kind_name} {packet:?}"),
            (None, _) if !is_raft::<P>() => format!("frame {packet:02x?}"),
            (None, Ok(message)) => format!("{:?} in term {}", message.body, message.term),
            (None, Err(_)) => "nonsense".into(),
        }
    }

    fn is_leader(&self) -> bool {
        self.raft().is_some_and(P::is_leader)
    }
}
