//! The requests that one shard sends to another's leader, and the responses. Each is one frame of a
//! link.

use hashring::handoff::Move;

use crate::state::operation::{DecodeError, Layout, ShardChange, layout};

/// A request, and the shard that it is meant for.
pub(super) struct Envelope<'a> {
    pub(super) cluster: u64,
    /// `None` for whichever shard is at the address.
    pub(super) shard: Option<u16>,
    pub(super) request: Request<'a>,
}

#[derive(Clone, Copy)]
pub(super) enum Request<'a> {
    /// Asks for the shard's view. A leader sends its own along.
    Exchange { view: Option<&'a [u8]> },
    /// Asks for a view that reflects everything committed before the request.
    Survey,
    /// Asks to commit `Admit`, `Piece`, `Take`, `Drop` or `Relay`.
    Commit { change: ShardChange<'a> },
    /// Asks whether all pieces of a move are decoded. The reply is the leader's client address if
    /// so, and empty until then.
    Arrival { of: Move },
    /// Passes on unnumbered messages, each as its log index, its channel and its text.
    Publish { group: u64, messages: &'a [u8] },
    /// Asks to reserve memory for a batch, and then to commit a piece of it. Every piece is sent
    /// this way, so that a new leader reserves too. A node of version 6 answers [`UNREADABLE`].
    Offer {
        need: Need,
        piece: Option<ShardChange<'a>>,
    },
    /// Asks any member for the health of its group. Earlier releases cannot read it.
    Health,
    /// Asks for the number of the next message that the shard expects from `group`, if it knows
    /// one.
    Expected { group: u64 },
}

/// The resources that the target needs to hold the keys of a move.
#[derive(Clone, Copy)]
pub(super) struct Need {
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

pub(super) enum Response<'a> {
    Done {
        body: &'a [u8],
    },
    /// Nothing was done. `leader` is the leader's id and peer address, if they are known.
    NotLeader {
        leader: Option<(u64, &'a [u8])>,
    },
    Failed {
        error: &'a [u8],
    },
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

pub(super) fn encode<'a>(value: &impl Layout<'a>) -> Vec<u8> {
    let mut frame = Vec::new();
    value.put(&mut frame);
    frame
}

pub(super) fn unreadable(error: DecodeError) -> String {
    format!("{UNREADABLE}: {error}")
}
