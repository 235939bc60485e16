//! The requests that one shard sends to another's leader, and the responses.
//!
//! `caller` sends the requests and `host` answers them, each as one frame of a `link`. The
//! `layout!` calls define the wire format: a variant's tag, and then its fields in order.
//!
//! A *view* is one shard's knowledge of the cluster. A *move* transfers a batch of hash slots to a
//! target shard, and sends their keys in *pieces* (chunks).

use hashring::handoff::Move;

use crate::state::operation::{DecodeError, Layout, ShardChange, layout};

/// A request, and the shard that it is meant for.
#[derive(Debug)]
pub(super) struct Envelope<'a> {
    /// The cluster's id. It comes first, so that the receiver can check it before reading the rest.
    pub(super) cluster: u64,
    /// The shard's id, or `None` for any shard that is at the address.
    pub(super) shard: Option<u16>,
    pub(super) request: Request<'a>,
}

/// A request to another shard.
#[derive(Clone, Copy, Debug)]
pub(super) enum Request<'a> {
    /// Asks for the shard's view. A leader sends its own along.
    Exchange { view: Option<&'a [u8]> },
    /// Asks for a view that reflects everything committed before the request.
    Survey,
    /// Asks to commit `Admit`, `Take`, `Drop` or `Relay`.
    Commit { change: ShardChange<'a> },
    /// Asks whether all pieces of a move are decoded. The reply is the leader's client address if
    /// so, and empty until then.
    Arrival { of: Move },
    /// Passes on unnumbered messages, each as its log index, its channel and its text.
    Publish { group: u64, messages: &'a [u8] },
    /// Asks to reserve memory for a batch, and then to commit `piece` if there is one. Every piece
    /// is sent this way, so that a new leader reserves too.
    Offer {
        need: Need,
        piece: Option<ShardChange<'a>>,
    },
    /// Asks any member for the health of its group.
    Health,
    /// Asks for the sequence number of the next published message that the shard expects from
    /// `group`, if it knows one.
    Expected { group: u64 },
}

/// The resources that the target needs to hold the keys of a move.
#[derive(Clone, Copy, Debug)]
pub(super) struct Need {
    /// The id of the shard that sends the keys.
    pub(super) source: u16,
    /// The number of the move at its source.
    pub(super) number: u64,
    /// The memory that the keys take in the map.
    pub(super) bytes: u64,
    /// The earliest version of operations that can hold the keys.
    pub(super) version: u8,
}

/// The start of the error with which every release answers a request that it does not know.
pub(super) const UNREADABLE: &str = "ERR a message of another shard cannot be read";
/// The advice when another shard may be too old. A link between shards states no release.
pub(super) const FULL_STOP: &str =
    "if the shards differ by more than one release, upgrade the cluster with a full stop";

/// The response to a `Request`.
#[derive(Debug)]
pub(super) enum Response<'a> {
    /// The request has succeeded. The meaning of `body` depends on the request.
    Done { body: &'a [u8] },
    /// Nothing was done. `leader` is the leader's id and peer address, if they are known.
    NotLeader { leader: Option<(u64, &'a [u8])> },
    /// The request has failed. `error` is the text of a RESP error.
    Failed { error: &'a [u8] },
}

layout!(struct Envelope<'a> { cluster, shard, request });
layout!(enum Request<'a> {
    0 Exchange { view }
    1 Survey {}
    2 Commit { change }
    3 Arrival { of }
    4 Publish { group, messages }
    5 Offer { need, piece }
    6 Health {}
    7 Expected { group }
});
layout!(struct Need { source, number, bytes, version });
layout!(enum Response<'a> {
    0 Done { body }
    1 NotLeader { leader }
    2 Failed { error }
});

/// Encodes a value into a new buffer.
pub(super) fn encode<'a>(value: &impl Layout<'a>) -> Vec<u8> {
    let mut frame = Vec::new();
    value.put(&mut frame);
    frame
}

/// The error text for a request or a response that cannot be decoded.
pub(super) fn unreadable(error: DecodeError) -> String {
    format!("{UNREADABLE}: {error}")
}
