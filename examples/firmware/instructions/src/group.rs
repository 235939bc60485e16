//! A 16-byte entry in a Raft group of three, from the proposal until all nodes have applied it,
//! with nothing else in flight.
//!
//! A node is polled after each input until it has no more work. Writes complete at once.
//!
//! There are two counts. In one, the leader announces the commit at once. In the other, the next
//! entry is proposed as soon as the leader has applied the previous one, and carries the commit
//! index.

use board::Counter;
use clocks::Instant;
use harness::raft_group::{self, FRAME_BYTES, NODES, Node, Nodes, WINDOW_BYTES};
use raft_core::{Change, Committed, Ready};

const ENTRY: [u8; 16] = *b"valve 3 set 0.75";
/// Entries before the one that counts, so that it finds things as they always are.
const ENTRIES: usize = 5;
/// Many times what it takes: reached only if the group makes no progress.
const STEPS_MAX: usize = 10_000;

/// What a driver calls.
#[derive(Clone, Copy)]
enum Call {
    Propose,
    Persist,
    Transmit,
    Receive,
    Apply,
}

const CALLS: [(Call, &str); 5] = [
    (Call::Propose, "`propose`"),
    (Call::Persist, "`poll_persist`, `handle_persisted`"),
    (Call::Transmit, "`poll_draft`"),
    (Call::Receive, "`handle_frame`"),
    (Call::Apply, "`poll_committed`, `poll_event`"),
];

struct Group<'a, 'b> {
    counter: &'a Counter,
    nodes: &'a mut Nodes<'b>,
    now: Instant,
    /// Who has had an input since it was served.
    awake: [bool; NODES],
    applied: [usize; NODES],
    /// Instructions of each node for each call.
    spent: [[u32; CALLS.len()]; NODES],
}

/// Counts and prints them.
///
/// # Errors
///
/// What did not happen.
pub(crate) fn report(counter: &Counter) -> Result<(), &'static str> {
    let mut windows = [[0; WINDOW_BYTES]; NODES];
    let mut nodes = Nodes::new();
    raft_group::make(&mut nodes, &mut windows)?;
    let mut group = Group {
        counter,
        nodes: &mut nodes,
        now: Instant::ZERO,
        awake: [true; NODES],
        applied: [0; NODES],
        spent: [[0; CALLS.len()]; NODES],
    };
    group.until("there is no leader", |group| {
        group.nodes[0].is_established()
    })?;
    let others = [1, 2].map(|index| Change::AddVoter(group.nodes[index].identity()));
    let changed = group.nodes[0].force_change(&others);
    changed.map_err(|_| "the others were refused")?;
    group.awake[0] = true;
    group.until("the others are no voters", |group| {
        group.nodes.iter().all(Node::is_voter) && !group.awake.contains(&true)
    })?;
    for entry in 1..=ENTRIES {
        group.propose()?;
        while group.awake.contains(&true) {
            group.serve()?;
        }
        if group.applied != [entry; NODES] {
            return Err("an entry took more than its messages");
        }
    }
    let alone = group.spent;
    for entry in ENTRIES + 1..=2 * ENTRIES {
        group.propose()?;
        group.serve()?;
        group.apply(0);
        if group.applied != [entry, entry - 1, entry - 1] {
            return Err("an entry in a row took more than its messages");
        }
    }
    let in_a_row = group.spent;
    for (place, who) in ["leader", "follower"].into_iter().enumerate() {
        let sum = |spent: [u32; CALLS.len()]| spent.iter().sum::<u32>();
        let print = |what: &str, count| board::println!("raft-core | {what}, {who} | {count}");
        print("an entry of 16 bytes among three", sum(alone[place]));
        for (call, name) in CALLS {
            let count = alone[place][call as usize];
            if count > 0 {
                board::println!("raft-core | of that, {who}: {name} | {count}");
            }
        }
        print("such entries in a row, each", sum(in_a_row[place]));
    }
    Ok(())
}

impl Group<'_, '_> {
    /// The leader is given the next entry, from which on everything is counted.
    fn propose(&mut self) -> Result<(), &'static str> {
        self.spent = [[0; CALLS.len()]; NODES];
        let (count, proposed) = self.counter.count(|| self.nodes[0].propose(&ENTRY));
        proposed.map_err(|_| "an entry was refused")?;
        self.spend(0, Call::Propose, count);
        self.awake[0] = true;
        Ok(())
    }

    fn spend(&mut self, index: usize, call: Call, instructions: u32) {
        self.spent[index][call as usize] += instructions;
    }

    /// Serves everybody and lets time pass until `done`.
    fn until(
        &mut self,
        otherwise: &'static str,
        done: impl Fn(&Self) -> bool,
    ) -> Result<(), &'static str> {
        for _ in 0..STEPS_MAX {
            if done(self) {
                return Ok(());
            }
            if !self.awake.contains(&true) {
                let wanted = self.nodes.iter().filter_map(Node::poll_timeout).min();
                self.now = self.now.max(wanted.ok_or("no node wants to be woken")?);
                for node in self.nodes.iter_mut() {
                    let handled = node.handle_timeout(self.now);
                    handled.map_err(|_| "a node is faulted")?;
                }
                self.awake = [true; NODES];
            }
            self.serve()?;
        }
        Err(otherwise)
    }

    /// Does all that those want who had an input.
    fn serve(&mut self) -> Result<(), &'static str> {
        for index in 0..NODES {
            if core::mem::take(&mut self.awake[index]) {
                self.persist(index)?;
                while self.transmit(index)? {}
                self.apply(index);
            }
        }
        Ok(())
    }

    fn persist(&mut self, index: usize) -> Result<(), &'static str> {
        let (node, now) = (&mut self.nodes[index], self.now);
        let (count, result) = self.counter.count(|| {
            while let Some(write) = node.poll_persist() {
                let ticket = write.into_ticket();
                let stored = node.handle_persisted(now, ticket);
                stored.map_err(|_| "a ticket was refused")?;
            }
            Ok(())
        });
        self.spend(index, Call::Persist, count);
        result
    }

    /// Carries one frame to its receiver; says whether there was one.
    fn transmit(&mut self, index: usize) -> Result<bool, &'static str> {
        let mut buffer = [0; FRAME_BYTES];
        let (node, now) = (&mut self.nodes[index], self.now);
        let from = node.identity().node;
        let (count, draft) = self
            .counter
            .count(|| node.poll_draft(now, Ready::All, &mut buffer));
        self.spend(index, Call::Transmit, count);
        let Some(draft) = draft.map_err(|_| "a frame was too small")? else {
            return Ok(false);
        };
        let frame = draft.fill(0, &[]).ok_or("a member needs a snapshot")?;
        let is_receiver = |node: &Node<'_>| node.identity().node == frame.to;
        let receiver = self.nodes.iter().position(is_receiver);
        let receiver = receiver.ok_or("a message went to a non-member")?;
        let node = &mut self.nodes[receiver];
        let (count, handled) = self
            .counter
            .count(|| node.handle_frame(now, from, frame.bytes));
        if handled.map_err(|_| "a frame was refused")?.is_some() {
            return Err("a member has received a snapshot");
        }
        self.spend(receiver, Call::Receive, count);
        self.awake[receiver] = true;
        Ok(true)
    }

    fn apply(&mut self, index: usize) {
        let node = &mut self.nodes[index];
        let (count, applied) = self.counter.count(|| {
            let mut applied = 0;
            while let Some(committed) = node.poll_committed() {
                match committed {
                    Committed::Command(_) => applied += 1,
                    // There is none, because a chunk ends the run.
                    Committed::Snapshot(_) => {}
                }
            }
            while node.poll_event().is_some() {}
            applied
        });
        self.spend(index, Call::Apply, count);
        self.applied[index] += applied;
    }
}
