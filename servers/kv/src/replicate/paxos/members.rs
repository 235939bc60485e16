//! Membership changes that operators have requested.
//!
//! Each change ends the epoch, and the next one begins with the new members. A new node is a
//! learner until it has caught up; a separate change then makes it a voter.

use std::time::{Duration, Instant as Clock};

use paxos_core::multi::Slot;
use quorum::NodeId;
use raft_core::{Identity, Incarnation};

use super::state::{Seat, Seats, Standing};
use crate::base::outbox::Asker;
use crate::replicate::engine::machine::MEMBERS_MAX;

/// A new node is promoted to voter when it lags by at most this many slots.
pub(super) const PROMOTION_LAG_MAX: u64 = 64;

/// How long an operator waits for an answer.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(10);

/// How often to check whether a request has completed.
const LOOK_INTERVAL: Duration = Duration::from_millis(20);

/// What an operator wants.
#[derive(Clone, Debug)]
pub(super) enum Wish {
    /// This node is a member, and known to listen there.
    Add(Seat, Box<str>, Box<str>),
    /// It is none.
    Remove(NodeId),
    /// It has no vote.
    Demote(NodeId),
    /// It has one, or will.
    Promote(NodeId),
    /// It leads.
    Lead(NodeId),
}

#[derive(Debug)]
pub(super) struct Task {
    pub(super) wish: Wish,
    pub(super) asker: Asker,
    pub(super) end: Clock,
}

/// Pending membership requests.
#[derive(Debug, Default)]
pub(super) struct Members {
    pub(super) tasks: Vec<Task>,
    /// In which slot the leader says where somebody listens.
    pub(super) said: Option<Slot>,
}

impl Members {
    pub(super) fn wish(&mut self, wish: Wish, asker: Asker) {
        let end = Clock::now() + CHANGE_TIMEOUT;
        self.tasks.push(Task { wish, asker, end });
    }

    /// What the leader has gathered is not proposed: it has said nothing.
    pub(super) fn unsay(&mut self) {
        self.said = None;
    }

    /// Answers all operators: there is no time to wait for what they want.
    pub(super) fn give_up(&mut self) {
        for task in self.tasks.drain(..) {
            task.asker.refuse("UNCERTAIN this node is ending");
        }
    }

    pub(super) fn deadline(&self) -> Option<Clock> {
        (!self.tasks.is_empty()).then(|| Clock::now() + LOOK_INTERVAL)
    }
}

/// The membership that a request asks for.
///
/// # Errors
/// Why they cannot be had.
pub(super) fn wanted(seats: &Seats, wish: &Wish) -> Result<Seats, String> {
    let known = |node| {
        let seat = seats.find(node).copied();
        seat.ok_or_else(|| format!("ERR node {node} is no member"))
    };
    let next = match wish {
        Wish::Add(seat, ..) => match seats.find(seat.node) {
            Some(known) if known.incarnation != seat.incarnation => {
                let (node, life) = (seat.node, known.incarnation);
                return Err(format!(
                    "ERR node {node} is a member in another incarnation, {life}; RAFT.NODE REMOVE {node} first"
                ));
            }
            Some(_) => seats.clone(),
            None if seats.len() == MEMBERS_MAX => {
                return Err(format!("ERR a group has at most {MEMBERS_MAX} members"));
            }
            None => seats.with(*seat),
        },
        Wish::Remove(node) => seats.without(known(*node)?.node),
        Wish::Demote(node) => match known(*node)? {
            seat if seat.standing == Standing::Learner => seats.clone(),
            seat => seats.with(Seat {
                standing: Standing::Learner,
                ..seat
            }),
        },
        Wish::Promote(node) => match known(*node)? {
            seat if seat.standing != Standing::Learner => seats.clone(),
            seat => seats.with(Seat {
                standing: Standing::Newcomer,
                ..seat
            }),
        },
        Wish::Lead(_) => seats.clone(),
    };
    match next.voters().is_empty() {
        true => Err("ERR no voter would be left".into()),
        false => Ok(next),
    }
}

pub(super) fn identity(seat: &Seat) -> Identity {
    Identity::new(seat.node, Incarnation::new(seat.incarnation))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wishes_change_one_thing_and_nobody_may_take_the_last_vote() {
        let [one, two] = [1, 2].map(NodeId::new);
        let alone = Seats::of_founder(one, 7);
        let seat = Seat {
            node: two,
            incarnation: 8,
            standing: Standing::Newcomer,
        };
        let add = Wish::Add(seat, "peer".into(), "client".into());
        let both = wanted(&alone, &add).unwrap();
        assert_eq!(both.find(two), Some(&seat));
        assert_eq!(wanted(&both, &add).as_ref(), Ok(&both));
        let again = Seat {
            incarnation: 9,
            ..seat
        };
        let refused = wanted(&both, &Wish::Add(again, "peer".into(), "client".into()));
        assert!(refused.unwrap_err().contains("in another incarnation, 8"));
        for wish in [Wish::Remove(one), Wish::Demote(one)] {
            assert!(wanted(&both, &wish).unwrap_err().contains("no voter"));
        }
        for wish in [Wish::Remove(two), Wish::Promote(two)] {
            assert!(wanted(&alone, &wish).unwrap_err().contains("is no member"));
        }
        let told = wanted(&both, &Wish::Demote(two)).unwrap();
        assert_eq!(told.find(two).unwrap().standing, Standing::Learner);
        assert_eq!(
            wanted(&told, &Wish::Promote(two)).unwrap().find(two),
            Some(&seat)
        );
    }
}
