//! The traitors, the orders that they give, and the outcome.

use std::ops::Range;

use super::picture::Picture;

pub(super) const ATTACK: &str = "attack";
pub(super) const RETREAT: &str = "retreat";

/// The first generals are the traitors. The loyal ones after them are told to attack, and the rest to retreat.
#[derive(Clone, Copy)]
pub(super) struct Camp {
    pub(super) generals: u8,
    pub(super) traitors: u8,
    pub(super) attackers: u8,
    pub(super) title: &'static str,
}

pub(super) struct Outcome {
    /// What each loyal general does.
    pub(super) orders: Vec<Option<&'static str>>,
    pub(super) picture: Picture,
}

impl Camp {
    pub(super) const fn loyal(self) -> Range<u8> {
        self.traitors..self.generals
    }

    /// What the traitors tell a loyal general.
    pub(super) const fn told(self, general: u8) -> &'static str {
        if general < self.traitors + self.attackers {
            ATTACK
        } else {
            RETREAT
        }
    }
}

impl Outcome {
    pub(super) fn new(orders: Vec<Option<&'static str>>, picture: Picture) -> Outcome {
        let mut outcome = Outcome { orders, picture };
        if outcome.is_split() {
            outcome
                .picture
                .diagram
                .end("agreement", "Ann attacks, and Bob retreats", &[]);
        }
        outcome
    }

    pub(super) fn is_split(&self) -> bool {
        [ATTACK, RETREAT]
            .iter()
            .all(|order| self.orders.contains(&Some(order)))
    }
}
