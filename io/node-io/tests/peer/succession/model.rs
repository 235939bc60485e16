//! Model checking of succession, on the shipping `Lineage::decide` and handshake.
//!
//! Production has two nodes. The operator creates up to two more clusters, lets a second node join
//! them, and moves, promotes and resumes nodes, in any order and at four addresses. Only the
//! operator's acts are bounded. Handshakes are atomic, and any number of them lies between two acts.
//!
//! Each handshake starts its nodes from what they have stored, which covers restarts. No handshake
//! has to happen, which covers partitions. Several nodes may have one address, as if they took turns.

mod nodes;

use std::assert_matches;
use std::hash::{DefaultHasher, Hash, Hasher as _};

use node_io::peer::Intent;
use proof_kit::search::explore::{End, Limits, explore};
use proof_kit::search::space::{Space, Step};

use nodes::{Creation, Flag, Halt, Handshake, Node, Nodes, Origin, Rules};

const COPY_IS_HARMLESS: &str = "a copy stops nothing";
const COPY_HAS_OWN_ADDRESS: &str = "a copy begins at no address of the original";
const VOTER_PREVENTS: &str = "no successor is created while an old voter answers";
const RIVAL_PREVENTS: &str = "no successor is created while another answers, even with --replace";
const PREDECESSOR_STOPS: &str = "a node that meets its successor stops";
const NEVER_MUTUAL: &str = "two clusters never stop each other";
const INVARIANTS: &[&str] = &[
    COPY_IS_HARMLESS,
    COPY_HAS_OWN_ADDRESS,
    VOTER_PREVENTS,
    RIVAL_PREVENTS,
    PREDECESSOR_STOPS,
    NEVER_MUTUAL,
];

// These do not hold, and the manual states them as limits.
const RESUMED_GOES_ON: &str = "an abandoned successor stops no node that was resumed";
const STRANGER_IS_HARMLESS: &str = "an unrelated cluster of the same name stops nothing";
const JOINER_GOES_ON: &str = "a new member that moves before its first handshake is not stopped";

const ADDRESSES: u8 = 4;
const CLUSTERS: usize = 3;
/// Node `slot` is in the cluster `slot / 2`, and its fellow member is `slot ^ 1`.
const SLOTS: usize = 2 * CLUSTERS;

/// What the operator knows of a cluster. The invariants use this, and not the nodes' lineages.
#[derive(Clone, Copy, Default, Hash)]
struct Cluster {
    source: Option<usize>,
    is_copy: bool,
    /// The addresses that the source had when this cluster was created, as bits.
    old_addresses: u8,
    has_stopped: [bool; CLUSTERS],
    was_resumed: bool,
}

#[derive(Clone, Copy, Hash)]
struct Member {
    node: Node,
    address: u8,
    /// All addresses that it has had, as bits. Its fellow member dials them all.
    known_at: u8,
    is_replaced: bool,
    /// It has been created or promoted as a successor's, or has met a member that was.
    acts_as_successor: bool,
}

#[derive(Clone, Copy, Default, Hash)]
struct State {
    members: [Option<Member>; SLOTS],
    clusters: [Cluster; CLUSTERS],
    acts: u8,
}

impl State {
    fn running(&self) -> impl Iterator<Item = (usize, Member)> + use<> {
        let members = self.members.into_iter().enumerate();
        members.filter_map(|(slot, member)| Some((slot, member.filter(|it| !it.is_replaced)?)))
    }

    fn member(&mut self, slot: usize) -> &mut Member {
        self.members[slot].as_mut().unwrap()
    }

    fn place(&mut self, slot: usize, node: Node, address: u8) {
        let known_at = 1 << address;
        self.members[slot] = Some(Member {
            node,
            address,
            known_at,
            is_replaced: false,
            acts_as_successor: false,
        });
    }
}

#[derive(Clone, Copy, Debug)]
enum Action {
    Create(Creation),
    Join { slot: usize, address: u8 },
    Move { slot: usize, address: u8 },
    Promote(usize),
    Resume(usize),
    Meet(usize, Handshake, usize),
}

struct Model {
    nodes: Nodes,
    acts_max: u8,
    checked: &'static [&'static str],
    /// The property that the current step has violated.
    violated: Option<&'static str>,
}

impl Model {
    fn require(&mut self, property: &'static str, holds: bool) {
        if !holds && self.checked.contains(&property) {
            self.violated = Some(property);
        }
    }

    fn actions(&self, state: &State) -> Vec<Action> {
        let mut actions = Vec::new();
        for (from, _) in state.running() {
            for (to, target) in state.running().filter(|(to, _)| *to != from) {
                actions.push(Action::Meet(from, Handshake::Probe, to));
                if state.members[from ^ 1].is_some_and(|it| it.known_at & 1 << target.address != 0)
                {
                    actions.push(Action::Meet(from, Handshake::Dial, to));
                }
            }
        }
        if state.acts == self.acts_max {
            return actions;
        }

        for (slot, member) in state.members.iter().enumerate() {
            let fellow = state.members[slot ^ 1];
            let free =
                (0..ADDRESSES).filter(|address| fellow.is_none_or(|it| it.address != *address));
            match member {
                Some(member) if member.is_replaced => actions.push(Action::Resume(slot)),
                Some(member) => {
                    let others = free.filter(|address| *address != member.address);
                    actions.extend(others.map(|address| Action::Move { slot, address }));
                    actions.extend(
                        state.clusters[slot / 2]
                            .is_copy
                            .then_some(Action::Promote(slot)),
                    );
                }
                None if fellow.is_some_and(|it| !it.is_replaced) => {
                    actions.extend(free.map(|address| Action::Join { slot, address }));
                }
                None => {}
            }
        }
        actions.extend(creations(state).into_iter().map(Action::Create));
        actions
    }

    /// Returns `None` if the action is refused or impossible.
    fn apply(&mut self, mut state: State, action: Action) -> Option<State> {
        state.acts += u8::from(!matches!(action, Action::Meet(..)));
        match action {
            Action::Create(creation) => self.create(&mut state, creation)?,
            Action::Join { slot, address } => {
                state.place(slot, self.nodes.blank(slot, address), address)
            }
            Action::Move { slot, address } => {
                let member = state.member(slot);
                member.node = self.nodes.moved(member.node, address);
                member.address = address;
                member.known_at |= 1 << address;
            }
            Action::Promote(slot) => {
                let copy = state.member(slot).node;
                state.member(slot).node = self.nodes.promote(copy, None)?;
                state.member(slot).acts_as_successor = true;
                state.clusters[slot / 2].is_copy = false;
                for (property, witness) in witnesses(&state, slot / 2) {
                    let is_refused = self.nodes.promote(copy, Some(witness)).is_none();
                    self.require(property, is_refused);
                }
            }
            Action::Resume(slot) => {
                state.member(slot).is_replaced = false;
                state.clusters[slot / 2].was_resumed = true;
                for cluster in &mut state.clusters {
                    cluster.has_stopped[slot / 2] = false;
                }
            }
            Action::Meet(from, handshake, to) => self.meet(&mut state, from, handshake, to)?,
        }
        Some(state)
    }

    /// Creates a cluster while nobody answers, and checks that each witness would have prevented it.
    fn create(&mut self, state: &mut State, creation: Creation) -> Option<()> {
        let Creation {
            cluster,
            address,
            flag,
            old_addresses,
            ..
        } = creation;
        state.place(2 * cluster, self.nodes.create(creation, None)?, address);
        let (Origin::Backup(source) | Origin::Survivor(source, _)) = creation.origin else {
            return Some(());
        };

        let is_at_old_address = old_addresses & 1 << address != 0;
        let is_copy = flag == Flag::As(Intent::Copy) || (flag == Flag::None && !is_at_old_address);
        state.clusters[cluster] = Cluster {
            source: Some(source),
            is_copy,
            old_addresses,
            ..Cluster::default()
        };
        state.member(2 * cluster).acts_as_successor = !is_copy;
        self.require(COPY_HAS_OWN_ADDRESS, !(is_copy && is_at_old_address));
        for (property, witness) in witnesses(state, cluster) {
            let is_exempt = is_copy || (flag == Flag::Replace && property == VOTER_PREVENTS);
            let holds = is_exempt || self.nodes.create(creation, Some(witness)).is_none();
            self.require(property, holds);
        }
        Some(())
    }

    fn meet(
        &mut self,
        state: &mut State,
        from: usize,
        handshake: Handshake,
        to: usize,
    ) -> Option<()> {
        let ends = self
            .nodes
            .meet(state.member(from).node, handshake, state.member(to).node)?;
        for ((own, other), (node, halt)) in [(from, to), (to, from)].into_iter().zip(ends) {
            let (ours, theirs) = (state.clusters[own / 2], state.clusters[other / 2]);
            let is_successor = state.member(other).acts_as_successor;
            let member = state.member(own);
            member.node = node;
            member.is_replaced = halt == Some(Halt::Replaced);
            member.acts_as_successor |=
                is_successor && own ^ 1 == other && handshake == Handshake::Dial;
            if is_successor && theirs.source == Some(own / 2) {
                self.require(PREDECESSOR_STOPS, member.is_replaced);
            }
            if halt.is_some() {
                self.require(COPY_IS_HARMLESS, !theirs.is_copy);
                self.require(RESUMED_GOES_ON, !ours.was_resumed);
                self.require(
                    STRANGER_IS_HARMLESS,
                    ours.source.or(theirs.source).is_some(),
                );
                // A node that knows nothing of the other cluster can be displaced after a move. That
                // includes a new member that has not met its own cluster yet.
                let is_informed = ours.source.is_none() || self.nodes.has_lineage(node);
                let is_related = ours.source == Some(other / 2)
                    || theirs.source == Some(own / 2)
                    || (ours.source.is_some() && ours.source == theirs.source);
                self.require(JOINER_GOES_ON, member.is_replaced || is_informed);
                if member.is_replaced || (is_related && is_informed) {
                    self.require(NEVER_MUTUAL, !ours.has_stopped[other / 2]);
                    state.clusters[other / 2].has_stopped[own / 2] = true;
                }
            }
        }
        Some(())
    }
}

/// All ways to create the next cluster.
fn creations(state: &State) -> Vec<Creation> {
    let Some(cluster) = (0..CLUSTERS).find(|cluster| state.members[2 * cluster].is_none()) else {
        return Vec::new();
    };
    let mut creations = Vec::new();
    for address in 0..ADDRESSES {
        let mut add = |origin, flag, old_addresses| {
            creations.push(Creation {
                cluster,
                address,
                origin,
                flag,
                old_addresses,
            })
        };
        add(Origin::Unrelated, Flag::None, 0);
        for (source, members) in state.members.chunks(2).take(cluster).enumerate() {
            let old_addresses = members
                .iter()
                .flatten()
                .fold(0, |bits, it| bits | 1 << it.address);
            for flag in [
                Flag::None,
                Flag::As(Intent::Successor),
                Flag::As(Intent::Copy),
                Flag::Replace,
            ] {
                add(Origin::Backup(source), flag, old_addresses);
                add(
                    Origin::Survivor(source, members[0].unwrap().node),
                    flag,
                    old_addresses,
                );
            }
        }
    }
    creations
}

/// The running nodes at the old addresses whose answer has to keep `cluster` from being a successor.
fn witnesses(state: &State, cluster: usize) -> Vec<(&'static str, Node)> {
    let new = state.clusters[cluster];
    let asked = state
        .running()
        .filter(|(slot, it)| slot / 2 != cluster && new.old_addresses & 1 << it.address != 0);
    let witness = |(slot, member): (usize, Member)| {
        if new.source == Some(slot / 2) {
            return Some((VOTER_PREVENTS, member.node));
        }
        let is_rival = member.acts_as_successor && state.clusters[slot / 2].source == new.source;
        is_rival.then_some((RIVAL_PREVENTS, member.node))
    };
    asked.filter_map(witness).collect()
}

impl Space for Model {
    type State = State;
    type Action = Action;

    fn initial(&mut self) -> State {
        let mut state = State::default();
        state.place(0, self.nodes.blank(0, 0), 0);
        state.place(1, self.nodes.blank(1, 1), 1);
        self.meet(&mut state, 0, Handshake::Dial, 1);
        self.meet(&mut state, 1, Handshake::Dial, 0);
        state
    }

    fn expand(&mut self, before: &State, steps: &mut Vec<Step<State, Action>>) {
        for action in self.actions(before) {
            if let Some(state) = self.apply(*before, action) {
                let print = self.fingerprint(&state);
                steps.push(Step {
                    action,
                    state,
                    print,
                    broken: self.violated.take(),
                });
            }
        }
    }

    fn fingerprint(&self, state: &State) -> u64 {
        let mut hasher = DefaultHasher::new();
        state.hash(&mut hasher);
        hasher.finish()
    }

    fn describe(&self, _: &State, action: Action) -> String {
        format!("{action:?}")
    }
}

fn check(rules: Rules, acts_max: u8, checked: &'static [&'static str]) -> End {
    let mut model = Model {
        nodes: Nodes::new(rules),
        acts_max,
        checked,
        violated: None,
    };
    let report = explore(
        &mut model,
        &Limits {
            keeps_parents: true,
            ..Limits::default()
        },
    );
    println!(
        "{acts_max} acts, {} states: {:#?}",
        report.states, report.end
    );
    report.end
}

#[slow]
#[test]
fn the_rules_of_succession_hold_for_three_acts() {
    assert_eq!(check(Rules::Shipping, 3, INVARIANTS), End::Closed);
}

#[slow]
#[test]
fn the_rule_by_address_fails_the_model() {
    for checked in [
        &[COPY_IS_HARMLESS],
        &[VOTER_PREVENTS],
        &[RIVAL_PREVENTS],
        &[PREDECESSOR_STOPS],
    ] {
        assert_matches!(
            check(Rules::Release5, 2, checked),
            End::Caught(_),
            "{checked:?}"
        );
    }
}

#[slow]
#[test]
fn the_model_reaches_the_limits_that_the_manual_states() {
    for checked in [&[RESUMED_GOES_ON], &[STRANGER_IS_HARMLESS]] {
        assert_matches!(
            check(Rules::Shipping, 2, checked),
            End::Caught(_),
            "{checked:?}"
        );
    }
}

#[test]
fn a_joiner_that_moves_to_an_old_address_is_displaced_only_before_its_first_handshake() {
    let restore = Action::Create(Creation {
        cluster: 1,
        address: 2,
        origin: Origin::Backup(0),
        flag: Flag::As(Intent::Successor),
        old_addresses: 0b11,
    });
    for has_met in [false, true] {
        let mut model = Model {
            nodes: Nodes::new(Rules::Shipping),
            acts_max: 3,
            checked: &[JOINER_GOES_ON],
            violated: None,
        };
        let mut actions = vec![
            restore,
            Action::Join {
                slot: 3,
                address: 3,
            },
        ];
        actions.extend(has_met.then_some(Action::Meet(2, Handshake::Dial, 3)));
        actions.extend([
            Action::Move {
                slot: 3,
                address: 1,
            },
            Action::Meet(0, Handshake::Dial, 3),
        ]);
        let mut state = model.initial();
        for action in actions {
            state = model.apply(state, action).unwrap();
        }
        assert_eq!(model.violated.is_none(), has_met);
        assert!(!state.member(3).is_replaced);
    }
}
