//! The log entries that change a group's role in a sharded cluster. `store::shard` applies them.
//!
//! A *shard* is a replicated group that owns some of the hash slots of Redis Cluster. A *move*
//! transfers slots from a source shard to a target by two-phase commit:
//!
//! - the source logs `Freeze`, which holds up writes to the slots;
//! - the target logs the keys (the *cargo*) in chunks, each a `Piece`;
//! - the source commits with `Give`, or aborts with `Thaw`;
//! - the target follows with `Take` or `Drop`, and the source ends the move with `Done`.
//!
//! [`hashring::handoff`] has the protocol.

use hashring::handoff::{Claim, Inbound, Move, Phase, Run, Slots, Transfer};

use super::layout::layout;
use super::{DecodeError, Layout};
use crate::base::timestamp::Timestamp;

/// An operator's order to move slots to another shard. The source carries it out in batches, one
/// move each.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Plan {
    /// The slots to move.
    pub slots: Slots,
    /// The id of the shard that receives them.
    pub target: u16,
    /// The most bytes to send per second, or 0 for no limit.
    pub rate: u64,
    /// Whether slots above [`LARGE_BYTES`](crate::state::store::LARGE_BYTES) move too.
    pub allows_large: bool,
}

/// A change to a group's sharding state. Each is safe to repeat.
///
/// The fields that recur are:
///
/// - `cluster`: the id of the sender's cluster;
/// - `group`: the id of a replicated group;
/// - `shard` and `target`: ids of shards;
/// - `view`: an encoded [`View`](crate::state::store::View), another shard's picture of the
///   cluster;
/// - `number`: the sequence number of one of this shard's outgoing moves;
/// - `of`: the incoming move that the step belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "the fields recur, and are explained above")]
pub enum ShardChange<'a> {
    /// Makes this group shard 1 of a new cluster, with all slots.
    Create { cluster: u64, group: u64 },
    /// Reserves the id of a new shard for a group.
    Admit {
        cluster: u64,
        shard: u16,
        group: u64,
    },
    /// Makes this empty group a shard of the cluster that the view is from.
    Join {
        shard: u16,
        group: u64,
        view: &'a [u8],
    },
    /// Merges another shard's view of the cluster into this shard's.
    Learn { view: &'a [u8] },
    /// Removes this shard once it is empty, or another one that is lost for good.
    Remove { shard: u16 },
    /// Replaces the plans for those of the slots that this shard owns.
    Plan { plan: Plan },
    /// Cancels the plans for some slots.
    Stop { slots: Slots },
    /// Takes a slot out of its plan, because it is too large.
    Skip { slot: u16 },
    /// Prevents moves from beginning for this many milliseconds.
    Pause { millis: u64 },
    /// Begins a move of planned slots.
    Freeze {
        number: u64,
        slots: Slots,
        target: u16,
    },
    /// Stores one chunk of a move's [`Cargo`](crate::state::store::Cargo) at the target: `bytes`,
    /// at `offset` of `total` bytes.
    Piece {
        cluster: u64,
        of: Move,
        offset: u64,
        total: u64,
        bytes: &'a [u8],
    },
    /// Commits a move. `leader` is the client address of the target's leader.
    Give { number: u64, leader: &'a [u8] },
    /// Aborts a move.
    Thaw { number: u64 },
    /// Makes the target the owner. `given_at` is the time of the `Give`, by the source's clock.
    Take {
        cluster: u64,
        of: Move,
        given_at: Timestamp,
    },
    /// Makes the target discard the chunks that it has received for a move.
    Drop { cluster: u64, of: Move },
    /// Ends a move whose decision the target has confirmed.
    Done { number: u64 },
    /// Continues this shard as another group after a disaster recovery. The end of the old group's
    /// log may be lost, and moves with it.
    Recover { group: u64 },
    /// Makes this shard the owner of slots whose data is lost.
    Adopt { slots: Slots },
    /// Sets aside a decided move whose target is unreachable, so that moves to other shards can
    /// begin. It may only follow an entry of
    /// [`Version::SEVENTH`](crate::base::version::Version::SEVENTH).
    Park { number: u64 },
    /// Publishes another shard's pub/sub messages, each a channel and a payload.
    ///
    /// `origin` is the group that they come from, and the sequence number of the first message. If
    /// the numbers cannot show whether earlier messages are missing, `has_gap` says so. Like
    /// `Park`, this may only follow an entry of the seventh version.
    Relay {
        origin: Option<(u64, u64)>,
        has_gap: bool,
        messages: &'a [u8],
    },
}

impl<'a> ShardChange<'a> {
    /// Encodes the change, for one shard to send to another.
    pub fn to_bytes(self) -> Vec<u8> {
        let mut out = Vec::new();
        self.put(&mut out);
        out
    }

    /// Decodes a change, which must fill all of `bytes`.
    ///
    /// # Errors
    /// The bytes are not a valid `ShardChange`.
    pub fn from_bytes(mut bytes: &'a [u8]) -> Result<Self, DecodeError> {
        let change = Self::take(&mut bytes)?;
        bytes
            .is_empty()
            .then_some(change)
            .ok_or(DecodeError::Trailing)
    }
}

// The `layout!` lists define the encoding: the number of each variant, and the order of the fields.
// They must never change, because existing logs have to stay readable.
layout!(enum ShardChange<'a> {
    0 Create { cluster, group }
    1 Admit { cluster, shard, group }
    2 Join { shard, group, view }
    3 Learn { view }
    4 Remove { shard }
    5 Plan { plan }
    6 Stop { slots }
    7 Skip { slot }
    8 Pause { millis }
    9 Freeze { number, slots, target }
    10 Piece { cluster, of, offset, total, bytes }
    11 Give { number, leader }
    12 Thaw { number }
    13 Take { cluster, of, given_at }
    14 Drop { cluster, of }
    15 Done { number }
    16 Recover { group }
    17 Adopt { slots }
    18 Park { number }
    19 Relay { origin, has_gap, messages }
});
layout!(enum Phase { 0 Frozen {} 1 Given {} 2 Thawed {} });
layout!(struct Plan { slots, target, rate, allows_large });
layout!(struct Slots { first, last });
layout!(struct Claim { generation, owner });
layout!(struct Run { slots, claim, is_held });
layout!(struct Move { source, target, number, slots, generation });
layout!(struct Transfer { of, received, total });
layout!(struct Inbound { source, closed, open });
