//! Admission: keeps a member from voting that has lost state, or that runs twice. It does no I/O.
//!
//! PBFT counts such a member as one of its f faulty ones, and nothing tells the operator. So each
//! member sends its [`Mark`] to its peers before every vote and at intervals, and they answer with
//! the latest one that they have seen. A process votes once 2f peers know of nothing newer, and
//! stops once f + 1 object. So f Byzantine peers can neither delay nor stop an honest member, while
//! a vote that was part of a quorum has reached enough honest peers, unless datagrams were lost.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use pbft_core::{Duration, Instant};
use serde::{Deserialize, Serialize};
use treasury::keys::Keyring;
use treasury::line::Roster;
use treasury::{MEMBERS, group};

use super::notice::{Body, Mark, Notice};

const QUERY_INTERVAL: Duration = Duration::from_millis(100);
/// The number of queries from the roster address that prove two processes to run at the same time.
const OVERLAP_QUERIES: u64 = 3;
/// The limit of each list that a peer can make longer.
const ENTRIES_MAX: usize = 16;

/// What a member remembers across restarts.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(super) struct Memory {
    /// The operator has declared this incarnation the successor of all earlier ones.
    pub(super) has_rejoined: bool,
    /// The directory is from an earlier release, whose members send no notices.
    pub(super) is_migrated: bool,
    pub(super) peers: [Known; MEMBERS as usize],
}

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(super) struct Known {
    mark: Option<Mark>,
    /// Incarnations that were replaced, the latest one first.
    retired: Vec<u64>,
}

impl Known {
    /// Takes the mark if it is newer, and returns the latest one.
    fn note(&mut self, mark: Mark, has_rejoined: bool) -> Mark {
        let known = self.mark.get_or_insert(mark);
        if known.incarnation == mark.incarnation {
            known.records = known.records.max(mark.records);
        } else if has_rejoined && !self.retired.contains(&mark.incarnation) {
            self.retired.insert(0, known.incarnation);
            self.retired.truncate(ENTRIES_MAX);
            *known = mark;
        }
        *known
    }
}

/// Why a peer does not want this process to vote.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Objection {
    LostState,
    SecondProcess,
    OtherCluster,
}

/// What was wrong with a datagram or its sender.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Complaint {
    Noise,
    OtherCluster,
    LostState(u8),
    SecondProcess(u8),
}

/// What this process has heard from one peer.
#[derive(Default)]
struct Peer {
    admits: bool,
    objection: Option<Objection>,
    /// The run that was heard last at its roster address.
    run: Option<u64>,
    /// Up-to-date queries from its roster address.
    queries: u64,
    /// For each of its runs at another address: `queries` when that was first heard.
    elsewhere: BTreeMap<u64, u64>,
}

pub(super) struct Admission {
    keys: Keyring,
    cluster: u64,
    me: u8,
    run: u64,
    mark: Mark,
    /// Signed once, so that an unknown sender cannot make this member compute signatures.
    foreign: Body,
    memory: Memory,
    peers: [Peer; MEMBERS as usize],
    is_admitted: bool,
    next_query: Instant,
    outbox: Vec<(SocketAddr, Notice)>,
}

impl Admission {
    /// `run` must differ at each start.
    pub(super) fn new(
        keys: Keyring,
        (cluster, me, run): (u64, u8, u64),
        mark: Mark,
        memory: Memory,
        now: Instant,
    ) -> Self {
        Admission {
            foreign: Body::foreign(cluster, me, &keys),
            keys,
            cluster,
            me,
            run,
            mark,
            memory,
            peers: Default::default(),
            is_admitted: false,
            next_query: now,
            outbox: Vec::new(),
        }
    }

    pub(super) fn memory(&self) -> &Memory {
        &self.memory
    }

    /// Whether the node may run. Before that it must not write either, or repeated starts would
    /// raise the mark of an older copy until it passes.
    pub(super) fn is_admitted(&self) -> bool {
        self.is_admitted
    }

    /// The objection that f + 1 peers share, if there is one.
    pub(super) fn verdict(&self) -> Option<Objection> {
        let objections = || self.peers.iter().filter_map(|peer| peer.objection);
        objections().find(|one| objections().filter(|it| it == one).count() > group().liars_max())
    }

    /// Call this after each step of the node, and send the notices before the node's frames.
    pub(super) fn advance(&mut self, now: Instant, records: u64, roster: &Roster) {
        let me = self.me;
        let others = || (0..MEMBERS).filter(move |member| *member != me);
        if now >= self.next_query || records != self.mark.records {
            self.mark.records = records;
            self.next_query = now.saturating_add(QUERY_INTERVAL);
            let query = Body::Query {
                run: self.run,
                mark: self.mark,
                has_rejoined: self.memory.has_rejoined,
            };
            for to in others() {
                self.send(roster[usize::from(to)].address(), to, query);
            }
        }
        let admitting = others().map(|at| &self.peers[usize::from(at)]);
        let admitting = admitting.filter(|peer| peer.admits && peer.objection.is_none());
        self.is_admitted |= admitting.count() + 1 >= group().quorum();
    }

    pub(super) fn handle_notice(
        &mut self,
        source: SocketAddr,
        bytes: &[u8],
        roster: &Roster,
    ) -> Result<(), Complaint> {
        let (notice, is_authentic) = Notice::decode(bytes, &self.keys).ok_or(Complaint::Noise)?;
        if notice.from >= MEMBERS {
            return Err(Complaint::Noise);
        }
        if notice.cluster != self.cluster {
            self.on_other_cluster(source, &notice);
            return Err(Complaint::OtherCluster);
        }
        // Both directions have one key, so a notice of this member could be sent back to it.
        if !is_authentic || notice.to != self.me || notice.from == self.me {
            return Err(Complaint::Noise);
        }
        let (from, peer) = (notice.from, &mut self.peers[usize::from(notice.from)]);
        match notice.body {
            Body::Query { run, .. } if source != roster[usize::from(from)].address() => {
                // A copy of a datagram is no second process.
                if peer.run == Some(run) {
                    return Ok(());
                }
                // A member that has restarted may be heard before the roster with its new port.
                if peer.elsewhere.len() >= ENTRIES_MAX {
                    peer.elsewhere.clear();
                }
                let before = *peer.elsewhere.entry(run).or_insert(peer.queries);
                if peer.queries - before >= OVERLAP_QUERIES {
                    self.send(source, from, Body::Taken { run });
                    return Err(Complaint::SecondProcess(from));
                }
            }
            Body::Query {
                run,
                mark,
                has_rejoined,
            } => {
                let known = self.memory.peers[usize::from(from)].note(mark, has_rejoined);
                peer.run = Some(run);
                peer.queries += u64::from(known == mark);
                self.send(source, from, Body::Answer { run, known });
                if known != mark {
                    return Err(Complaint::LostState(from));
                }
            }
            Body::Answer { run, known } if run == self.run => {
                let own = self.mark;
                match known.incarnation == own.incarnation && known.records <= own.records {
                    true => peer.admits = true,
                    false => peer.objection = Some(Objection::LostState),
                }
            }
            Body::Taken { run } if run == self.run => {
                peer.objection = Some(Objection::SecondProcess);
            }
            Body::Answer { .. } | Body::Taken { .. } | Body::Foreign { .. } => {}
        }
        Ok(())
    }

    fn on_other_cluster(&mut self, source: SocketAddr, notice: &Notice) {
        match &notice.body {
            Body::Query { .. } => self.send(source, notice.from, self.foreign),
            Body::Foreign { signature } => {
                if !self.is_admitted && notice.is_signed(signature, &self.keys) {
                    self.peers[usize::from(notice.from)].objection = Some(Objection::OtherCluster);
                }
            }
            Body::Answer { .. } | Body::Taken { .. } => {}
        }
    }

    fn send(&mut self, address: SocketAddr, to: u8, body: Body) {
        let notice = Notice {
            cluster: self.cluster,
            from: self.me,
            to,
            body,
        };
        self.outbox.push((address, notice));
    }

    /// The notices to send.
    pub(super) fn drain(&mut self) -> Vec<(SocketAddr, Notice)> {
        std::mem::take(&mut self.outbox)
    }
}

#[cfg(test)]
mod tests;
