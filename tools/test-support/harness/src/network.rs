//! A deterministic simulated network. Frames are delayed or lost, and nodes are suspended, crashed
//! and partitioned.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};

use clocks::{Duration, Instant, Jitter};

/// Frames to send, each with the number of its receiver.
pub type Sent = Vec<(usize, Vec<u8>)>;

/// A simulated node, with its driver.
pub trait Node {
    /// A frame arrived.
    fn hear(&mut self, now: Instant, from: usize, frame: &[u8], sent: &mut Sent);
    /// Its timer has fired.
    fn wake(&mut self, now: Instant, sent: &mut Sent);
    /// When it wants to be woken.
    fn alarm(&self) -> Option<Instant>;
}

/// The loss and delay of the network.
#[derive(Clone, Copy, Debug)]
pub struct NetworkFaults {
    /// The frames lost per thousand.
    pub lost: u64,
    /// The shortest and the longest delay.
    pub delay: [Duration; 2],
}

/// At equal times a node handles its timers before the frames that arrived meanwhile, which is the
/// harder order.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Due {
    Wake(usize),
    Frame {
        to: usize,
        from: usize,
        frame: Vec<u8>,
    },
}

/// A simulated cluster: its nodes, the frames in flight and the clock.
pub struct World<N> {
    /// The simulated time.
    pub now: Instant,
    /// `None`: it has crashed.
    pub nodes: Vec<Option<N>>,
    /// The loss and delay of frames that are sent from now on.
    pub network_faults: NetworkFaults,
    /// Frames pass only between nodes of one side.
    pub sides: Vec<u8>,
    /// Until when each is suspended.
    suspended: Vec<Instant>,
    alarms: Vec<Option<Instant>>,
    due: BinaryHeap<Reverse<(Instant, Due, u64)>>,
    count: u64,
    chance: Jitter,
    /// Frames that were sent, and their bytes.
    pub frames: (u64, u64),
}

impl<N: Node> World<N> {
    /// A connected cluster at time zero. The seed decides every loss and delay.
    pub fn new(nodes: Vec<N>, network_faults: NetworkFaults, seed: u64) -> Self {
        let len = nodes.len();
        World {
            now: Instant::ZERO,
            nodes: nodes.into_iter().map(Some).collect(),
            network_faults,
            sides: vec![0; len],
            suspended: vec![Instant::ZERO; len],
            alarms: vec![None; len],
            due: BinaryHeap::new(),
            count: 0,
            chance: Jitter::new(seed),
            frames: (0, 0),
        }
    }

    /// Runs `act` on a node, and sends its frames.
    pub fn tend(&mut self, who: usize, act: impl FnOnce(&mut N, Instant, &mut Sent)) {
        let Some(node) = &mut self.nodes[who] else {
            return;
        };
        let mut sent = Sent::new();
        act(node, self.now, &mut sent);
        let alarm = node.alarm();
        for (to, frame) in sent {
            self.frames.0 += 1;
            self.frames.1 += frame.len() as u64;
            let is_lost = self.chance.below(1_000) < self.network_faults.lost;
            if !is_lost && self.sides[who] == self.sides[to] {
                let [least, most] = self.network_faults.delay;
                let at = self.now.saturating_add(self.chance.between(least, most));
                self.push(
                    at,
                    Due::Frame {
                        to,
                        from: who,
                        frame,
                    },
                );
            }
        }
        if self.alarms[who] != alarm {
            self.alarms[who] = alarm;
            if let Some(at) = alarm {
                self.push(at, Due::Wake(who));
            }
        }
    }

    fn push(&mut self, at: Instant, due: Due) {
        self.count += 1;
        self.due.push(Reverse((at, due, self.count)));
    }

    /// Lets time pass.
    pub fn run(&mut self, time: Duration) {
        let end = self.now.saturating_add(time);
        while let Some(Reverse((at, due, _))) = self.due.pop() {
            if at > end {
                self.push(at, due);
                break;
            }
            let (Due::Wake(who) | Due::Frame { to: who, .. }) = due;
            if self.suspended[who] > at {
                let later = self.suspended[who];
                if matches!(due, Due::Wake(_)) && self.alarms[who] == Some(at) {
                    self.alarms[who] = Some(later);
                }
                self.push(later, due);
                continue;
            }
            self.now = self.now.max(at);
            match due {
                Due::Wake(who) if self.alarms[who] == Some(at) => {
                    self.alarms[who] = None;
                    self.tend(who, |node, now, sent| node.wake(now, sent));
                }
                Due::Wake(_) => {}
                Due::Frame { to, from, frame } => {
                    self.tend(to, |node, now, sent| node.hear(now, from, &frame, sent));
                }
            }
        }
        self.now = end;
    }

    /// Pauses a node. Its frames and timers wait until the time has passed.
    pub fn suspend(&mut self, who: usize, time: Duration) {
        self.suspended[who] = self.now.saturating_add(time);
    }

    /// Drops a node and its timer.
    pub fn crash(&mut self, who: usize) {
        self.nodes[who] = None;
        self.alarms[who] = None;
    }

    /// Puts a node in the slot `who`, as after a restart.
    pub fn start(&mut self, who: usize, node: N) {
        self.nodes[who] = Some(node);
    }

    /// The running nodes.
    pub fn up(&self) -> BTreeMap<usize, &N> {
        let nodes = self.nodes.iter().enumerate();
        nodes
            .filter_map(|(who, node)| Some((who, node.as_ref()?)))
            .collect()
    }
}
