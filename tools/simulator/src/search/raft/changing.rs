//! The membership changes that are explored, and their names.

use raft_core::{Change, Raft};

use super::names::name;
use super::profile::Menu;
use super::step::{Acting, Nodes};
use crate::model;

/// A membership change. Nodes are identified by index.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Move {
    /// Adds the first joiner and removes the last member, or does only the one that is possible.
    Exchange,
    /// Adds this node as a learner.
    Teach(u8),
    /// Adds this node as a voter.
    LetIn(u8),
    /// Promotes this learner.
    Promote(u8),
    /// Removes this node.
    Dismiss(u8),
}

impl Move {
    pub(super) fn code(self) -> u32 {
        match self {
            Move::Exchange => 0,
            Move::Teach(place) => 1 << 4 | u32::from(place),
            Move::LetIn(place) => 2 << 4 | u32::from(place),
            Move::Promote(place) => 3 << 4 | u32::from(place),
            Move::Dismiss(place) => 4 << 4 | u32::from(place),
        }
    }

    pub(super) fn words(self) -> String {
        match self {
            Move::Exchange => "changes the membership".into(),
            Move::Teach(place) => format!("adds node {} as a learner", place + 1),
            Move::LetIn(place) => format!("adds node {}", place + 1),
            Move::Promote(place) => format!("promotes node {}", place + 1),
            Move::Dismiss(place) => format!("removes node {}", place + 1),
        }
    }
}

impl Nodes {
    /// What may be tried. Most is refused, which changes nothing.
    pub(super) fn moves(&self) -> Vec<Move> {
        let profile = &self.profile;
        let (members, all) = (profile.members as u8, self.identities.len() as u8);
        match profile.menu {
            Menu::Exchange => vec![Move::Exchange],
            Menu::Each => {
                let joiners = (members..all).flat_map(|place| {
                    [Move::Teach(place), Move::LetIn(place), Move::Promote(place)]
                });
                joiners.chain((0..all).map(Move::Dismiss)).collect()
            }
        }
    }
}

impl Acting<'_> {
    pub(super) fn reconfigure(&mut self, what: Move) {
        let identities = &self.nodes.identities;
        let members = self.nodes.profile.members;
        let place = usize::from;
        let changes = match what {
            Move::Exchange => {
                let joiner = identities.get(members).copied().map(Change::AddVoter);
                let leaver = Change::Remove(name(members - 1));
                joiner.into_iter().chain([leaver]).collect()
            }
            Move::Teach(at) => vec![Change::AddLearner(identities[place(at)])],
            Move::LetIn(at) => vec![Change::AddVoter(identities[place(at)])],
            Move::Promote(at) => vec![Change::Promote(name(place(at)))],
            Move::Dismiss(at) => vec![Change::Remove(name(place(at)))],
        };
        let _ = Raft::force_change(&mut self.local.machine, &changes);
        self.stepped(&model::Input::Reconfigure);
    }
}
