//! Leader election with the bully and ring algorithms: the member with the highest number leads.
//! **A network partition produces two leaders.**
//!
//! [`Bully`] asks all higher members `[GarciaMolina82]`, and [`Ring`] passes a message round a ring
//! `[Chang79]`. Both assume that a silent member has crashed. In a partition both sides assume
//! that, and each elects a leader. No timeout or extra message prevents it: `tests/election.rs`
//! shows the case, and simulation finds it within seconds.
//!
//! So every winner gets a [`Token`] greater than those of all winners that it knows of. Two leaders
//! are harmless if a [`Fence`](crate::fence::Fence) guards their work, because the resource accepts
//! the greater token. If the work cannot be fenced, use a majority-based election (`raft-core`, or
//! the leader of `paxos-core`) or a [lock](crate::lock) on a replicated log.
//!
//! # Deviations
//!
//! The leader repeats its announcement as a heartbeat. A *bid*, the token with which a member wants
//! to lead, is stored before it is sent, so that no token is used twice. The ring compares bids
//! instead of member numbers. So if only some members have seen the latest leader, one of those
//! wins, because its bid is greater.
//!
//! A member whose bid is not stored within one timeout stands aside until it is, so that a hung
//! disk does not keep the others from electing a leader.
//!
//! # Requirements
//!
//! - A member cannot tell that its stored token was lost or replaced by an older one, and may then
//!   lead with a token that it has used before. Restore such a member with a token above all that
//!   were used, such as the greatest [`Mark::latest`](crate::fence::Mark::latest) plus 2^32. Do not
//!   start a member whose stored token is damaged.
//! - Messages name neither a cluster nor an incarnation. The transport keeps out other clusters,
//!   and a second process with the number of a running member.

mod bully;
mod ring;

use quorum::Member;

use crate::fence::Token;

pub use bully::{Bully, BullyMessage};
pub use ring::{Ring, RingMessage};

/// A member's view of the leader.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Leader {
    /// The member that leads.
    pub member: Member,
    /// Its epoch, which it sends as a fencing token with every request.
    pub token: Token,
}

/// The width of the member number in a leader's token. From the lowest bit up, a token has its
/// shared flag (always 0 here), the member number, and the epoch.
const MEMBER_BITS: u32 = 6;

impl Leader {
    /// The leader that owns this token.
    fn of(token: Token) -> Self {
        // Skip the shared flag, and keep the member number.
        let bits = (token.value() >> 1) % (1 << MEMBER_BITS);
        // Every value of `MEMBER_BITS` bits is a valid member.
        let member = usize::try_from(bits).ok().and_then(Member::new);
        Self {
            member: member.unwrap_or(Member::FIRST),
            token,
        }
    }
}

/// A member's next bid: its own token for the epoch after that of `latest`, the greatest token that
/// it knows. `None` if the tokens are exhausted.
#[cfg_attr(target_pointer_width = "32", inline(never))]
fn bid(latest: Option<Token>, me: Member) -> Option<Token> {
    let epoch = latest.map_or(0, |token| token.value() >> 1 >> MEMBER_BITS);
    let me = u64::try_from(me.index()).unwrap_or(0);
    Token::of_grant((epoch + 1) << MEMBER_BITS | me, false)
}
