//! A simulated member that holds several registers, each with its own Paxos instance.
//!
//! A register that was deleted on all members is garbage-collected, and recreated on demand. In
//! other clusters each register instead changes its epoch and membership independently.

mod cell;

use clocks::Instant;
use paxos_core::register::{Floor, State};
use paxos_core::synod::{Dropped, Memory, Message};
use proof_kit::{Group, Hazard, Input, Out, Print, Process, Random, Response, Seat, read};
use quorum::Member;
use serde::{Deserialize, Serialize};

use self::cell::{Cell, Page, Word};
use super::group::HOSTS;
use super::operators::Obeys;
use super::plain::Plain;
use super::{Fact, Plan, Wish, hazards};

type Outbox = Out<Fact<u32>>;

/// The file of what is left of the registers that were forgotten. The others have their key for a
/// number.
const FLOOR: u8 = u8::MAX;

/// What members send each other about a register.
#[derive(Serialize, Deserialize)]
enum Packet {
    Message(Plain<Message<State<Word>>>),
    /// Who hears this tells how the last epoch ended.
    Ask,
    Last(Plain<State<Word>>),
}

/// The member.
#[derive(Clone)]
pub(super) struct Registers {
    me: Member,
    plan: Plan,
    /// Another one for each machine.
    seed: u64,
    cells: Vec<Cell>,
    /// All that is left of what was forgotten, as the disk has it, and as it will.
    floor: Floor,
    raising: Option<Floor>,
}

impl Process for Registers {
    type Plan = Plan;
    type Wish = Wish;
    type Fact = Fact<u32>;

    fn plan(chance: &mut Random) -> (usize, Plan) {
        (HOSTS, Plan::draw(chance, false))
    }

    fn plan_for(hazard: Hazard, chance: &mut Random) -> (usize, Plan) {
        (HOSTS, Plan::draw(chance, false).facing(hazard, chance))
    }

    fn response(hazard: Hazard) -> Option<Response> {
        match hazard {
            // Competing members take turns at random, and cannot know who has how many clients.
            Hazard::Overload => Some(Response::CallersDuty(
                "For equal shares, send the changes of a contended register through one member.",
            )),
            _ => hazards::response(hazard),
        }
    }

    fn is_exposed(plan: &Plan, _: Hazard, node: usize) -> bool {
        Member::new(node).is_some_and(|node| plan.group.has(node))
    }

    fn drift(plan: &Plan) -> i64 {
        plan.drift.into()
    }

    fn start(seat: Seat<'_, Plan>) -> Self {
        let page = |key: u32| seat.disk.last(key as u8);
        let page = |key| page(key).unwrap_or_else(|| Page::new(seat.plan.group));
        let is_kept = seat.plan.habits.deletions == 0;
        let cell = |key| Cell::new(key, is_kept, page(key));
        let mut registers = Registers {
            me: Member::new(seat.me).expect("few hosts"),
            plan: seat.plan.clone(),
            seed: seat.seed,
            cells: (0..seat.plan.habits.keys).map(cell).collect(),
            floor: seat.disk.last(FLOOR).unwrap_or(Plain(Floor::default())).0,
            raising: None,
        };
        (0..registers.cells.len()).for_each(|key| registers.sit_down(key));
        registers
    }

    fn handle(&mut self, now: Instant, input: Input<'_, Wish>, out: &mut Outbox) {
        let may_change = self.plan.habits.deletions == 0;
        let keys = self.cells.len();
        match input {
            Input::Time => {
                let nodes = self.cells.iter_mut().filter_map(|cell| cell.node.as_mut());
                nodes.for_each(|node| node.handle_timeout(now));
            }
            Input::Packet(from, packet) => {
                if let (Some(from), Some((key, packet))) = (Member::new(from), read(packet)) {
                    self.hear(now, from, key, packet, out);
                }
            }
            Input::Wish(wish) => match wish {
                Wish::Client(request) => {
                    self.cells[request.key as usize % keys]
                        .waiting
                        .push_back(*wish);
                }
                Wish::Regroup(which) if may_change => {
                    self.cells[*which as usize % keys].waiting.push_back(*wish);
                }
                Wish::Regroup(_) | Wish::Lead | Wish::Resign => {}
            },
            Input::Written(FLOOR, is_stored) => match self.raising {
                Some(floor) if is_stored => (self.floor, self.raising) = (floor, None),
                Some(floor) => out.store(FLOOR, &Plain(floor)),
                None => {}
            },
            Input::Written(key, is_stored) => {
                if self.cells[usize::from(key)].end_write(now, is_stored, out) {
                    self.sit_down(key.into());
                }
            }
        }
    }

    fn serve(&mut self, now: Instant, out: &mut Outbox) -> bool {
        (0..self.cells.len()).any(|key| {
            let did = self.forget(key, out);
            did.or_else(|| self.cells[key].serve(now, out)).is_some()
        })
    }

    fn poll_timeout(&self) -> Option<Instant> {
        let nodes = self.cells.iter().filter_map(|cell| cell.node.as_ref());
        nodes.filter_map(|node| node.poll_timeout()).min()
    }

    fn print(&self, print: &mut Print<'_>) {
        print.value(&(self.seed, &self.cells, self.floor, self.raising));
    }

    fn words(packet: &[u8]) -> String {
        match read::<(u32, Packet)>(packet) {
            Some((key, Packet::Message(Plain(message)))) => format!("{message:?} of {key}"),
            Some((key, Packet::Ask)) => format!("Ask of {key}"),
            Some((key, Packet::Last(Plain(state)))) => format!("Last {state:?} of {key}"),
            None => "nonsense".into(),
        }
    }
}

impl Registers {
    fn hear(&mut self, now: Instant, from: Member, key: u32, packet: Packet, out: &mut Outbox) {
        let Some(cell) = self.cells.get_mut(key as usize) else {
            return;
        };
        // One of the two knows more: who is no member there was one once, or will be one.
        let (is_behind, is_ahead) = match packet {
            Packet::Message(Plain(message)) => {
                let heard = cell.node.as_mut();
                match heard.map(|node| node.handle_message(now, from, message)) {
                    Some(Ok(())) => (false, false),
                    Some(Err(Dropped::LaterEpoch)) => (true, false),
                    Some(Err(refused)) => return out.tell(Fact::refused(&refused)),
                    None => (true, true),
                }
            }
            Packet::Ask => (false, true),
            Packet::Last(Plain(last)) => return cell.turn_to(&last, out),
        };
        if let Some(last) = cell.page.last.filter(|_| is_ahead) {
            out.say(from.index(), &(key, Packet::Last(last)));
        }
        if is_behind {
            out.say(from.index(), &(key, Packet::Ask));
        }
    }

    fn sit_down(&mut self, key: usize) {
        self.seed = self.seed.wrapping_add(1);
        let patience = Self::patience(&self.plan);
        self.cells[key].sit_down(self.me, patience, self.floor, self.seed);
    }

    /// Lets go of a register that was deleted, once the floor is durable that stands in its place.
    fn forget(&mut self, key: usize, out: &mut Outbox) -> Option<()> {
        let cell = &mut self.cells[key];
        let is_free = cell.next.is_none() && self.raising.is_none() && cell.waiting.is_empty();
        let resting = cell.node.as_ref().filter(|_| is_free)?.resting()?;
        let floor = resting.vote().and_then(|_| resting.forget())?;
        if floor > self.floor {
            self.raising = Some(floor);
            out.store(FLOOR, &Plain(floor));
            return Some(());
        }
        cell.page.memory = Plain(Memory::BLANK);
        cell.turn(cell.page, out);
        out.tell(Fact::Met("registers forgotten"));
        self.sit_down(key);
        Some(())
    }
}

impl Obeys for Registers {
    const INVARIANTS: usize = 1;
    const CASES: &'static [&'static str] = &[
        "changes of unknown outcome",
        "turns that came again",
        "turns without a first phase",
        "registers forgotten",
        "epochs entered",
    ];

    fn is_settled(group: &Group<'_, Self>) -> bool {
        let healthy = group.members().filter(|(me, ..)| !group.is_faulty(*me));
        let mut cells = healthy.flat_map(|(_, member, _)| &member.cells);
        cells.all(|cell| cell.current.is_none() && cell.waiting.is_empty())
    }

    fn agrees(&self, _: &Self) -> bool {
        true
    }
}
