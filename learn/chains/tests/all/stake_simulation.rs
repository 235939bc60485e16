//! Three honest validators under proof-kit. A fourth is Byzantine: it sits beside each of them,
//! proposes on that node's chain and signs whatever that node signs.

use std::collections::BTreeMap;

use chains::Hash;
use chains::stake::*;
use proof_kit::*;
use serde::{Deserialize, Serialize};

use crate::gossip::{self, EVENTS, Follower, Gossip, NODES, Packet, Ticks};
use crate::keys::{Key, Keys};

const BYZANTINE: u8 = 3;
const VOTE_FILE: u8 = 0;
/// Each accepted proposal and link has a file, from this one up.
const FIRST_ITEM_FILE: u8 = 1;

#[derive(Clone, PartialEq, Hash, Debug, Serialize, Deserialize)]
enum Item {
    Proposal(Proposal),
    Vote(SignedVote),
    Link(Box<Link<4>>),
}

#[derive(Clone)]
struct Validator {
    me: u8,
    chain: u64,
    node: Node<4, 128>,
    voter: Voter,
    writing: Option<Ticket>,
    gossip: Gossip<Item>,
    follower: Follower,
}

impl Validator {
    /// Returns whether the item is a new proposal or link.
    fn accept(&mut self, slot: u64, item: &Item) -> bool {
        let result = match item {
            Item::Proposal(proposal) => self.node.handle_proposal(slot, proposal, &Keys),
            Item::Vote(vote) => self.node.handle_vote(vote, &Keys),
            Item::Link(link) => self.node.handle_link(link, &Keys),
        };
        while let Some(event) = self.node.poll_event() {
            self.follower.follow(event);
        }
        result.is_ok() && !matches!(item, Item::Vote(_)) && self.gossip.add(item)
    }

    fn receive(&mut self, slot: u64, item: Item, out: &mut Out<(Item, Checkpoint)>) {
        let file = u8::try_from(usize::from(FIRST_ITEM_FILE) + self.gossip.items.len());
        if self.accept(slot, &item) {
            if let Ok(file) = file {
                out.keep(file, &item);
            }
            out.tell((item, self.node.finalized()));
        }
    }

    fn publish(&mut self, slot: u64, item: Item, out: &mut Out<(Item, Checkpoint)>) {
        self.gossip.announce(&item, out);
        self.receive(slot, item, out);
    }
}

impl Process for Validator {
    type Plan = Config<4>;
    type Wish = u64;
    /// An item that it has accepted or a vote that it has signed, and its final checkpoint then.
    type Fact = (Item, Checkpoint);

    fn plan(random: &mut Random) -> (usize, Config<4>) {
        let stakes = random.pick(&[[1, 1, 1, 0], [3, 2, 2, 3], [2, 1, 1, 2], [1, 1, 1, 3]]);
        (
            NODES,
            Config {
                chain: random.below(1_000),
                stakes,
                epoch_blocks: random.pick(&[1, 2]),
            },
        )
    }

    fn foreign_plan(plan: &Config<4>) -> Config<4> {
        Config {
            chain: plan.chain + 1,
            ..*plan
        }
    }

    fn start(seat: Seat<'_, Config<4>>) -> Self {
        let mut config = *seat.plan;
        if seat.fault == "overrates-own-stake" {
            config.stakes[seat.me] *= 10;
        }
        // This driver neglects its duty, and takes a damaged store for an empty one.
        let blank = Disk::default();
        let disk = if seat.disk.is_damaged() {
            &blank
        } else {
            seat.disk
        };
        let node = Node::new(config).unwrap();
        let mut validator = Self {
            me: seat.me as u8,
            chain: config.chain,
            follower: Follower::new(node.head().hash, seat.fault),
            node,
            voter: Voter::restore(config.chain, disk.last(VOTE_FILE)),
            writing: None,
            gossip: Gossip::new(seat.me, seat.now),
        };
        for item in (FIRST_ITEM_FILE..=u8::MAX).map_while(|file| disk.last(file)) {
            validator.accept(u64::MAX, &item);
        }
        validator
    }

    fn handle(&mut self, now: Instant, input: Input<'_, u64>, out: &mut Out<Self::Fact>) {
        let items = self.gossip.handle(now, input, out);
        let slot = self.gossip.clock(now);
        for item in items {
            self.receive(slot, item, out);
        }
        match input {
            Input::Wish(_) => {
                let propose = |key| self.node.propose(slot, self.me.into(), &Key(key));
                if let Some(proposal) = propose(self.me).or_else(|| propose(BYZANTINE)) {
                    self.publish(slot, Item::Proposal(proposal), out);
                }
            }
            Input::Written(_, true) => {
                self.voter.handle_persisted(self.writing.take().unwrap());
                let own = self.voter.sign(&Key(self.me)).unwrap();
                out.tell((Item::Vote(own), self.node.finalized()));
                for vote in [own, Key(BYZANTINE).vote(self.chain, own.vote)] {
                    self.publish(slot, Item::Vote(vote), out);
                }
            }
            Input::Written(_, false) => out.store(VOTE_FILE, self.writing.as_ref().unwrap().vote()),
            Input::Time | Input::Packet(..) => {}
        }
        if let Some(link) = self.node.next_link() {
            self.publish(slot, Item::Link(link.into()), out);
        }
        if let Some(ticket) = self.node.next_vote().and_then(|it| self.voter.prepare(it)) {
            out.store(VOTE_FILE, ticket.vote());
            self.writing = Some(ticket);
        }
    }

    fn poll_timeout(&self) -> Option<Instant> {
        Some(self.gossip.due)
    }

    fn print(&self, print: &mut Print<'_>) {
        print.value(&(&self.node, &self.voter, &self.follower));
        self.gossip.print(print);
    }

    fn words(packet: &[u8]) -> String {
        words::<Packet<Item>>(packet)
    }

    fn response(hazard: Hazard) -> Option<Response> {
        Some(match hazard {
            Hazard::WipedDisk | Hazard::RolledBackDisk => {
                Response::CallersDuty("Do not vote with a key whose latest stored vote is lost.")
            }
            Hazard::DamagedRecord => {
                Response::CallersDuty("Checksum each record, and do not start from a damaged one.")
            }
            Hazard::Slowdown => {
                Response::CallersDuty("Make an epoch longer than its blocks and votes travel.")
            }
            Hazard::DuplicateId => Response::CallersDuty("Run one `Voter` for each key."),
            _ => Response::Survives,
        })
    }
}

#[derive(Clone, Default, Hash)]
struct Checker {
    ticks: Ticks,
    parents: BTreeMap<Hash, Hash>,
    links: Vec<Link<4>>,
    votes: Vec<SignedVote>,
    finals: Vec<Checkpoint>,
    /// The highest final checkpoint while the faults lasted.
    faulty_height: u64,
}

impl Checker {
    fn extends(&self, high: Checkpoint, low: Checkpoint) -> bool {
        std::iter::successors(Some(&high.hash), |it| self.parents.get(it)).any(|it| *it == low.hash)
    }

    fn check_final(&mut self, config: &Config<4>, new: Checkpoint, court: &mut Court) {
        if self.finals.contains(&new) {
            return;
        }
        if self
            .finals
            .iter()
            .any(|old| !self.extends(new, *old) && !self.extends(*old, new))
        {
            court.meet("conflicting final checkpoints", 1);
            let guilty = config
                .stake_of(|it| Evidence::find(it, &self.links, config.chain, &Keys).is_some());
            court.must("accountable", 3 * guilty >= config.total_stake(), || {
                format!("{new:?} conflicts, with evidence against a stake of only {guilty}")
            });
        }
        self.finals.push(new);
    }
}

impl Judge<Validator> for Checker {
    fn laws() -> Vec<Law> {
        let accountable =
            "conflicting final checkpoints yield evidence against a third of the stake";
        let innocent = "no two votes of an honest validator are evidence";
        vec![
            EVENTS,
            law(
                "accountable",
                accountable,
                Fault::Own("overrates-own-stake"),
            ),
            own_law("innocent", innocent, Fault::Forgets),
        ]
    }

    fn cases() -> &'static [&'static str] {
        &["conflicting final checkpoints"]
    }

    fn look(
        &mut self,
        group: &Group<'_, Validator>,
        event: &Event<'_, Validator>,
        court: &mut Court,
    ) {
        if let Event::Asked(_, tick) = *event {
            self.ticks.advance(group, *tick, court);
        }
        let Event::Told(me, (item, finalized)) = *event else {
            return;
        };
        match item {
            Item::Proposal(proposal) => _ = self.parents.insert(proposal.hash(), proposal.parent),
            Item::Link(link) => self.links.push(*link.clone()),
            Item::Vote(vote) => {
                let verify =
                    |old: &SignedVote| Evidence(*old, *vote).verify(group.plan.chain, &Keys);
                let offence = self.votes.iter().find_map(verify);
                court.must("innocent", offence.is_none(), || format!("{offence:?}"));
                self.votes.push(*vote);
            }
        }
        self.check_final(group.plan, *finalized, court);
        if !group.is_calm() {
            self.faulty_height = self.faulty_height.max(finalized.height);
        }
        if let Some(Validator { node, follower, .. }) = group.member(me) {
            court.must("events", follower.tip == Some(node.head().hash), || {
                format!("the events of {me} lead to {:?}", follower.tip)
            });
        }
    }

    fn wish(&self, group: &Group<'_, Validator>, random: &mut Random) -> Option<(usize, u64)> {
        let slot = self.ticks.next(group)?;
        let proposer = usize::from(group.plan.proposer(slot)?);
        let is_up = group.member(proposer).is_some();
        Some((if is_up { proposer } else { random.index(NODES) }, slot))
    }

    fn is_well(&self, group: &Group<'_, Validator>) -> bool {
        let is_lost = 3 * group.plan.stake_of(|it| it == BYZANTINE) >= group.plan.total_stake();
        let mut healthy = group.members().filter(|(me, ..)| !group.is_faulty(*me));
        is_lost || healthy.all(|(_, it, _)| it.node.finalized().height > self.faulty_height)
    }

    fn print(&self, print: &mut Print<'_>) {
        print.value(self);
    }
}

#[test]
fn invariants_hold_under_faults() {
    gossip::check_invariants::<Validator, Checker>();
}

#[test]
fn each_invariant_catches_its_planted_bug() {
    gossip::check_planted_bugs::<Validator, Checker>();
}

#[test]
fn hazards_have_the_declared_effects() {
    gossip::check_hazards::<Validator, Checker>("`chains`: Casper FFG");
}
