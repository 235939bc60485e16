//! The cost of one probe and its acknowledgement, on both members.

use membership_core::Instant;
use membership_core::swim::{Config, Swim};

use super::foca::{Member, Name, Wants, member};
use crate::contender::{Contender, Load, Registered, Side};
use crate::looped::looped;

pub(super) const CYCLES: &[Registered] = &[
    Registered::alone("membership-core", Side::Ours, ours),
    Registered::alone("foca", Side::Peer, theirs),
];

/// Members that know each other, and take turns.
struct Ours {
    members: Vec<Swim<u32, 256>>,
    /// In the order of their turns.
    order: Vec<usize>,
    speakers: Vec<usize>,
    buffer: [u8; 1_400],
}

impl Ours {
    fn new(load: Load) -> Self {
        let start = Instant::ZERO;
        let count = u32::try_from(load.members).expect("few members");
        let member = |me: u32| Swim::new(start, me, [], Config::new(0), me.into());
        let mut group = Ours {
            members: (0..count).map(member).collect(),
            order: (0..load.members).collect(),
            speakers: Vec::new(),
            buffer: [0; 1_400],
        };
        for me in 1..load.members {
            group.members[me].join(start, 0).expect("there is room");
            group.carry(start, me);
        }
        // Until nobody has news any more.
        for _ in 0..60 * load.members {
            let turns = |me: &usize| group.members[*me].poll_timeout();
            let next = (0..load.members).min_by_key(turns).expect("members");
            group.turn(next);
        }
        let Ours { members, order, .. } = &mut group;
        order.sort_by_key(|me| members[*me].poll_timeout());
        group
    }

    fn turn(&mut self, who: usize) {
        let now = self.members[who].poll_timeout().expect("a turn");
        self.members[who].handle_timeout(now);
        self.carry(now, who);
    }

    /// Carries frames until there are none.
    fn carry(&mut self, now: Instant, from: usize) {
        self.speakers.push(from);
        while let Some(from) = self.speakers.pop() {
            while let Some((to, frame)) = self.members[from].poll_transmit(&mut self.buffer) {
                let to = to as usize;
                self.members[to].handle_frame(now, frame).expect("a frame");
                self.speakers.push(to);
            }
        }
    }
}

fn ours(load: Load) -> Box<dyn Contender> {
    let step = |group: &mut Ours, operation: u64| {
        let who = group.order[operation as usize % group.order.len()];
        group.turn(who);
    };
    looped(load, Ours::new(load), step, |group, _| {
        let others = group.members.len() - 1;
        let knows_all =
            |it: &Swim<u32, 256>| it.members().filter(|it| !it.is_suspected()).count() == others;
        group.members.iter().all(knows_all)
    })
}

struct Theirs {
    members: Vec<Member>,
    /// The timer that begins the next cycle of each.
    turns: Vec<Option<::foca::Timer<Name>>>,
    wants: Wants,
}

impl Theirs {
    fn new(load: Load) -> Self {
        let count = u32::try_from(load.members).expect("few members");
        let config = ::foca::Config::simple();
        let mut group = Theirs {
            members: (0..count).map(|me| member(me, config.clone())).collect(),
            turns: vec![None; load.members],
            wants: Wants::default(),
        };
        for me in 0..load.members {
            let others = (0..count).filter(|other| *other as usize != me);
            let others = others.map(|other| ::foca::Member::alive(Name::new(other)));
            let done = group.members[me].apply_many(others, false, &mut group.wants);
            done.expect("members");
            group.keep_turn(me);
        }
        group
    }

    fn keep_turn(&mut self, who: usize) {
        for (timer, _) in self.wants.timers.drain(..) {
            if matches!(timer, ::foca::Timer::ProbeRandomMember(_)) {
                self.turns[who] = Some(timer);
            }
        }
    }

    fn turn(&mut self, who: usize) {
        let turn = self.turns[who].take().expect("a turn");
        self.members[who]
            .handle_timer(turn, &mut self.wants)
            .expect("a timer");
        let mut patience = None;
        for (timer, _) in self.wants.timers.drain(..) {
            match timer {
                ::foca::Timer::ProbeRandomMember(_) => self.turns[who] = Some(timer),
                _ => patience = Some(timer),
            }
        }
        while let Some((to, frame)) = self.wants.frames.pop() {
            let done = self.members[to as usize].handle_data(&frame, &mut self.wants);
            done.expect("a frame");
            self.wants.spare.push(frame);
        }
        if let Some(patience) = patience {
            let done = self.members[who].handle_timer(patience, &mut self.wants);
            done.expect("a timer");
        }
    }
}

fn theirs(load: Load) -> Box<dyn Contender> {
    let step = |group: &mut Theirs, operation: u64| {
        group.turn(operation as usize % group.members.len());
    };
    looped(load, Theirs::new(load), step, |group, _| {
        let others = group.members.len() - 1;
        group.members.iter().all(|it| it.num_members() == others) && group.wants.downs.is_empty()
    })
}
