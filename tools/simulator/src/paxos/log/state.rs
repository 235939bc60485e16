//! The replicated state: a few values, the outcome of each command, and the membership.

use std::collections::BTreeMap;

use paxos_core::multi::{Chain, Chosen, Entry};
use proof_kit::clients::Request;
use serde::{Deserialize, Serialize};

use super::mode::{Command, Mode};
use crate::paxos::group::Group;
use crate::paxos::plain::Plain;

/// The state of the application.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub(super) struct State {
    /// The first slot that it does not contain.
    pub(super) slot: u64,
    pub(super) epoch: u32,
    pub(super) group: Group,
    /// The end of the epoch before.
    pub(super) stop: Option<u64>,
    pub(super) chain: Plain<Chain>,
    values: BTreeMap<u32, u32>,
    /// The value after each operation, by its number.
    done: BTreeMap<u32, u32>,
}

impl State {
    pub(super) fn new(group: Group) -> Self {
        State {
            slot: 0,
            epoch: 0,
            group,
            stop: None,
            chain: Plain::default(),
            values: BTreeMap::new(),
            done: BTreeMap::new(),
        }
    }

    /// Which of two states is the later one.
    pub(super) const fn order(&self) -> (u32, u64) {
        (self.epoch, self.slot)
    }

    /// Whether this is a later state than `own`, and no obvious forgery. Slots go on from one epoch
    /// to the next, and a state contains the stop that has begun its epoch.
    pub(super) fn can_follow(&self, own: &Self) -> bool {
        let has_its_stop = self.stop.is_none_or(|stop| stop < self.slot);
        self.order() > own.order() && self.slot >= own.slot && has_its_stop
    }

    pub(super) fn value(&self, key: u32) -> u32 {
        self.values.get(&key).copied().unwrap_or(0)
    }

    /// What was there after an operation, if it was decided.
    pub(super) fn outcome(&self, number: u32) -> Option<u32> {
        self.done.get(&number).copied()
    }

    /// Whether clients could not tell them apart.
    pub(super) fn agrees(&self, other: &Self) -> bool {
        (self.epoch, self.group, self.stop) == (other.epoch, other.group, other.stop)
            && (&self.values, &self.done) == (&other.values, &other.done)
    }

    /// Does what the next slot says. Says what is remarkable about it, or what is wrong.
    /// `is_careless` does a command again that was decided again.
    pub(super) fn apply<M: Mode>(
        &mut self,
        chosen: &Chosen<'_, M::Value>,
        is_careless: bool,
    ) -> Result<Option<&'static str>, &'static str> {
        assert_eq!(chosen.slot.number(), self.slot, "slots come in order");
        let command = M::admit(&mut self.chain.0, chosen);
        let is_stop = matches!(chosen.entry, Entry::Stop(_));
        if is_stop {
            (self.stop, self.epoch) = (Some(self.slot), self.epoch + 1);
        }
        self.slot += 1;
        match command {
            Some(Command::Client(request, found)) => {
                if self.outcome(request.number).is_some() && !is_careless {
                    return Ok(Some("commands decided twice"));
                }
                let is_misplaced = M::IS_CHAINED && found != self.value(request.key);
                self.perform(request);
                if is_misplaced {
                    return Err("was made for another state");
                }
            }
            Some(Command::Members(group)) => self.group = group,
            None if is_stop => return Err("ended the epoch and does not count"),
            None if *chosen.entry == Entry::Noop => {}
            None => return Ok(Some("commands passed over")),
        }
        Ok(None)
    }

    /// Does what a client wants.
    pub(super) fn perform(&mut self, request: Request) {
        let value = request.want.apply(self.value(request.key));
        self.values.insert(request.key, value);
        self.done.insert(request.number, value);
    }
}
