//! An honest group with many more clients than slots, as a process of the kit.

use harness::pbft_keys::Toy;
use pbft_core::*;
use pbft_driver::Output;
use proof_kit::{
    Court, Event, Hazard, Input, Judge, Law, Out, Print, Process, Random, Response, Seat,
};

use crate::disk::Medium;
use crate::net::{Node, start};
use crate::stage::group;
use crate::{Client, ms};

const CLIENTS: u16 = 96;
/// The process that runs all clients. The members come before it.
const GATEWAY: usize = 4;

#[derive(Clone)]
pub(crate) enum Crowd {
    Member(Box<Node<16>>),
    /// Each client with the number of its latest request.
    Gateway(Vec<(Client, u64)>),
}

fn place(party: Party) -> usize {
    match party {
        Party::Member(member) => usize::from(member),
        Party::Client(_) => GATEWAY,
    }
}

fn serve_member(node: &mut Node<16>, now: Instant, input: Input<'_, u16>, out: &mut Out<u16>) {
    let take = &mut |output: Output<'_>| match output {
        Output::Send(to, frame) => out.send(place(to), frame),
        Output::Executed(..) => {}
        Output::Refused(refusal) => panic!("{refusal}"),
    };
    match input {
        Input::Packet(_, frame) => node.handle_frame(now, frame, take).unwrap(),
        Input::Written(file, is_stored) => node.disk().handle_written(file, is_stored),
        _ => {}
    }
    node.serve(now, take).unwrap();
    node.disk().hand_over(out);
}

fn serve_clients(
    all: &mut [(Client, u64)],
    now: Instant,
    input: Input<'_, u16>,
    out: &mut Out<u16>,
) {
    match input {
        Input::Wish(me) => {
            let (client, number) = &mut all[usize::from(*me)];
            if client.poll_timeout().is_none() {
                *number += 1;
                client.request(now, *number, b"a").unwrap();
            }
        }
        Input::Packet(_, frame) => {
            if let Party::Client(me) = Frame::decode(frame).unwrap().receiver()
                && all[usize::from(me)]
                    .0
                    .handle_frame(frame)
                    .unwrap()
                    .is_some()
            {
                out.tell(me);
            }
        }
        _ => all.iter_mut().for_each(|it| it.0.handle_timeout(now)),
    }
    let buffer = &mut [0; Client::FRAME_BYTES];
    for (client, _) in all {
        while let Some((to, frame)) = client.poll_transmit(buffer) {
            out.send(place(to), frame);
        }
    }
}

impl Process for Crowd {
    type Plan = ();
    /// The id of the client that makes a request, or that has received an answer.
    type Wish = u16;
    type Fact = u16;

    fn plan(_: &mut Random) -> (usize, ()) {
        (GATEWAY + 1, ())
    }

    fn patience((): &()) -> Duration {
        ms(300)
    }

    fn response(hazard: Hazard) -> Option<Response> {
        (hazard == Hazard::Overload).then_some(Response::Survives)
    }

    fn start(seat: Seat<'_, ()>) -> Self {
        let client = |me| (Client::new(group(), me, Toy::client(me), ms(2_000)), 0);
        match seat.me {
            GATEWAY => Crowd::Gateway((0..CLIENTS).map(client).collect()),
            me => Crowd::Member(start(me as u8, Medium::of(seat.disk), seat.now)),
        }
    }

    fn handle(&mut self, now: Instant, input: Input<'_, u16>, out: &mut Out<u16>) {
        match self {
            Crowd::Member(node) => serve_member(node, now, input, out),
            Crowd::Gateway(clients) => serve_clients(clients, now, input, out),
        }
    }

    fn words(packet: &[u8]) -> String {
        crate::member::Member::words(packet)
    }

    fn poll_timeout(&self) -> Option<Instant> {
        match self {
            Crowd::Member(node) => node.poll_timeout(),
            Crowd::Gateway(clients) => clients.iter().filter_map(|it| it.0.poll_timeout()).min(),
        }
    }

    fn print(&self, print: &mut Print<'_>) {
        match self {
            Crowd::Member(node) => print.value(node.replica()),
            Crowd::Gateway(clients) => print.value(clients),
        }
    }
}

/// The number of answers per client. `proof-kit` checks them for fairness.
#[derive(Clone)]
pub(crate) struct Answers(Vec<u64>);

impl Default for Answers {
    fn default() -> Self {
        Answers(vec![0; usize::from(CLIENTS)])
    }
}

impl Judge<Crowd> for Answers {
    fn laws() -> Vec<Law> {
        Vec::new()
    }

    fn look(&mut self, _: &proof_kit::Group<'_, Crowd>, event: &Event<'_, Crowd>, _: &mut Court) {
        if let Event::Told(_, client) = event {
            self.0[usize::from(**client)] += 1;
        }
    }

    fn wish(
        &self,
        group: &proof_kit::Group<'_, Crowd>,
        random: &mut Random,
    ) -> Option<(usize, u16)> {
        (!group.is_calm()).then(|| (GATEWAY, random.below(u64::from(CLIENTS)) as u16))
    }

    fn answered(&self, _: &proof_kit::Group<'_, Crowd>) -> Vec<u64> {
        self.0.clone()
    }

    fn is_well(&self, group: &proof_kit::Group<'_, Crowd>) -> bool {
        group
            .member(GATEWAY)
            .is_some_and(|it| it.poll_timeout().is_none())
    }

    fn print(&self, print: &mut Print<'_>) {
        print.value(&self.0);
    }
}
