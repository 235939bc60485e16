//! Leader election with the bully and ring algorithms: the member with the highest number leads.
//! **A network partition produces two leaders.**
//!
//! [`Bully`] asks everybody above itself `[GarciaMolina82]`, [`Ring`] passes a message round `[Chang79]`. Both take a member that does not
//! answer for dead. If only the link to it is cut, it takes the others for dead as well, and each side has a leader. No timeout cures that,
//! and neither do more messages: `tests/election.rs` shows it, and storms find it within seconds.
//!
//! So an election here has no winner without a [`Token`], greater than those of all winners that it has heard of. Two leaders are possible,
//! and harmless where a [`Fence`](crate::fence::Fence) guards what they do: the resource takes the one with the greater token. Where there
//! is nothing to put a fence on, take `raft-core` or the leader of `paxos-core`, for which more than half have to vote, or a
//! [lock](crate::lock) in a replicated log.
//!
//! # Deviations
//!
//! The leader repeats that it leads, so that the others notice when it is gone. A bid is stored before anybody hears of it, so that no
//! token is used twice. In the ring, bids are compared, and not numbers of members: after a change that not all have heard of, the member
//! that knows more wins.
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

/// A leader, as far as a member has heard.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Leader {
    /// The member that leads.
    pub member: Member,
    /// Its epoch. The leader sends it along with whatever it does.
    pub token: Token,
}

/// The lowest bits of the number of a grant say who the leader is.
const MEMBER_BITS: u32 = 6;

impl Leader {
    fn of(token: Token) -> Self {
        let bits = (token.value() >> 1) % (1 << MEMBER_BITS);
        // All numbers of so many bits are members.
        let member = usize::try_from(bits).ok().and_then(Member::new);
        Self {
            member: member.unwrap_or(Member::FIRST),
            token,
        }
    }
}

/// What a member bids that has heard of this: more than everybody has bidden, as far as it knows. `None` if there is nothing more.
#[cfg_attr(target_pointer_width = "32", inline(never))]
fn bid(latest: Option<Token>, me: Member) -> Option<Token> {
    let epoch = latest.map_or(0, |token| token.value() >> 1 >> MEMBER_BITS);
    let me = u64::try_from(me.index()).unwrap_or(0);
    Token::of_grant((epoch + 1) << MEMBER_BITS | me, false)
}
