//! A chain in storms and small worlds of the proof kit. Member 0 stands for the Raft group: it alone changes the view.

use proof_kit::search::small::{Bounds, Timers};
use proof_kit::*;
use replication_core::chain::{
    Change, Config, Message, Node, ReadError, Record, Snapshot, Step, Ticket, View,
};
use serde::{Deserialize, Serialize};

use crate::proof::{self, PATIENCE, member};

const MEMBERS: usize = 5;
const LEASE: Duration = PATIENCE.saturating_mul(4);
/// A member reads from its state although it has no lease.
const NO_LEASE: &str = "reads-without-lease";
/// A member reads from its state although a command that concerns the read is under way.
const DIRTY: &str = "reads-when-dirty";
/// A member removes a silent one by itself, without the group.
const SELF_MADE: &str = "decides-alone";
/// The files of a member.
const LOG: u8 = 0;
const STATE: u8 = 1;

/// Commands are numbers. The odd ones write one key, the even ones another.
type Chain = Node<u32, MEMBERS, 4>;

#[derive(Debug, Serialize, Deserialize)]
enum Packet {
    Chain(Message<u32>),
    /// To the group, which answers with its view.
    Ask(Option<Change>),
    View(View<MEMBERS>),
    State(Snapshot, Vec<u32>),
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) enum Wish {
    Write(u32),
    /// Of this key.
    Read(u32),
    Change(Step),
}

#[derive(Clone, PartialEq, Debug)]
pub(crate) enum Fact {
    Applied(u64, u32),
    Reads,
    /// The key, and how many commands the state held that answered.
    Read(u32, usize),
    Met(&'static str),
}

#[derive(Clone, Hash)]
pub(crate) struct Peer {
    me: usize,
    members: usize,
    fault: &'static str,
    /// In a small world only wishes remove and append members, and time moves by whole leases.
    is_small: bool,
    /// The group's view, or the latest that a member has heard of.
    view: View<MEMBERS>,
    node: Chain,
    state: Vec<u32>,
    writing: Option<Ticket>,
    /// A key, and the index that the answer waits for.
    reading: Option<(u32, u64)>,
    asks: Instant,
}

impl Peer {
    fn decide(&mut self, change: Change, out: &mut Out<Fact>) {
        if self.view.apply(change).is_ok() {
            out.keep(STATE, &self.view);
            (1..self.members).for_each(|to| out.say(to, &Packet::View(self.view.clone())));
        }
    }

    fn on_packet(&mut self, now: Instant, from: usize, packet: Packet, out: &mut Out<Fact>) {
        match (packet, self.me) {
            (Packet::Ask(Some(change)), 0) => self.decide(change, out),
            (Packet::Ask(None), 0) => out.say(from, &Packet::View(self.view.clone())),
            (Packet::Ask(_), _) | (_, 0) => {}
            (Packet::Chain(message), _) => {
                if message.epoch < self.node.view().epoch()
                    && !self.view.members().contains(&member(from))
                {
                    out.tell(Fact::Met("messages of removed members"));
                }
                self.node.handle_message(now, member(from), &message);
            }
            (Packet::View(view), _) => {
                // With a seeded fault it may be refused.
                if self.node.handle_view(now, &view).is_ok() {
                    self.view = self.node.view().clone();
                }
            }
            (Packet::State(snapshot, state), _) => {
                if self.node.can_install(snapshot) {
                    self.state = state;
                    out.keep(STATE, &self.state);
                    self.node.handle_installed(snapshot);
                    out.tell(Fact::Met("snapshots"));
                }
            }
        }
    }

    fn on_read(&mut self, now: Instant, key: u32, out: &mut Out<Fact>) {
        let index = match (self.node.read(now, |it| it % 2 == key), self.fault) {
            (Ok(_), DIRTY) | (Err(ReadError::NoLease), NO_LEASE) => 0,
            (Ok(index), _) => index,
            (Err(_), _) => return,
        };
        if index > self.state.len() as u64 {
            out.tell(Fact::Met("reads that wait"));
        }
        self.reading = Some((key, index));
        out.tell(Fact::Reads);
    }

    fn work(&mut self, now: Instant, out: &mut Out<Fact>) {
        self.node.handle_timeout(now);
        while let Some((index, command)) = self.node.poll_committed() {
            self.state.push(*command);
            out.tell(Fact::Applied(index, *command));
            if index % 2 == 0 {
                out.keep(STATE, &self.state);
                self.node.compact(index);
            }
        }
        if let Some((key, _)) = self.reading.take_if(|it| it.1 <= self.state.len() as u64) {
            out.tell(Fact::Read(key, self.state.len()));
        }
        if let Some(record) = self.node.poll_persist().filter(|_| self.writing.is_none()) {
            out.append(LOG, &write(&record));
            self.writing = Some(record.ticket());
        }
        while let Some(it) = self.node.poll_transmit() {
            out.say(it.to.index(), &Packet::Chain(it.message));
        }
        if let Some(to) = self.node.poll_snapshot() {
            out.say(
                to.index(),
                &Packet::State(self.node.snapshot(), self.state.clone()),
            );
        }
        if let Some(change) = self
            .node
            .poll_change()
            .filter(|it| !self.is_small || it.step == Step::Confirm)
        {
            out.say(0, &Packet::Ask(Some(change)));
            if self.fault == SELF_MADE && self.view.apply(change).is_ok() {
                let _ = self.node.handle_view(now, &self.view);
            }
        }
        if now >= self.asks && self.is_small {
            self.asks = now.saturating_add(LEASE);
        } else if now >= self.asks {
            self.asks = now.saturating_add(PATIENCE.saturating_mul(2));
            out.say(0, &Packet::Ask(None));
            if !self.view.members().contains(&member(self.me)) {
                let change = self.view.change(Step::Append(member(self.me)));
                out.say(0, &Packet::Ask(Some(change)));
            }
        }
    }
}

impl Process for Peer {
    /// Whether the world is small.
    type Plan = bool;
    type Wish = Wish;
    type Fact = Fact;

    fn plan(chance: &mut Random) -> (usize, bool) {
        (3 + chance.index(3), false)
    }

    fn start(seat: Seat<'_, bool>) -> Self {
        let first: Vec<_> = (1..seat.members.min(4)).map(member).collect();
        let first = View::new(&first).unwrap();
        let config = Config {
            me: member(seat.me),
            lease: LEASE,
            drift: 50_000,
            life: seat.seed,
        };
        let state: Vec<u32> = seat
            .disk
            .last(STATE)
            .filter(|_| seat.me > 0)
            .unwrap_or_default();
        let mut node = Chain::restore(config, state.len() as u64, seat.now);
        for record in seat.disk.records(LOG) {
            // Only a seeded fault makes this fail, and that is for the laws to notice.
            let _ = node.recover(&read::<Record<Vec<u32>, MEMBERS>>(record).unwrap());
        }
        if node.view().epoch() == 0 {
            node = Chain::found(config, first.clone(), seat.now);
        }
        Peer {
            me: seat.me,
            members: seat.members,
            fault: seat.fault,
            is_small: *seat.plan,
            view: match seat.me {
                0 => seat.disk.last(STATE).unwrap_or(first),
                _ => node.view().clone(),
            },
            node,
            state,
            writing: None,
            reading: None,
            asks: seat.now,
        }
    }

    fn handle(&mut self, now: Instant, input: Input<'_, Wish>, out: &mut Out<Fact>) {
        match input {
            Input::Packet(from, packet) => {
                if let Some(packet) = read(packet) {
                    self.on_packet(now, from, packet, out);
                }
            }
            Input::Wish(Wish::Change(step)) => self.decide(self.view.change(*step), out),
            Input::Wish(Wish::Write(command)) => _ = self.node.propose(*command),
            Input::Wish(Wish::Read(key)) => self.on_read(now, *key, out),
            Input::Written(_, is_stored) => {
                if let Some(ticket) = self.writing.take().filter(|_| is_stored) {
                    self.node.handle_persisted(ticket);
                }
            }
            Input::Time => {}
        }
        if self.me > 0 {
            self.work(now, out);
        }
    }

    fn poll_timeout(&self) -> Option<Instant> {
        let timeout = self.node.poll_timeout().filter(|_| !self.is_small);
        (self.me > 0).then(|| timeout.unwrap_or(Instant::MAX).min(self.asks))
    }

    fn print(&self, print: &mut Print<'_>) {
        print.value(self);
        print.time(Instant::MAX);
    }

    fn words(packet: &[u8]) -> String {
        words::<Packet>(packet)
    }

    fn is_leader(&self) -> bool {
        self.view.head() == Some(member(self.me))
    }
}

#[derive(Clone, Default, Hash)]
pub(crate) struct Laws {
    /// The commands that any member has applied.
    order: Vec<u32>,
    /// How many there were when each member began its read.
    began: [usize; MEMBERS],
    writes: u32,
    has_written_in_calm: bool,
    has_read_in_calm: bool,
}

impl Judge<Peer> for Laws {
    fn laws() -> Vec<Law> {
        vec![
            law(
                "one-order",
                "All members apply the same command at each index",
                Fault::Own(SELF_MADE),
            ),
            law(
                "fresh-reads",
                "A read sees every write of its key that was applied anywhere before",
                Fault::Own(NO_LEASE),
            ),
        ]
    }

    fn cases() -> &'static [&'static str] {
        &[
            "snapshots",
            "reads that wait",
            "messages of removed members",
            "old heads that take a command",
        ]
    }

    fn look(&mut self, group: &Group<'_, Peer>, event: &Event<'_, Peer>, court: &mut Court) {
        match *event {
            Event::Asked(me, Wish::Write(_)) if !*group.plan => {
                self.writes += 1;
                let leads = |at| {
                    group
                        .member(at)
                        .map(|it| it.view.head() == Some(member(me)))
                };
                let is_old = leads(me) == Some(true) && leads(0) == Some(false);
                court.meet("old heads that take a command", u64::from(is_old));
            }
            Event::Told(me, &Fact::Applied(index, command)) => {
                if self.order.len() as u64 + 1 == index {
                    self.order.push(command);
                    self.has_written_in_calm = group.is_calm();
                }
                let first = self.order.get(index as usize - 1);
                let what = || format!("{me} applies {command} at {index}, another one {first:?}");
                court.must("one-order", first == Some(&command), what);
            }
            Event::Told(me, Fact::Reads) => self.began[me] = self.order.len(),
            Event::Told(me, &Fact::Read(key, len)) => {
                let before = &self.order[..std::mem::take(&mut self.began[me])];
                let missed = before.iter().skip(len).find(|it| *it % 2 == key);
                court.must("fresh-reads", missed.is_none(), || {
                    format!("{me} misses {missed:?}")
                });
                self.has_read_in_calm = group.is_calm();
            }
            Event::Told(_, Fact::Met(case)) => court.meet(case, 1),
            _ => {}
        }
    }

    fn wish(&self, group: &Group<'_, Peer>, chance: &mut Random) -> Option<(usize, Wish)> {
        let me = 1 + chance.index(group.len() - 1);
        Some(match chance.below(60) {
            // An operator may remove any member at any time.
            0 if !group.is_calm() => (0, Wish::Change(Step::Remove(member(me)))),
            ..30 if !self.has_written_in_calm => (me, Wish::Write(self.writes + 1)),
            _ => (me, Wish::Read(chance.below(2) as u32)),
        })
    }

    /// All members are back in the chain and hold all that was ever applied; writes and reads succeed again.
    fn is_well(&self, group: &Group<'_, Peer>) -> bool {
        let is_whole = |(me, it, _): (usize, &Peer, _)| {
            me == 0 || it.view.is_confirmed(member(me)) && it.state == self.order
        };
        self.has_written_in_calm && self.has_read_in_calm && group.members().all(is_whole)
    }

    fn print(&self, print: &mut Print<'_>) {
        print.value(self);
    }
}

#[test]
fn laws_of_the_chain_hold_in_storms() {
    proof::storms::<Peer, Laws>(500);
}

#[test]
fn each_law_of_the_chain_notices_its_fault_alone() {
    proof::faults::<Peer, Laws>(&[
        ("fresh-reads", Fault::Own(DIRTY)),
        ("fresh-reads", Fault::ClocksRunAway),
        ("one-order", Fault::Forgets),
    ]);
}

/// Members 1 and 2 are the chain.
fn small_world(
    wishes: [&[Wish]; 3],
    timers: Timers,
    crashes: u8,
    fault: Fault,
) -> Result<(), String> {
    let bounds = Bounds {
        wishes: wishes.map(Vec::from).into(),
        timers,
        crashes,
        fault,
        ..Bounds::default()
    };
    proof::search::<Peer, Laws>((3, true), bounds)
}

const THE_HEAD_IS_REPLACED: [&[Wish]; 3] = [
    &[Wish::Change(Step::Remove(member(1)))],
    &[Wish::Read(1)],
    &[Wish::Write(3)],
];

#[test]
fn an_old_primary_is_fenced_in_every_state_of_small_worlds() {
    let removes = |index| [Wish::Change(Step::Remove(member(index)))];
    small_world(
        [&removes(2), &[Wish::Write(1)], &[Wish::Read(1)]],
        Timers::Never,
        0,
        Fault::None,
    )
    .unwrap();
    small_world(
        [&removes(1), &[Wish::Write(1)], &[Wish::Write(3)]],
        Timers::Never,
        1,
        Fault::None,
    )
    .unwrap();
    let timers = Timers::InTime {
        moments: 1,
        drift: 0,
    };
    small_world(THE_HEAD_IS_REPLACED, timers, 0, Fault::None).unwrap();
    let story = small_world(THE_HEAD_IS_REPLACED, timers, 0, Fault::Own(NO_LEASE)).unwrap_err();
    assert!(story.contains("fresh-reads"), "{story}");
}

#[test]
#[ignore = "a million states"]
fn a_head_that_comes_back_agrees_in_every_state_of_a_larger_world() {
    let changes = [Step::Remove(member(1)), Step::Append(member(1))].map(Wish::Change);
    small_world(
        [&changes, &[Wish::Write(1)], &[Wish::Write(3)]],
        Timers::Never,
        0,
        Fault::None,
    )
    .unwrap();
}
