//! A group for hand-written scenarios. Disks are instant, and the test decides which frames arrive.

use std::cell::Cell;
use std::collections::VecDeque;

use harness::pbft_keys::{Toy, digest};
use pbft_core::*;
use pbft_driver::Output;

use crate::disk::Medium;
use crate::member::start;
use crate::{Node, Replica, at, ms};

/// Lets a frame from one member to another pass, or not.
pub(crate) type Filter<'a> = &'a dyn Fn(u8, u8, &Message<'_>) -> bool;

pub(crate) const ALL: Filter<'static> = &|_, _, _| true;

/// More outputs, writes and saves than any scenario needs while no time passes.
const STEPS_MAX: u32 = 20_000;

thread_local! {
    /// The steps of the current [`Stage::run`], or `None` outside of one.
    static STEPS: Cell<Option<u32>> = const { Cell::new(None) };
}

/// Fails the test if the group spins: by frames that cause each other, or within one node's loop.
pub(crate) fn count_step() {
    STEPS.set(STEPS.get().map(|steps| steps + 1));
    assert!(STEPS.get() < Some(STEPS_MAX), "the group spins");
}

#[derive(Clone)]
pub(crate) struct Stage {
    pub(crate) group: Group,
    pub(crate) nodes: Vec<Node>,
    /// The Byzantine member, if any, whose messages the test writes.
    pub(crate) liar: Option<u8>,
    pub(crate) now: Instant,
    flight: VecDeque<Vec<u8>>,
    /// All frames that honest members have sent.
    pub(crate) sent: Vec<Vec<u8>>,
    /// For each member the slots that it has executed.
    pub(crate) executed: Vec<Vec<(Sequence, Digest)>>,
}

pub(crate) fn group() -> Group {
    Group::new(7, 4).unwrap()
}

pub(crate) fn request(client: u16, number: u64, command: &'static str) -> Request<'static> {
    Request::new(
        group(),
        &Toy::client(client),
        client,
        number,
        command.as_bytes(),
    )
}

/// Signatures of these members.
pub(crate) fn votes(signers: &[u8], statement: Statement) -> Vec<[u8; 65]> {
    let vote = |signer: &u8| Toy::member(*signer).vote(group(), statement).to_bytes();
    signers.iter().map(vote).collect()
}

/// A frame from one member to another.
pub(crate) fn frame(from: u8, to: u8, message: Message<'_>) -> Vec<u8> {
    Toy::member(from).frame(group(), Party::Member(to), &message)
}

pub(crate) fn pre_prepare(view: View, sequence: Sequence, request: Request<'_>) -> Message<'_> {
    Toy::member(group().primary(view)).pre_prepare(group(), (view, sequence), Some(request), None)
}

pub(crate) fn prepare(
    from: u8,
    view: View,
    sequence: Sequence,
    request: Request<'_>,
) -> Message<'static> {
    Toy::member(from).prepare(group(), view, sequence, digest(Some(request)))
}

pub(crate) fn commit(view: View, sequence: Sequence, request: Request<'_>) -> Message<'static> {
    Message::Commit {
        view,
        sequence,
        digest: digest(Some(request)),
    }
}

impl Stage {
    /// Four members that have heard of each other.
    pub(crate) fn new(liar: Option<u8>) -> Stage {
        let node = |me| {
            start(
                Config::new(group(), me),
                Toy::member(me),
                Medium::default(),
                1,
                at(0),
            )
        };
        let mut stage = Stage {
            group: group(),
            nodes: (0..4).map(node).collect(),
            liar,
            now: at(0),
            flight: VecDeque::new(),
            sent: Vec::new(),
            executed: vec![Vec::new(); 4],
        };
        stage.run(ALL);
        stage.sent.clear();
        stage
    }

    pub(crate) fn replica(&self, me: u8) -> &Replica {
        self.nodes[usize::from(me)].replica()
    }

    pub(crate) fn honest(&self) -> Vec<u8> {
        (0..4).filter(|me| self.liar != Some(*me)).collect()
    }

    /// How many commands each honest member has executed.
    pub(crate) fn counts(&self) -> Vec<u64> {
        let count = |me: u8| self.nodes[usize::from(me)].state().service().count;
        self.honest().into_iter().map(count).collect()
    }

    pub(crate) fn views(&self) -> Vec<View> {
        self.honest()
            .into_iter()
            .map(|me| self.replica(me).view())
            .collect()
    }

    /// How many frames that honest members have sent pass the test.
    pub(crate) fn count(&self, test: impl Fn(&Frame<'_>) -> bool) -> usize {
        self.sent
            .iter()
            .filter(|it| test(&Frame::decode(it).unwrap()))
            .count()
    }

    /// The client gives its request to these members.
    pub(crate) fn ask(&mut self, request: Request<'_>, members: &[u8]) {
        let keys = Toy::client(request.client);
        for to in members {
            self.drive(
                *to,
                Some(&keys.frame(self.group, Party::Member(*to), &Message::Request(request))),
            );
        }
    }

    /// Sends a message from the Byzantine member to these members, and returns their rejections.
    pub(crate) fn lie(&mut self, message: Message<'_>, members: &[u8]) -> Vec<Refusal> {
        let liar = self.liar.unwrap();
        members
            .iter()
            .filter_map(|to| self.drive(*to, Some(&frame(liar, *to, message))))
            .collect()
    }

    pub(crate) fn suspect(&mut self, members: &[u8]) {
        members
            .iter()
            .for_each(|me| self.nodes[usize::from(*me)].suspect(self.now));
    }

    /// Two others tell a member that they have entered this view, so it follows.
    pub(crate) fn pull(&mut self, me: u8, view: View) {
        let status = Message::Status(Status {
            view,
            ..Status::default()
        });
        for from in (0..4).filter(|from| *from != me).take(2) {
            self.drive(me, Some(&frame(from, me, status)));
        }
    }

    pub(crate) fn restart(&mut self, me: u8) {
        let node = &mut self.nodes[usize::from(me)];
        *node = start(
            *node.replica().config(),
            Toy::member(me),
            node.disk().clone(),
            2,
            self.now,
        );
    }

    /// Delivers frames until none is left. No time passes.
    pub(crate) fn run(&mut self, filter: Filter<'_>) {
        STEPS.set(Some(0));
        self.honest()
            .into_iter()
            .for_each(|me| _ = self.drive(me, None));
        while let Some(bytes) = self.flight.pop_front() {
            let frame = Frame::decode(&bytes).unwrap();
            if let (Party::Member(from), Party::Member(to)) = (frame.sender(), frame.receiver())
                && self.liar != Some(to)
                && filter(from, to, frame.message())
            {
                self.drive(to, Some(&bytes));
            }
        }
        STEPS.set(None);
    }

    /// Advances time by `millis` milliseconds, in steps of 50.
    pub(crate) fn wait(&mut self, millis: u64, filter: Filter<'_>) {
        self.run(filter);
        for _ in 0..millis / 50 {
            self.now = self.now.saturating_add(ms(50));
            self.run(filter);
        }
    }

    /// Runs a member's event loop, with an incoming frame if there is one.
    pub(crate) fn drive(&mut self, me: u8, frame: Option<&[u8]>) -> Option<Refusal> {
        let (node, mut refusal) = (&mut self.nodes[usize::from(me)], None);
        let mut take = |output: Output<'_>| match output {
            Output::Send(_, frame) => {
                count_step();
                self.flight.push_back(frame.to_vec());
                self.sent.push(frame.to_vec());
            }
            Output::Executed(sequence, request) => {
                count_step();
                self.executed[usize::from(me)].push((sequence, digest(request)))
            }
            Output::Refused(why) => refusal = Some(why),
        };
        frame.inspect(|frame| node.handle_frame(self.now, frame, &mut take).unwrap());
        node.serve(self.now, &mut take).unwrap();
        refusal
    }
}
