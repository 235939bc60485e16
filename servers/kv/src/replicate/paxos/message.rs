//! The messages between Paxos nodes.
//!
//! Most carry a *frame*: an encoded message of `paxos-core`'s state machine. The others transfer
//! snapshots and leadership. `send` encodes the messages, and `receive` handles them.
//!
//! Each message also has its sender's *epoch* (the number of its membership) and the number of log
//! slots that it knows to be decided. So a node that has missed a membership change is detected at
//! once, and is offered a snapshot.
//!
//! ```text
//! epoch u32 | decided u64 | optionally: 9, last run | kind u8 | frame, state, or snapshot chunk
//! ```

use clocks::Canonical;
use paxos_core::Ballot;
use raft_core::Snapshot;

use super::state::{State, encode_snapshot, take, take_snapshot};
use crate::replicate::decided::Run;
use crate::state::operation;

/// The longest chunk of a snapshot.
pub(super) const PIECE_BYTES_MAX: u64 = 512 * 1024;

/// The sender's position in the log, which every message carries.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Progress {
    /// The sender's current epoch.
    pub(super) epoch: u32,
    /// The first slot that the sender does not know to be decided.
    pub(super) decided: u64,
    /// The sender's last run of decided slots with equal ballots. The receiver compares it with its
    /// own [history](crate::replicate::decided) to detect divergence.
    pub(super) last_run: Option<Run>,
}

/// The content of a message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Body<'a> {
    /// An encoded message of the Paxos state machine.
    Frame(&'a [u8]),
    /// Requests an `Offer`.
    Ask,
    /// The sender's members, and the snapshot that can be fetched from it.
    Offer(State),
    /// Requests the chunk of this snapshot that begins at this offset.
    Fetch(Snapshot, u64),
    /// The reply to `Fetch`: the snapshot, the chunk's offset, and the chunk's bytes.
    Piece(Snapshot, u64, &'a [u8]),
    /// Asks the receiver to take over the leadership.
    TakeOver,
    /// Tells a member that it has acknowledged every slot before `held`, in this epoch and as this
    /// incarnation. The member checks that it has not lost them; see `amnesia`.
    Acknowledged { incarnation: u32, held: u64 },
    /// The sender leads in this ballot and serves no lease read in it, so followers may replace it
    /// early; see `failover`.
    Waiver(Ballot),
}

// The `kind` byte of each `Body` variant.
const FRAME: u8 = 1;
const ASK: u8 = 2;
const OFFER: u8 = 3;
const FETCH: u8 = 4;
const PIECE: u8 = 5;
const TAKE_OVER: u8 = 6;
const ACKNOWLEDGED: u8 = 7;
const WAIVER: u8 = 8;
/// Marks the optional last run, which precedes the `kind` byte.
const LAST_RUN: u8 = 9;

/// Encodes a message without the bytes that a `Frame` or a `Piece` borrows. The caller sends those
/// after the result, which saves a copy.
pub(super) fn encode(progress: Progress, body: &Body<'_>) -> Vec<u8> {
    let mut out = Vec::with_capacity(super::ENVELOPE_BYTES);
    out.extend_from_slice(&progress.epoch.to_be_bytes());
    out.extend_from_slice(&progress.decided.to_be_bytes());
    if let Some(run) = progress.last_run {
        out.push(LAST_RUN);
        operation::Layout::put(&run, &mut out);
    }

    match body {
        Body::Frame(_) => out.push(FRAME),
        Body::Ask => out.push(ASK),
        Body::Offer(state) => {
            out.push(OFFER);
            state.encode(&mut out);
        }
        Body::Fetch(snapshot, offset) | Body::Piece(snapshot, offset, _) => {
            out.push(match body {
                Body::Piece(..) => PIECE,
                _ => FETCH,
            });
            encode_snapshot(snapshot, &mut out);
            out.extend_from_slice(&offset.to_be_bytes());
        }
        Body::TakeOver => out.push(TAKE_OVER),
        Body::Waiver(ballot) => {
            out.push(WAIVER);
            out.extend_from_slice(
                ballot
                    .to_bytes(&mut [0; Ballot::LEN_MAX])
                    .unwrap_or_default(),
            );
        }
        Body::Acknowledged { incarnation, held } => {
            out.push(ACKNOWLEDGED);
            out.extend_from_slice(&incarnation.to_be_bytes());
            out.extend_from_slice(&held.to_be_bytes());
        }
    }
    out
}

/// Reads a message; `None` if it is damaged.
pub(super) fn decode(mut bytes: &[u8]) -> Option<(Progress, Body<'_>)> {
    let rest = &mut bytes;
    let mut progress = Progress {
        epoch: take::<u32>(rest)?,
        decided: take::<u64>(rest)?,
        last_run: None,
    };
    if let Some(run) = rest.strip_prefix(&[LAST_RUN]) {
        *rest = run;
        progress.last_run = Some(operation::Layout::take(rest).ok()?);
    }

    let body = match take::<u8>(rest)? {
        FRAME => Body::Frame(core::mem::take(rest)),
        ASK => Body::Ask,
        OFFER => {
            let (state, tail) = State::take(rest)?;
            *rest = tail;
            Body::Offer(state)
        }
        FETCH => Body::Fetch(take_snapshot(rest)?, take::<u64>(rest)?),
        PIECE => Body::Piece(
            take_snapshot(rest)?,
            take::<u64>(rest)?,
            core::mem::take(rest),
        ),
        TAKE_OVER => Body::TakeOver,
        WAIVER => Body::Waiver(take::<Ballot>(rest)?),
        ACKNOWLEDGED => Body::Acknowledged {
            incarnation: take::<u32>(rest)?,
            held: take::<u64>(rest)?,
        },
        _ => return None,
    };

    // Trailing bytes count as damage.
    rest.is_empty().then_some((progress, body))
}

#[cfg(test)]
mod tests {
    use quorum::NodeId;

    use super::super::state::Members;
    use super::*;

    #[test]
    fn messages_round_trip_and_truncated_ones_cause_no_panic() {
        let mut progress = Progress {
            epoch: 3,
            decided: 70_000,
            last_run: None,
        };
        let snapshot = Snapshot {
            size: 9,
            ..Snapshot::default()
        };
        let state = State {
            members: Members::bootstrap(NodeId::new(4), 2),
            snapshot,
        };
        let acknowledged = Body::Acknowledged {
            incarnation: 9,
            held: 69_000,
        };
        let fixture = include_bytes!("../../../tests/specimens/paxos.acknowledged");
        assert_eq!(encode(progress, &acknowledged), fixture);
        let fixture = include_bytes!("../../../tests/specimens/paxos.waiver");
        let epoch = paxos_core::Epoch::new(3).unwrap();
        let waiver = Body::Waiver(Ballot::first(epoch, quorum::Member::new(1).unwrap()));
        assert_eq!(encode(progress, &waiver), fixture);
        assert_eq!(decode(fixture), Some((progress, waiver.clone())));
        progress.last_run = Some(Run::single(5, 7));
        let fixture = b"\x09\x05\0\0\0\0\0\0\0\x05\0\0\0\0\0\0\0\x07\0\0\0\0\0\0\0\x02";
        assert_eq!(encode(progress, &Body::Ask)[12..], *fixture);

        for (body, payload) in [
            (waiver, &b""[..]),
            (Body::Frame(b"frame"), b"frame"),
            (Body::Ask, b""),
            (Body::Offer(state), b""),
            (Body::Fetch(snapshot, 5), b""),
            (Body::Piece(snapshot, 5, b"data"), b"data"),
            (Body::TakeOver, b""),
            (acknowledged, b""),
        ] {
            let mut bytes = encode(progress, &body);
            bytes.extend_from_slice(payload);
            assert_eq!(decode(&bytes), Some((progress, body)));
            for end in 0..bytes.len() {
                let _ = decode(&bytes[..end]);
            }
        }
        assert_eq!(decode(&[0; 13]), None);
    }
}
