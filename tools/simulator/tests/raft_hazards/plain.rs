//! `raft-core` in the plainest driver: it bootstraps if it is the first node and its disk is empty,
//! and it has no checksums and no queue.

use std::collections::BTreeMap;
use std::error::Error;

use clocks::{Duration, Instant};
use proof_kit::{Hazard, Input, Out, Print, Process, Random, Response, Seat, read, write};
use quorum::NodeId;
use raft_core::error::{ChangeError, ProposeError, ReadError, ReconfigureError};
use raft_core::{
    Change, Committed, Config, GroupId, LogIndex, RECORD_HEADER_BYTES_MAX, Raft, ReadOutcome,
    ReadTicket, Ready, Recovered, Term, Ticket, wire,
};
use serde::{Deserialize, Serialize};

const WINDOW_BYTES: usize = 1536;
const FRAME_BYTES: usize = 256;

/// An error that the documentation gives the driver no way to handle.
type Fallible<T = ()> = Result<T, Box<dyn Error>>;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum Request {
    /// A command with this number and this many bytes of padding.
    Write(u32, u8),
    Read(u32),
    Join(GroupId),
    Change(Vec<Change>),
}

#[derive(Clone, PartialEq, Debug)]
pub(super) enum Report {
    Applied(State),
    /// This command was applied as the last of this many.
    Written(u32, u32),
    /// This read saw this many commands.
    Read(u32, u32),
    Failed(String),
}

/// The number of commands applied, and a digest of them.
#[derive(Clone, Copy, PartialEq, Default, Debug, Serialize, Deserialize)]
pub(super) struct State(pub(super) u32, u64);

/// Whether reads use leases.
#[derive(Clone, Copy, Debug)]
pub(super) enum Reads {
    Index,
    Lease,
}

#[derive(Clone, Debug)]
pub(super) struct Plain {
    config: Config,
    seed: u64,
    fault: &'static str,
    pub(super) raft: Option<Raft<Vec<u8>, 5>>,
    pub(super) state: State,
    /// Whether its incarnation is on the disk.
    pub(super) is_stored: bool,
    snapshot: Vec<u8>,
    writing: Option<Ticket>,
    writers: BTreeMap<(LogIndex, Term), u32>,
    readers: BTreeMap<ReadTicket, u32>,
    has_stopped: bool,
    failure: Option<String>,
}

pub(super) fn id(node: usize) -> NodeId {
    NodeId::new(node as u64 + 1)
}

impl Plain {
    fn open(&mut self, seat: &Seat<'_, Reads>) -> Fallible {
        let (config, mut recovered) = (self.config, Recovered::new(window())?);
        for stored in seat.disk.records(0) {
            let record: Vec<u8>;
            (self.snapshot, record) = read(stored).ok_or("a record is unreadable")?;
            recovered.replay(&record)?;
        }
        if self.is_stored {
            let applied = LogIndex::ZERO;
            self.raft = Some(Raft::restore(
                config, recovered, applied, seat.seed, seat.now,
            )?);
        } else if seat.me == 0 {
            self.raft = Some(Raft::found(config, window(), seat.seed, seat.now)?);
        }
        Ok(())
    }

    fn take(&mut self, now: Instant, input: Input<'_, Request>, out: &mut Out<Report>) -> Fallible {
        let Some(raft) = &mut self.raft else {
            if let Input::Wish(Request::Join(group)) = input {
                let config = self.config;
                self.raft = Some(Raft::join(config, *group, window(), self.seed, now)?);
            }
            return Ok(());
        };
        match input {
            Input::Time | Input::Wish(Request::Join(_)) => {}
            Input::Packet(from, frame) => {
                // A snapshot is one chunk, which is stored with the record that names it.
                if let Some(chunk) = raft.handle_frame(now, id(from), frame)? {
                    let (name, data) = (chunk.snapshot(), chunk.data().to_vec());
                    raft.handle_stored(now, chunk.into_receipt())?;
                    if raft.snapshot() == name {
                        self.snapshot = data;
                    }
                }
            }
            Input::Written(_, false) => self.has_stopped = true,
            Input::Written(_, true) => {
                raft.handle_persisted(now, self.writing.take().ok_or("no write is in flight")?)?;
                self.is_stored = true;
            }
            Input::Wish(Request::Write(number, padding)) => {
                let command = [&number.to_le_bytes()[..], &vec![0; (*padding).into()]].concat();
                match raft.propose(&command) {
                    Ok(entry) => _ = self.writers.insert((entry.index, entry.term), *number),
                    // The client tries again.
                    Err(
                        ProposeError::NotLeader { .. }
                        | ProposeError::Full
                        | ProposeError::Uncommitted { .. },
                    ) => {}
                    Err(error) => return Err(error.into()),
                }
            }
            Input::Wish(Request::Read(number)) if self.fault == "reads-locally" => {
                out.tell(Report::Read(*number, self.state.0));
            }
            Input::Wish(Request::Read(number)) => match raft.read(now) {
                Ok(ticket) => _ = self.readers.insert(ticket, *number),
                Err(ReadError::NoLeader | ReadError::Full) => {}
                Err(error) => return Err(error.into()),
            },
            Input::Wish(Request::Change(changes)) => match raft.change(now, changes) {
                // The operator tries again.
                Ok(_)
                | Err(ChangeError::Unheard { .. } | ChangeError::Stranger(_))
                | Err(ChangeError::Refused(ReconfigureError::Pending | ReconfigureError::Full)) => {
                }
                Err(error) => return Err(error.into()),
            },
        }
        Ok(())
    }

    fn turn(&mut self, now: Instant, out: &mut Out<Report>) -> Fallible {
        let Some(raft) = self.raft.as_mut().filter(|_| !self.has_stopped) else {
            return Ok(());
        };
        raft.handle_timeout(now)?;
        while let Some(committed) = raft.poll_committed() {
            match committed {
                Committed::Command(command) => {
                    let mix =
                        |sum: u64, byte: &u8| (sum ^ u64::from(*byte)).wrapping_mul(1_000_003);
                    let digest = command.payload.iter().fold(self.state.1, mix);
                    self.state = State(self.state.0 + 1, digest);
                    if let Some(number) = self.writers.remove(&(command.id.index, command.id.term))
                    {
                        out.tell(Report::Written(number, self.state.0));
                    }
                }
                Committed::Snapshot(_) => {
                    self.state = read(&self.snapshot).ok_or("the snapshot is unreadable")?;
                }
            }
            out.tell(Report::Applied(self.state));
        }
        while let Some(outcome) = raft.poll_read() {
            let number = self.readers.remove(&outcome.ticket());
            let number = number.ok_or("a read has ended twice")?;
            if let ReadOutcome::Ready { valid_until, .. } = outcome
                && valid_until.is_none_or(|until| now < until)
            {
                out.tell(Report::Read(number, self.state.0));
            }
        }
        if raft.is_log_filled(50) && raft.delivered() > raft.base().index {
            self.snapshot = write(&self.state);
            raft.compact(raft.delivered(), self.snapshot.len() as u64, 0)?;
        }
        if self.writing.is_none()
            && let Some(due) = raft.poll_persist()
        {
            let record = due.record(&mut [0; RECORD_HEADER_BYTES_MAX]).concat();
            let stored = write(&(&self.snapshot, record));
            match due.begins_anew() {
                true => out.replace(0, &stored),
                false => out.append(0, &stored),
            }
            self.writing = Some(due.into_ticket());
        }
        let mut buffer = [0; FRAME_BYTES];
        while let Some(draft) = raft.poll_draft(now, Ready::All, &mut buffer)? {
            let frame = draft.fill(0, &self.snapshot);
            let frame = frame.ok_or("the snapshot is too short")?;
            out.send(frame.to.value() as usize - 1, frame.bytes);
        }
        Ok(raft.check_invariants()?)
    }
}

fn window() -> Vec<u8> {
    vec![0; WINDOW_BYTES]
}

impl Process for Plain {
    type Plan = Reads;
    type Wish = Request;
    type Fact = Report;

    fn plan(chance: &mut Random) -> (usize, Reads) {
        let reads = chance.pick(&[Reads::Index, Reads::Lease]);
        (chance.pick(&[3, 3, 5]), reads)
    }

    /// A clock that jumps is outside the drift that leases are declared with.
    fn plan_for(hazard: Hazard, chance: &mut Random) -> (usize, Reads) {
        match Self::plan(chance) {
            (members, _) if hazard == Hazard::ClockJump => (members, Reads::Index),
            plan => plan,
        }
    }

    fn response(hazard: Hazard) -> Option<Response> {
        Some(match hazard {
            Hazard::WipedDisk => Response::CallersDuty(
                "Call `found` once per cluster; a node that lost its disk calls `join`. \
                 `raft-driver` does so with three or more seeds.",
            ),
            Hazard::RolledBackDisk => Response::CallersDuty(
                "Never restore a node from a backup; empty its storage, and `join` again.",
            ),
            Hazard::DamagedRecord => Response::CallersDuty(
                "Checksum each record, and do not start from a damaged one. The disks of \
                 `raft-driver` do so.",
            ),
            Hazard::DuplicateId => {
                Response::CallersDuty("Run one process per node id, and never copy its storage.")
            }
            Hazard::Overload => Response::CallersDuty(
                "Retry refused proposals in order of arrival, or short commands crowd out long \
                 ones. `raft_driver::server` does so, forwarded ones included.",
            ),
            Hazard::HungDisk
            | Hazard::ForeignCluster
            | Hazard::ClockJump
            | Hazard::SlowMember
            | Hazard::Slowdown => Response::Survives,
            _ => return None,
        })
    }

    fn start(seat: Seat<'_, Reads>) -> Self {
        let config = Config::builder(id(seat.me))
            .election_timeout(Duration::from_millis(200), Duration::from_millis(400))
            .heartbeat_interval(Duration::from_millis(40))
            .frame_bytes_max(FRAME_BYTES);
        let config = match seat.plan {
            Reads::Index => config,
            Reads::Lease => config.lease(Self::drift(seat.plan) as u32),
        };
        let mut node = Plain {
            config: config.build().expect("sound settings"),
            seed: seat.seed,
            fault: seat.fault,
            raft: None,
            state: State::default(),
            is_stored: !seat.disk.is_blank(),
            snapshot: Vec::new(),
            writing: None,
            writers: BTreeMap::new(),
            readers: BTreeMap::new(),
            has_stopped: false,
            failure: None,
        };
        node.failure = node.open(&seat).err().map(|error| error.to_string());
        node
    }

    fn handle(&mut self, now: Instant, input: Input<'_, Request>, out: &mut Out<Report>) {
        if self.failure.is_none() && !self.has_stopped {
            let done = self
                .take(now, input, out)
                .and_then(|()| self.turn(now, out));
            self.failure = done.err().map(|error| error.to_string());
        }
        if let Some(failure) = &self.failure {
            self.raft = None;
            out.tell(Report::Failed(failure.clone()));
        }
    }

    fn poll_timeout(&self) -> Option<Instant> {
        self.raft.as_ref()?.poll_timeout()
    }

    fn has_stopped(&self) -> bool {
        self.has_stopped
    }

    fn is_leader(&self) -> bool {
        self.raft.as_ref().is_some_and(Raft::is_leader)
    }

    fn print(&self, print: &mut Print<'_>) {
        print.value(&format!("{self:?}"));
    }

    fn words(packet: &[u8]) -> String {
        match wire::decode(packet) {
            Ok(message) => format!("{:?} in term {}", message.body, message.term),
            Err(_) => "greeting".into(),
        }
    }
}
