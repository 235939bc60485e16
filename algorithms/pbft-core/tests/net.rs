//! A group of four with busy clients, on links that take time. Time is virtual.

use std::cell::Cell;
use std::collections::BTreeMap;

use harness::pbft_keys::{Toy, hash};
use pbft_core::*;
use pbft_driver::{Event, Output};

use crate::disk::Medium;
use crate::stage::group;
use crate::{at, ms};

pub(crate) const CLIENTS: usize = 128;

pub(crate) type Node<const B: usize> =
    pbft_driver::Node<Blob, Medium, Toy, Vec<u8>, 1, 8, CLIENTS, B>;

/// The delay of a frame at some time, or `None` if it is lost.
type Link = Box<dyn FnMut(Instant, &Frame<'_>) -> Option<Duration>>;

thread_local! {
    /// The size that the next command gives to the state.
    pub(crate) static STATE_BYTES: Cell<usize> = const { Cell::new(0) };
    /// Added to the hash by the next command, which makes the service nondeterministic.
    static SALT: Cell<u64> = const { Cell::new(0) };
}

/// The hash of all commands in order, and padding.
#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct Blob {
    hash: u64,
    padding: usize,
}

impl Service for Blob {
    fn execute(&mut self, client: u16, command: &[u8], _: &mut [u8]) -> usize {
        self.hash = hash(self.hash ^ u64::from(client) ^ SALT.get(), &[command]);
        self.padding = STATE_BYTES.get();
        0
    }

    fn save(&self, out: &mut impl FnMut(&[u8])) {
        out(&self.hash.to_le_bytes());
        out(&vec![0; self.padding]);
    }

    fn load(read: &mut impl FnMut(&mut [u8]) -> Option<()>) -> Option<Self> {
        let mut hash = [0; 8];
        read(&mut hash)?;
        Some(Blob {
            hash: u64::from_le_bytes(hash),
            padding: std::iter::from_fn(|| read(&mut [0])).count(),
        })
    }
}

/// A client that makes its next request as soon as it has an answer.
struct Caller {
    client: crate::Client,
    answers: u64,
    wanted: u64,
}

pub(crate) struct Net<const B: usize = 16> {
    pub(crate) now: Instant,
    pub(crate) nodes: Vec<Box<Node<B>>>,
    pub(crate) is_down: [bool; 4],
    /// Members with different salts execute differently.
    pub(crate) salts: [u64; 4],
    pub(crate) link: Link,
    pub(crate) events: [Vec<Event>; 4],
    pub(crate) frames: u64,
    pub(crate) refusals: Vec<Refusal>,
    callers: Vec<Caller>,
    flight: BTreeMap<(Instant, u64), (Party, Vec<u8>)>,
}

/// A node with 128 long commands is too large to be built on the stack of a test.
pub(crate) fn start<const B: usize>(me: u8, medium: Medium, now: Instant) -> Box<Node<B>> {
    let (config, buffer) = (Config::new(group(), me), vec![0; Node::<B>::BUFFER_BYTES]);
    let (keys, seed) = (Toy::member(me), now.as_micros());
    let build = move || Box::new(Node::start(config, keys, medium, buffer, seed, now).unwrap());
    let thread = std::thread::Builder::new().stack_size(1 << 24);
    thread.spawn(build).unwrap().join().unwrap()
}

/// Whether this member sends or receives the frame.
pub(crate) fn touches(frame: &Frame<'_>, member: u8) -> bool {
    [frame.sender(), frame.receiver()].contains(&Party::Member(member))
}

impl<const B: usize> Net<B> {
    pub(crate) fn new(clients: usize, delay: Duration) -> Self {
        let caller = |me| Caller {
            client: Client::new(group(), me, Toy::client(me), ms(500)),
            answers: 0,
            wanted: 0,
        };
        Net {
            now: at(0),
            nodes: Vec::from_iter((0..4).map(|me| start(me, Medium::default(), at(0)))),
            is_down: [false; 4],
            salts: [0; 4],
            link: Box::new(move |_, _| Some(delay)),
            events: Default::default(),
            frames: 0,
            refusals: Vec::new(),
            callers: (0..clients as u16).map(caller).collect(),
            flight: BTreeMap::new(),
        }
    }

    pub(crate) fn restart(&mut self, me: usize) {
        self.nodes[me] = start(me as u8, self.nodes[me].disk().clone(), self.now);
        self.is_down[me] = false;
    }

    /// Each client makes this many more requests.
    pub(crate) fn want(&mut self, more: u64) {
        self.callers.iter_mut().for_each(|it| it.wanted += more);
    }

    pub(crate) fn answers(&self) -> Vec<u64> {
        self.callers.iter().map(|it| it.answers).collect()
    }

    pub(crate) fn views(&self) -> [View; 4] {
        [0, 1, 2, 3].map(|me| self.nodes[me].replica().view())
    }

    pub(crate) fn executed(&self) -> [Sequence; 4] {
        [0, 1, 2, 3].map(|me| self.nodes[me].replica().executed())
    }

    pub(crate) fn run(&mut self, millis: u64) {
        self.run_until(millis, |_| false);
    }

    /// Whether all requests are answered within this time.
    #[must_use]
    pub(crate) fn finishes_within(&mut self, millis: u64) -> bool {
        self.run_until(millis, |net| {
            net.callers.iter().all(|it| it.answers == it.wanted)
        })
    }

    /// Whether the condition comes true within this time.
    pub(crate) fn run_until(&mut self, millis: u64, is_done: impl Fn(&Self) -> bool) -> bool {
        let (end, clients) = (
            self.now.saturating_add(ms(millis)),
            self.callers.len() as u16,
        );
        let parties = || {
            (0..4)
                .map(Party::Member)
                .chain((0..clients).map(Party::Client))
        };
        parties().for_each(|party| self.turn(party, None));
        let mut steps = 0;
        while !is_done(self) {
            steps += 1;
            assert!(steps < 100_000, "the group spins at {:?}", self.now);
            if let Some(first) = self
                .flight
                .first_entry()
                .filter(|it| it.key().0 <= self.now)
            {
                let (to, frame) = first.remove();
                self.turn(to, Some(&frame));
                continue;
            }
            let timers = parties().filter_map(|party| Some((self.timeout(party)?, Some(party))));
            let arrival = self.flight.first_key_value().map(|(key, _)| (key.0, None));
            let Some((next, party)) = timers.chain(arrival).min().filter(|it| it.0 <= end) else {
                self.now = end;
                return false;
            };
            if next > self.now {
                (self.now, steps) = (next, 0);
            }
            party.inspect(|party| self.turn(*party, None));
        }
        true
    }

    fn timeout(&self, party: Party) -> Option<Instant> {
        match party {
            Party::Member(me) if self.is_down[usize::from(me)] => None,
            Party::Member(me) => self.nodes[usize::from(me)].poll_timeout(),
            Party::Client(me) => self.callers[usize::from(me)].client.poll_timeout(),
        }
    }

    fn turn(&mut self, party: Party, frame: Option<&[u8]>) {
        let sent = match party {
            Party::Member(me) if self.is_down[usize::from(me)] => return,
            Party::Member(me) => self.serve(usize::from(me), frame),
            Party::Client(me) => self.callers[usize::from(me)].serve(self.now, frame),
        };
        for (to, frame) in sent {
            self.frames += 1;
            if let Some(delay) = (self.link)(self.now, &Frame::decode(&frame).unwrap()) {
                self.flight
                    .insert((self.now.saturating_add(delay), self.frames), (to, frame));
            }
        }
    }

    fn serve(&mut self, me: usize, frame: Option<&[u8]>) -> Vec<(Party, Vec<u8>)> {
        let (node, mut sent) = (&mut self.nodes[me], Vec::new());
        let out = &mut |output: Output<'_>| match output {
            Output::Send(to, frame) => sent.push((to, frame.to_vec())),
            Output::Executed(..) => {}
            Output::Refused(refusal) => self.refusals.push(refusal),
        };
        SALT.set(self.salts[me]);
        frame.inspect(|frame| node.handle_frame(self.now, frame, out).unwrap());
        node.serve(self.now, out).unwrap();
        self.events[me].extend(std::iter::from_fn(|| node.poll_event()).take(10));
        sent
    }
}

impl Caller {
    fn serve(&mut self, now: Instant, frame: Option<&[u8]>) -> Vec<(Party, Vec<u8>)> {
        if let Some(outcome) = frame.and_then(|it| self.client.handle_frame(it).unwrap()) {
            assert_eq!(outcome, Outcome::Done(&[]));
            self.answers += 1;
        }
        if self.client.poll_timeout().is_none() && self.answers < self.wanted {
            let number = self.answers + 1;
            self.client
                .request(now, number, &number.to_le_bytes())
                .unwrap();
        }
        self.client.handle_timeout(now);
        let buffer = &mut [0; crate::Client::FRAME_BYTES];
        std::iter::from_fn(|| {
            self.client
                .poll_transmit(buffer)
                .map(|(to, it)| (to, it.to_vec()))
        })
        .collect()
    }
}
