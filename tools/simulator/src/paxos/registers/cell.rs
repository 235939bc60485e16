//! One register at one member: its Paxos instance and the requests that wait for it.

use std::collections::VecDeque;

use clocks::{Canonical, Duration, Instant};
use paxos_core::register::{Floor, Outcome, Register, State};
use paxos_core::synod::Memory;
use paxos_core::{Ballot, EnterError, Epoch, Ticket};
use proof_kit::clients::{Answer, Want};
use quorum::Member;
use serde::{Deserialize, Serialize};

use super::{Outbox, Packet};
use crate::paxos::group::{Group, Quorums};
use crate::paxos::plain::Plain;
use crate::paxos::{Fact, Wish};

/// The value, and in the upper half who keeps the register in the next epoch if it ends this one.
pub(super) type Word = u64;

/// The number of changes that led to a state. In the stored form, it follows the origin.
fn version(state: &State<Word>) -> u32 {
    let mut buffer = [0; State::<Word>::LEN_MAX];
    let bytes = state.to_bytes(&mut buffer).expect("room for a state");
    u32::take(&bytes[Ballot::LEN_MAX..]).expect("a version").0
}

/// What a member has stored of a register.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub(super) struct Page {
    group: Group,
    /// Blank if it was forgotten, or never known. Both are so in the first epoch only.
    pub(super) memory: Plain<Memory<State<Word>>>,
    /// How the epoch before ended: for those who have missed it.
    pub(super) last: Option<Plain<State<Word>>>,
}

#[derive(Clone, Hash)]
pub(super) struct Cell {
    key: u32,
    /// If registers can be garbage-collected, their versions restart and do not identify decisions.
    is_kept: bool,
    /// None where others keep it.
    pub(super) node: Option<Register<Word, Quorums, Quorums>>,
    pub(super) page: Page,
    /// What is being written: the machine's memory, and after it a page with which it is forgotten
    /// or enters another epoch. Nothing else can be written meanwhile.
    ticket: Option<Ticket>,
    pub(super) next: Option<Page>,
    pub(super) waiting: VecDeque<Wish>,
    /// What is being done, and how often the application has decided about it.
    pub(super) current: Option<(Wish, u32)>,
}

const fn value(state: &State<Word>) -> u32 {
    *state.value() as u32
}

impl Page {
    pub(super) const fn new(group: Group) -> Self {
        Page {
            group,
            memory: Plain(Memory::BLANK),
            last: None,
        }
    }

    fn epoch(&self) -> Epoch {
        let promised = self.memory.0.promised();
        promised.map_or(Epoch::FIRST, |promised| promised.epoch())
    }
}

impl Cell {
    pub(super) fn new(key: u32, is_kept: bool, page: Page) -> Self {
        Cell {
            key,
            is_kept,
            node: None,
            page,
            ticket: None,
            next: None,
            waiting: VecDeque::new(),
            current: None,
        }
    }

    /// Takes part in the epoch of its page, if this host is a member there.
    pub(super) fn sit_down(&mut self, me: Member, patience: Duration, floor: Floor, seed: u64) {
        let (epoch, memory) = (self.page.epoch(), self.page.memory.0);
        let above = Memory::above_in(epoch, floor);
        let memory = memory.promised().map(|_| memory).or(above);
        let seat = self.page.group.config(me, epoch, patience).zip(memory);
        self.node = seat.map(|(config, memory)| Register::restore(config, memory, seed));
    }

    /// Does one thing that there is to do, if there is any.
    pub(super) fn serve(&mut self, now: Instant, out: &mut Outbox) -> Option<()> {
        if self.node.is_none() {
            if let Wish::Client(request) = self.waiting.pop_front()? {
                // Nothing has happened here.
                out.tell(Fact::Answer(request.number, Answer::Elsewhere));
            }
            return Some(());
        }
        let did = self.begin(now, out).or_else(|| self.decide(now, out));
        let did = did.or_else(|| self.end(out)).or_else(|| self.persist(out));
        did.or_else(|| {
            let transmit = self.node.as_mut()?.poll_transmit()?;
            let packet = Packet::Message(Plain(transmit.message));
            out.say(transmit.to.index(), &(self.key, packet));
            Some(())
        })
    }

    /// Begins what was wanted first, if the register is free.
    fn begin(&mut self, now: Instant, out: &mut Outbox) -> Option<()> {
        let is_free = self.current.is_none() && self.next.is_none();
        let node = self.node.as_mut().filter(|_| is_free)?;
        let job = self.waiting.front()?;
        node.request(now).ok()?;
        if node.poll_turn(now).is_some() {
            out.tell(Fact::Met("turns without a first phase"));
        }
        self.current = Some((*job, 0));
        self.waiting.pop_front();
        Some(())
    }

    /// The application decides what the value shall be, if it is its turn.
    fn decide(&mut self, now: Instant, out: &mut Outbox) -> Option<()> {
        let (job, turns) = self.current.as_mut()?;
        let turn = self.node.as_mut()?.poll_turn(now)?;
        if *turns > 0 {
            out.tell(Fact::Met("turns that came again"));
        }
        *turns += 1;
        let found = turn.current().map_or(0, value);
        let want = match job {
            Wish::Client(request) => request.want,
            Wish::Regroup(which) => {
                let next = u64::from(self.page.group.next(*which).0);
                turn.stop(next << 32 | u64::from(found));
                return Some(());
            }
            Wish::Lead | Wish::Resign => Want::Read,
        };
        match want {
            // What is not there reads as zero.
            Want::Write(0) => turn.delete(),
            Want::Write(value) => turn.write(value.into()),
            Want::Swap(from, to) if from == found => turn.write(to.into()),
            Want::Read | Want::Swap(..) => turn.keep(),
        }
        Some(())
    }

    /// Tells the client what has become of its request, if that is known.
    fn end(&mut self, out: &mut Outbox) -> Option<()> {
        let outcome = self.node.as_mut()?.poll_outcome()?;
        let (job, _) = self.current.take()?;
        let (state, is_known) = match outcome {
            Outcome::Applied(state) => (Some(state), true),
            Outcome::Kept(state) => (state, true),
            Outcome::Unknown(state) => (state, false),
            Outcome::Stopped(state) => {
                let state = *state;
                // It has not happened, so it can be done in the next epoch.
                if let Wish::Client(_) = job {
                    self.waiting.push_front(job);
                }
                self.turn_to(&state, out);
                return Some(());
            }
        };
        if let Some(state) = state.filter(|_| self.is_kept) {
            let version = version(state);
            out.tell(Fact::Decided(self.key.into(), version.into(), value(state)));
        }
        let answer = match is_known {
            true => Answer::Done(state.map_or(0, value)),
            false => Answer::Unknown,
        };
        if let Wish::Client(request) = job {
            out.tell(Fact::Answer(request.number, answer));
        }
        if !is_known {
            out.tell(Fact::Met("changes of unknown outcome"));
        }
        Some(())
    }

    fn persist(&mut self, out: &mut Outbox) -> Option<()> {
        let node = self.node.as_mut().filter(|_| self.next.is_none())?;
        let write = node.poll_persist()?;
        self.page.memory = Plain(*write.fact());
        self.ticket = Some(write.into_ticket());
        out.store(self.key as u8, &self.page);
        Some(())
    }

    /// The oldest write has ended. Says whether another epoch begins here.
    pub(super) fn end_write(&mut self, now: Instant, is_stored: bool, out: &mut Outbox) -> bool {
        if let (Some(ticket), Some(node)) = (self.ticket.take(), &mut self.node) {
            let ended = match is_stored {
                true => node.handle_persisted(now, &ticket),
                false => node.handle_persist_failed(&ticket),
            };
            if let Err(foreign) = ended {
                out.tell(Fact::refused(&foreign));
            }
            return false;
        }
        let next = self.next.take();
        if let Some(page) = next.filter(|_| !is_stored) {
            // Nobody knows what the disk holds now, so it gets the same again.
            self.turn(page, out);
            return false;
        }
        let later = next.filter(|page| page.epoch() > self.page.epoch());
        if let Some(page) = later {
            self.page = page;
            self.interrupt(out);
            out.tell(Fact::Met("epochs entered"));
        }
        later.is_some()
    }

    /// The Paxos instance is lost with its operation. A write that it may have made has an unknown
    /// outcome, and everything else is retried.
    fn interrupt(&mut self, out: &mut Outbox) {
        match self.current.take() {
            Some((Wish::Client(request), turns)) if turns > 0 && request.want != Want::Read => {
                out.tell(Fact::Answer(request.number, Answer::Unknown));
            }
            Some((job, _)) => self.waiting.push_front(job),
            None => {}
        }
    }

    /// This state has ended an epoch: the next one begins when that is stored, unless it has begun
    /// here already.
    pub(super) fn turn_to(&mut self, last: &State<Word>, out: &mut Outbox) {
        match (self.page.memory.0.enter(last), self.next) {
            (Ok(memory), None) => {
                let page = Page {
                    group: Group((*last.value() >> 32) as u32),
                    memory: Plain(memory),
                    last: Some(Plain(*last)),
                };
                self.turn(page, out);
            }
            (Ok(_), Some(_)) | (Err(EnterError::Entered), _) => {}
            (Err(refused), _) => out.tell(Fact::refused(&refused)),
        }
    }

    pub(super) fn turn(&mut self, page: Page, out: &mut Outbox) {
        self.next = Some(page);
        out.store(self.key as u8, &page);
    }
}
