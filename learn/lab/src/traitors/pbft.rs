//! Loyal generals that run PBFT. Each traitor votes, to each general, for the order that this general was given.

use std::collections::VecDeque;

use harness::pbft_keys::{Toy, digest};
use pbft_core::{
    Admit, Committed, Config, Duration, Frame, Group, Instant, Message, Party, Replica, Request,
};

use super::camp::{ATTACK, Camp, Outcome, RETREAT};
use super::picture::Picture;

type General = Replica<Toy, 4, 4, 1, 8>;

/// How long a frame takes, and for how many such steps the generals talk.
const STEP: Duration = Duration::from_millis(10);
const STEPS: u32 = 20;

struct Field {
    group: Group,
    generals: Vec<General>,
    orders: Vec<Option<&'static str>>,
    flight: VecDeque<Vec<u8>>,
    picture: Picture,
    now: Instant,
}

pub(super) fn run(camp: Camp) -> Outcome {
    let group = Group::new(1, camp.generals).expect("at most 13 generals");
    let general = |me| General::found(Config::new(group, me), Toy::member(me), 0, Instant::ZERO);
    let mut field = Field {
        group,
        generals: (0..camp.generals)
            .map(|me| general(me).expect("sound settings"))
            .collect(),
        orders: vec![None; camp.generals.into()],
        flight: VecDeque::new(),
        picture: Picture::new(camp.title, camp.generals),
        now: Instant::ZERO,
    };
    for step in 0..STEPS {
        // The generals have greeted each other by then.
        if step == 4 {
            camp.loyal().for_each(|to| field.lie(camp, to));
        }
        for frame in std::mem::take(&mut field.flight) {
            field.deliver(camp, &frame);
        }
        camp.loyal().for_each(|me| field.speak(me));
        field.now = field.now.saturating_add(STEP);
    }
    Outcome::new(field.orders.split_off(camp.traitors.into()), field.picture)
}

fn store(general: &mut General, now: Instant) {
    if let Some(ticket) = general.poll_persist().map(|write| write.into_ticket()) {
        general.handle_persisted(now, ticket);
    }
}

impl Field {
    /// The king has signed both orders, and leaves the choice to the generals.
    fn request(&self, order: &'static str) -> Option<Request<'static>> {
        Some(Request::new(
            self.group,
            &Toy::client(0),
            0,
            1,
            order.as_bytes(),
        ))
    }

    fn lie(&mut self, camp: Camp, to: u8) {
        let (group, request) = (self.group, self.request(camp.told(to)));
        for traitor in 0..camp.traitors {
            let (keys, digest) = (Toy::member(traitor), digest(request));
            let vote = match traitor {
                0 => keys.pre_prepare(group, (0, 1), request, None),
                _ => keys.prepare(group, 0, 1, digest),
            };
            let mut lies = vec![
                vote,
                Message::Commit {
                    view: 0,
                    sequence: 1,
                    digest,
                },
            ];
            // Several traitors can also vouch for each other.
            lies.extend((camp.traitors > 1).then_some(Message::Decided {
                sequence: 1,
                request,
            }));
            self.flight.extend(
                lies.iter()
                    .map(|lie| keys.frame(group, Party::Member(to), lie)),
            );
        }
    }

    /// The picture shows the votes that count for something.
    fn deliver(&mut self, camp: Camp, bytes: &[u8]) {
        let frame = Frame::decode(bytes).expect("a frame");
        let (Party::Member(from), Party::Member(to)) = (frame.sender(), frame.receiver()) else {
            return;
        };
        if !camp.loyal().contains(&to) {
            return;
        }
        let (kind, named) = match *frame.message() {
            Message::PrePrepare { request, .. } => ("order", digest(request)),
            Message::Prepare { digest, vote, .. } if vote.signer == from => ("prepare", digest),
            Message::Commit { digest, .. } => ("commit", digest),
            Message::Decided { request, .. } => ("decided", digest(request)),
            _ => ("", digest(None)),
        };
        let order = [ATTACK, RETREAT]
            .into_iter()
            .find(|order| digest(self.request(order)) == named);
        let (lane, micros) = (usize::from(to), self.now.as_micros());
        let general = &mut self.generals[lane];
        if let Some(order) = order
            .filter(|_| general.admit(&frame) == Ok(Admit::Verify) && self.orders[lane].is_none())
        {
            self.picture
                .arrow(micros, from.into(), lane, &format!("{kind} {order}"));
        }
        general
            .handle_frame(self.now, bytes)
            .expect("the traitors sign what they say");
        store(general, self.now);
        let request = match general.poll_committed() {
            Some(Committed::Execute(1, Some(request))) => request,
            // The lesson ends with the first order, long before a checkpoint.
            Some(Committed::Execute(..) | Committed::Checkpoint | Committed::Save(_)) | None => {
                return;
            }
        };
        let order = if request.command == ATTACK.as_bytes() {
            ATTACK
        } else {
            RETREAT
        };
        self.orders[lane] = Some(order);
        self.picture.acts(lane, order);
    }

    fn speak(&mut self, me: u8) {
        let general = &mut self.generals[usize::from(me)];
        general.handle_timeout(self.now);
        store(general, self.now);
        while let Some((_, frame)) = general.poll_transmit(&mut [0; General::FRAME_BYTES]) {
            self.flight.push_back(frame.to_vec());
        }
    }
}
