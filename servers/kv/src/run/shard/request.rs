//! What one shard asks of another's leader, and the reply. Each is one frame of a link.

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
    /// Asks for the view. A leader sends its own.
    Exchange { view: Option<&'a [u8]> },
    /// Asks for a view that has all that was committed before.
    Survey,
    /// Asks to commit `Admit`, `Piece`, `Take`, `Drop` or `Relay`.
    Commit { change: ShardChange<'a> },
    /// Asks for the leader's client address if the pieces are ready, and for nothing until then.
    Arrival { of: Move },
    /// Passes on messages that have no numbers, each as its entry, its channel and its text.
    Publish { group: u64, messages: &'a [u8] },
    /// Asks to reserve what a batch needs, and then to commit a piece of it. Each piece comes this
    /// way, so that a new leader reserves too. A node of version 6 finds it [`UNREADABLE`].
    Offer {
        need: Need,
        piece: Option<ShardChange<'a>>,
    },
    /// Asks any member for the health of its group. Earlier releases cannot read it.
    Health,
    /// Asks for the number of the next message that the shard expects of a group, if it has any.
    Expected { group: u64 },
}

/// What the target needs to hold the keys of a move.
#[derive(Clone, Copy)]
pub(super) struct Need {
    pub(super) source: u16,
    pub(super) number: u64,
    /// Their memory in the map.
    pub(super) bytes: u64,
    /// The earliest version of operations that can hold them.
    pub(super) version: u8,
}

/// How every release begins its answer to a request that it does not know.
pub(super) const UNREADABLE: &str = "ERR a message of another shard cannot be read";

pub(super) enum Response<'a> {
    Done {
        body: &'a [u8],
    },
    /// Nothing was done. It names the leader's id and peer address, if they are known.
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
