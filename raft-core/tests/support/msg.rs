//! An owned form of messages that is easy to write in tests.

use raft_core::message::{
    Ack, Append, Body, Chunk, ChunkAck, ChunkData, Hollow, HollowEntries, HollowRun, PreVote,
    PreVoteReply, Quiet, QuietReply, ReadReply, ReadRequest, Reject, Round, Vote, VoteReply,
};
use raft_core::{
    Entries, Entry, EntryId, EntryKind, GroupId, Incarnation, LogIndex, Message, Seat, Snapshot,
    Term,
};

use super::past::{
    GROUP, Item, STICKINESS_MICROS, encode_entries, encode_entry, encode_members, voters,
};

/// A message body that owns its data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Msg {
    PreVote {
        last: (u64, u32),
        attempt: u32,
    },
    PreVoteReply {
        attempt: u32,
        granted: bool,
    },
    /// A pre-vote refusal with a removal notice.
    Removed {
        attempt: u32,
        at: (u64, u32),
    },
    Vote {
        last: (u64, u32),
    },
    /// A vote request from the target of a leadership transfer.
    SuccessorVote {
        last: (u64, u32),
    },
    VoteReply(bool),
    Append {
        prev: (u64, u32),
        commit: u64,
        round: u64,
        entries: Vec<(u32, Item)>,
    },
    Ack {
        verified: u64,
        round: u64,
        reject: Option<(u64, (u64, u32))>,
        chunk: Option<(u64, u64)>,
    },
    Chunk {
        last: (u64, u32),
        size: u64,
        offset: u64,
        round: u64,
        data: Vec<u8>,
        configuration: Vec<u8>,
    },
    ReadRequest {
        nonce: u64,
        number: u64,
    },
    ReadReply {
        nonce: u64,
        number: u64,
        index: u64,
    },
    TimeoutNow,
    Quiet {
        commit: u64,
        round: u64,
    },
    /// The sender agrees to quiesce.
    Agree {
        round: u64,
    },
    /// The sender is awake.
    Awake {
        round: u64,
    },
    Hollow {
        prev: (u64, u32),
        commit: u64,
        round: u64,
        runs: Vec<(u32, Run)>,
    },
    HollowChunk {
        last: (u64, u32),
        round: u64,
        configuration: Vec<u8>,
    },
}

/// A run of entries as sent to a witness.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Run {
    Entries(u32),
    Seats(Vec<Seat>),
}

pub fn hollow(prev: (u64, u32), commit: u64, round: u64, runs: &[(u32, Run)]) -> Msg {
    Msg::Hollow {
        prev,
        commit,
        round,
        runs: runs.to_vec(),
    }
}

fn encode_runs(runs: &[(u32, Run)]) -> Vec<u8> {
    let encoded = runs.iter().map(|(term, run)| match run {
        Run::Entries(count) => [term.to_le_bytes(), (count | (3 << 28)).to_le_bytes()].concat(),
        Run::Seats(seats) => encode_entry(*term, &Item::Seats(seats.clone())),
    });
    encoded.collect::<Vec<_>>().concat()
}

pub fn ack(verified: u64, round: u64) -> Msg {
    Msg::Ack {
        verified,
        round,
        reject: None,
        chunk: None,
    }
}

pub fn reject(verified: u64, round: u64, prev: u64, hint: (u64, u32)) -> Msg {
    Msg::Ack {
        verified,
        round,
        reject: Some((prev, hint)),
        chunk: None,
    }
}

pub fn append(prev: (u64, u32), commit: u64, round: u64, entries: &[(u32, Item)]) -> Msg {
    Msg::Append {
        prev,
        commit,
        round,
        entries: entries.to_vec(),
    }
}

/// A whole snapshot in one chunk, with the configuration {1, 2, 3}.
pub fn chunk(last: (u64, u32), data: &[u8], round: u64) -> Msg {
    Msg::Chunk {
        last,
        size: data.len() as u64,
        offset: 0,
        round,
        data: data.to_vec(),
        configuration: encode_members(&voters(&[1, 2, 3]), STICKINESS_MICROS),
    }
}

/// A part of a snapshot of `size` bytes, in round 1.
pub fn chunk_at(last: (u64, u32), data: &[u8], offset: u64, size: u64) -> Msg {
    Msg::Chunk {
        last,
        size,
        offset,
        round: 1,
        data: data.to_vec(),
        configuration: encode_members(&voters(&[1, 2, 3]), STICKINESS_MICROS),
    }
}

pub fn entry_id((index, term): (u64, u32)) -> EntryId {
    EntryId::new(LogIndex::new(index), Term::new(term))
}

pub fn pair(id: EntryId) -> (u64, u32) {
    (id.index.value(), id.term.value())
}

impl Msg {
    pub fn pre_vote(last: (u64, u32), attempt: u32) -> Msg {
        Msg::PreVote { last, attempt }
    }

    pub fn pre_vote_reply(attempt: u32, granted: bool) -> Msg {
        Msg::PreVoteReply { attempt, granted }
    }

    pub fn read_reply(nonce: u64, number: u64, index: u64) -> Msg {
        Msg::ReadReply {
            nonce,
            number,
            index,
        }
    }

    /// A follower that has verified no entry has stored this many bytes of the snapshot at `index`.
    pub fn chunk_ack(index: u64, stored: u64, round: u64) -> Msg {
        Msg::Ack {
            verified: 0,
            round,
            reject: None,
            chunk: Some((index, stored)),
        }
    }

    /// Calls `then` with this message, sent by the first incarnation of `from` in `term`.
    pub fn with<R>(
        &self,
        from: u64,
        term: u32,
        room: u32,
        then: impl FnOnce(Message<'_>) -> R,
    ) -> R {
        let bytes;
        let body = match self {
            Msg::PreVote { last, attempt } => Body::PreVote(PreVote {
                last: entry_id(*last),
                attempt: *attempt,
            }),
            Msg::PreVoteReply { attempt, granted } => Body::PreVoteReply(PreVoteReply {
                attempt: *attempt,
                is_granted: *granted,
                removed_at: None,
            }),
            Msg::Removed { attempt, at } => Body::PreVoteReply(PreVoteReply {
                attempt: *attempt,
                is_granted: false,
                removed_at: Some(entry_id(*at)),
            }),
            Msg::Vote { last } => Body::Vote(Vote {
                last: entry_id(*last),
                is_transfer: false,
            }),
            Msg::SuccessorVote { last } => Body::Vote(Vote {
                last: entry_id(*last),
                is_transfer: true,
            }),
            Msg::VoteReply(granted) => Body::VoteReply(VoteReply {
                is_granted: *granted,
            }),
            Msg::Append {
                prev,
                commit,
                round,
                entries,
            } => {
                bytes = encode_entries(entries);
                Body::Append(Append {
                    prev: entry_id(*prev),
                    commit: LogIndex::new(*commit),
                    round: Round::new(*round),
                    entries: Entries::from_bytes(&bytes),
                })
            }
            Msg::Ack {
                verified,
                round,
                reject,
                chunk,
            } => Body::Ack(Ack {
                verified: LogIndex::new(*verified),
                round: Round::new(*round),
                room,
                reject: reject.map(|(prev, hint)| Reject {
                    prev: LogIndex::new(prev),
                    hint: entry_id(hint),
                }),
                chunk: chunk.map(|(index, stored)| ChunkAck {
                    index: LogIndex::new(index),
                    stored,
                }),
            }),
            Msg::Chunk {
                last,
                size,
                offset,
                round,
                data,
                configuration,
            } => Body::Chunk(Chunk {
                snapshot: Snapshot {
                    last: entry_id(*last),
                    size: *size,
                    checksum: 0,
                },
                configuration,
                round: Round::new(*round),
                offset: *offset,
                data: ChunkData::Received(data),
            }),
            Msg::ReadRequest { nonce, number } => Body::ReadRequest(ReadRequest {
                nonce: *nonce,
                number: *number,
            }),
            Msg::ReadReply {
                nonce,
                number,
                index,
            } => Body::ReadReply(ReadReply {
                nonce: *nonce,
                number: *number,
                index: LogIndex::new(*index),
            }),
            Msg::TimeoutNow => Body::TimeoutNow,
            Msg::Quiet { commit, round } => Body::Quiet(Quiet {
                commit: LogIndex::new(*commit),
                round: Round::new(*round),
            }),
            Msg::Agree { round } => Body::QuietReply(QuietReply {
                round: Round::new(*round),
                is_quiet: true,
            }),
            Msg::Awake { round } => Body::QuietReply(QuietReply {
                round: Round::new(*round),
                is_quiet: false,
            }),
            Msg::Hollow {
                prev,
                commit,
                round,
                runs,
            } => {
                bytes = encode_runs(runs);
                Body::Hollow(Hollow {
                    prev: entry_id(*prev),
                    commit: LogIndex::new(*commit),
                    round: Round::new(*round),
                    entries: HollowEntries::from_bytes(&bytes),
                })
            }
            Msg::HollowChunk {
                last,
                round,
                configuration,
            } => Body::Chunk(Chunk {
                snapshot: Snapshot {
                    last: entry_id(*last),
                    size: 0,
                    checksum: 0,
                },
                configuration,
                round: Round::new(*round),
                offset: 0,
                data: ChunkData::Hollow,
            }),
        };
        then(Message {
            group: GroupId::new(GROUP),
            incarnation: Incarnation::new(from as u32),
            term: Term::new(term),
            body,
        })
    }

    /// Converts a message. Wanted chunk data becomes zeros.
    pub fn of(message: &Message<'_>) -> Msg {
        match &message.body {
            Body::PreVote(request) => Msg::PreVote {
                last: pair(request.last),
                attempt: request.attempt,
            },
            Body::PreVoteReply(reply) => match reply.removed_at {
                Some(at) => Msg::Removed {
                    attempt: reply.attempt,
                    at: pair(at),
                },
                None => Msg::PreVoteReply {
                    attempt: reply.attempt,
                    granted: reply.is_granted,
                },
            },
            Body::Vote(request) if request.is_transfer => Msg::SuccessorVote {
                last: pair(request.last),
            },
            Body::Vote(request) => Msg::Vote {
                last: pair(request.last),
            },
            Body::VoteReply(reply) => Msg::VoteReply(reply.is_granted),
            Body::Append(append) => Msg::Append {
                prev: pair(append.prev),
                commit: append.commit.value(),
                round: append.round.value(),
                entries: append
                    .entries
                    .iter(append.prev.index.next())
                    .map(|entry| (entry.id.term.value(), item(entry)))
                    .collect(),
            },
            Body::Ack(ack) => Msg::Ack {
                verified: ack.verified.value(),
                round: ack.round.value(),
                reject: ack.reject.map(|r| (r.prev.value(), pair(r.hint))),
                chunk: ack.chunk.map(|c| (c.index.value(), c.stored)),
            },
            Body::Hollow(hollow) => Msg::Hollow {
                prev: pair(hollow.prev),
                commit: hollow.commit.value(),
                round: hollow.round.value(),
                runs: hollow.entries.iter().map(run).collect(),
            },
            Body::Chunk(chunk) if chunk.data == ChunkData::Hollow => Msg::HollowChunk {
                last: pair(chunk.snapshot.last),
                round: chunk.round.value(),
                configuration: chunk.configuration.to_vec(),
            },
            Body::Chunk(chunk) => Msg::Chunk {
                last: pair(chunk.snapshot.last),
                size: chunk.snapshot.size,
                offset: chunk.offset,
                round: chunk.round.value(),
                data: match chunk.data {
                    ChunkData::Received(data) => data.to_vec(),
                    ChunkData::Wanted(len) => vec![0; len as usize],
                    ChunkData::Hollow => Vec::new(),
                },
                configuration: chunk.configuration.to_vec(),
            },
            Body::ReadRequest(request) => Msg::ReadRequest {
                nonce: request.nonce,
                number: request.number,
            },
            Body::ReadReply(reply) => Msg::ReadReply {
                nonce: reply.nonce,
                number: reply.number,
                index: reply.index.value(),
            },
            Body::TimeoutNow => Msg::TimeoutNow,
            Body::Quiet(quiet) => Msg::Quiet {
                commit: quiet.commit.value(),
                round: quiet.round.value(),
            },
            Body::QuietReply(reply) if reply.is_quiet => Msg::Agree {
                round: reply.round.value(),
            },
            Body::QuietReply(reply) => Msg::Awake {
                round: reply.round.value(),
            },
        }
    }
}

/// The members of an encoded configuration.
pub fn decode_members(bytes: &[u8]) -> Vec<Seat> {
    let ((_, _, count), mut rest): ((u8, u64, u16), _) = postcard::take_from_bytes(bytes).unwrap();
    let mut seats = Vec::new();
    for _ in 0..count {
        let (seat, after) = postcard::take_from_bytes(rest).unwrap();
        seats.push(seat);
        rest = after;
    }
    seats
}

pub fn item(entry: Entry<'_>) -> Item {
    match entry.kind {
        EntryKind::Command => Item::Command(entry.payload.to_vec()),
        EntryKind::NoOp => Item::NoOp,
        EntryKind::Configuration => Item::Seats(decode_members(entry.payload)),
        EntryKind::Hollow => Item::Hollow,
    }
}

fn run(run: HollowRun<'_>) -> (u32, Run) {
    let what = match run {
        HollowRun::Entries { count, .. } => Run::Entries(count),
        HollowRun::Configuration { payload, .. } => Run::Seats(decode_members(payload)),
    };
    (run.term().value(), what)
}
