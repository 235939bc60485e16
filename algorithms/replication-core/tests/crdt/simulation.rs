//! Simulation of a small replicated store. Changes travel as deltas, and reconciliation repairs
//! what was lost.
//!
//! Each member also has fixed keys that are never repaired, so that every session has a known
//! difference to find.

mod checker;

use std::collections::{BTreeMap, BTreeSet};

use proof_kit::*;
use replication_core::Member;
use replication_core::crdt::{AddWins, Crdt, Delta, Escrow};
use replication_core::reconcile::{Key, Range, Session, Step, answer, digest, is_question};
use serde::{Deserialize, Serialize};

use self::checker::Checker;

const TIMEOUT: Duration = Duration::from_millis(100);
const SETS: u8 = 3;
/// The key of the stock comes after those of the sets, and the fixed keys after it.
const STOCK: u8 = SETS;

const SAME_SEED: &str = "same-seed";
const SPENDS_FOREIGN_RIGHTS: &str = "spends-foreign-rights";
const OVERWRITES: &str = "overwrites";
const INVENTS_STOCK: &str = "invents-stock";
/// The model of a set is cubic in the changes, so an overload makes no more than these.
const OVERLOAD_CHANGES_MAX: usize = 150;

type Set = AddWins<u8, 3, 2>;

#[derive(Clone, Default, PartialEq, Debug, Serialize, Deserialize)]
struct Data {
    sets: [Set; SETS as usize],
    stock: Escrow<3>,
}

#[derive(Debug, Serialize, Deserialize)]
enum Say {
    Frame(Vec<u8>),
    Delta(u8, Delta<u8, 3, 2>),
    Set(u8, Set),
    Stock(Escrow<3>),
}

#[derive(Clone, Copy, PartialEq, Debug, Serialize, Deserialize)]
enum Wish {
    Insert(u8, u8),
    Remove(u8, u8),
    Supply,
    Spend,
    Give(usize),
}

#[derive(Clone, PartialEq, Debug)]
enum Fact {
    /// A member accepted a request, and had this data before.
    Did(Wish, Box<Data>),
    Has(Box<Data>),
    /// A session with this peer is over, and has reported these fixed keys.
    Compared(usize, Vec<u8>),
    Met(&'static str),
}

/// How far the comparison with a peer has come. It survives a crash.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Progress {
    round: usize,
    from: Vec<u8>,
    found: Vec<u8>,
}

#[derive(Clone)]
struct Peer {
    me: usize,
    fault: &'static str,
    frame_len: usize,
    seed: u64,
    data: Data,
    progress: Progress,
    session: Option<Session<1, 6>>,
    rests_until: Instant,
}

fn fixed(me: usize) -> impl Iterator<Item = ([u8; 1], u64)> {
    let keys = (10..50_u8).filter(move |key| usize::from(*key) % 23 != me);
    keys.map(move |key| ([key], u64::from(usize::from(key) == 30 + 7 * me)))
}

impl Peer {
    fn items(&self) -> Vec<([u8; 1], u64)> {
        let values = self
            .data
            .sets
            .iter()
            .map(write)
            .chain([write(&self.data.stock)]);
        let items = (0..).zip(values).map(|(key, it)| ([key], digest(&it)));
        items.chain(fixed(self.me)).collect()
    }

    fn partner(&self) -> usize {
        (self.me + 1 + self.progress.round % 2) % 3
    }

    fn on_request(&mut self, wish: Wish, out: &mut Out<Fact>) {
        let me = Member::new(self.me).unwrap();
        let before = self.data.clone();
        let Data { sets, stock } = &mut self.data;
        let is_granted = match wish {
            Wish::Insert(key, it) => sets[usize::from(key)].insert(me, &it).is_ok(),
            Wish::Remove(key, it) => sets[usize::from(key)].remove(me, &it) == Ok(true),
            Wish::Supply => stock
                .increment(me, 1 + u64::from(self.fault == INVENTS_STOCK))
                .is_ok(),
            Wish::Spend if self.fault == SPENDS_FOREIGN_RIGHTS => {
                (0..3).any(|it| stock.decrement(Member::new(it).unwrap(), 1).is_ok())
            }
            Wish::Spend => stock.decrement(me, 1).is_ok(),
            Wish::Give(to) => stock.transfer(me, Member::new(to).unwrap(), 1).is_ok(),
        };
        if !is_granted {
            let is_quota = matches!(wish, Wish::Insert(..));
            return out.tell(Fact::Met(if is_quota {
                "full quotas"
            } else {
                "other refusals"
            }));
        }
        if let Wish::Insert(key, _) | Wish::Remove(key, _) = wish {
            let delta = sets[usize::from(key)].since(&before.sets[usize::from(key)]);
            for step in [1, 2] {
                out.say((self.me + step) % 3, &Say::Delta(key, delta.clone()));
            }
        }
        out.tell(Fact::Did(wish, before.into()));
    }

    fn on_packet(&mut self, from: usize, say: Say, out: &mut Out<Fact>) {
        match say {
            Say::Frame(frame) if is_question(&frame) => {
                let mut buffer = vec![0; self.frame_len];
                let reply = answer::<1, _>(&self.items()[..], &frame, &mut buffer).unwrap();
                out.say(from, &Say::Frame(reply.into()));
            }
            Say::Frame(frame) => {
                if let Some(session) = &mut self.session {
                    session.handle_frame(&frame).unwrap();
                }
            }
            Say::Delta(key, delta) => {
                let applied = self.data.sets[usize::from(key)].apply(&delta);
                out.tell(Fact::Met(applied.map_or("gaps", |_| "deltas")));
            }
            Say::Set(key, set) if self.fault == OVERWRITES => {
                self.data.sets[usize::from(key)] = set
            }
            Say::Set(key, set) => _ = self.data.sets[usize::from(key)].join(&set),
            Say::Stock(stock) => _ = self.data.stock.join(&stock),
        }
    }

    fn reconcile(&mut self, now: Instant, out: &mut Out<Fact>) {
        // A pause longer than a timeout comes from a wrong clock reading.
        self.rests_until = self.rests_until.min(now.saturating_add(TIMEOUT));
        if self.session.is_none() && now >= self.rests_until {
            let from = Key::new(&self.progress.from).unwrap();
            if !from.is_empty() {
                out.tell(Fact::Met("resumed sessions"));
            }
            self.seed = if self.fault == SAME_SEED {
                0
            } else {
                self.seed.wrapping_add(1)
            };
            self.session = Some(Session::new(
                Range { from, until: None },
                self.seed,
                TIMEOUT,
            ));
        }
        let Some(mut session) = self.session.take() else {
            return;
        };
        let (items, partner, mut buffer) = (self.items(), self.partner(), vec![0; self.frame_len]);
        session.handle_timeout(now);
        while let Some(step) = session.poll_step(now, &items[..], &mut buffer).unwrap() {
            let say = match step {
                Step::Ask(frame) => Say::Frame(frame.into()),
                Step::Differs(key, _) => match key[0] {
                    key @ ..STOCK => Say::Set(key, self.data.sets[usize::from(key)].clone()),
                    STOCK => Say::Stock(self.data.stock.clone()),
                    key => {
                        self.progress.found.push(key);
                        continue;
                    }
                },
            };
            out.say(partner, &say);
        }
        self.progress.from = session.rest().map_or(Vec::new(), |rest| rest.from.to_vec());
        if session.is_done() {
            out.tell(Fact::Compared(
                partner,
                std::mem::take(&mut self.progress.found),
            ));
            self.progress.round += 1;
            self.rests_until = now.saturating_add(TIMEOUT);
        } else {
            self.session = Some(session);
        }
        out.keep(1, &self.progress);
    }
}

impl Process for Peer {
    type Plan = usize;
    type Wish = Wish;
    type Fact = Fact;

    fn plan(chance: &mut Random) -> (usize, usize) {
        (3, chance.pick(&[Session::<1, 6>::FRAME_MIN, 64, 400]))
    }

    fn response(hazard: Hazard) -> Option<Response> {
        Some(Response::CallersDuty(match hazard {
            Hazard::WipedDisk | Hazard::RolledBackDisk => {
                "Give the replica a new place, and retire the old one."
            }
            Hazard::DamagedRecord => {
                "Checksum each record, and treat a damaged one as a wiped disk."
            }
            Hazard::DuplicateId => "Give each replica its own place.",
            Hazard::ForeignCluster => "Keep the states and frames of other groups away.",
            Hazard::SlowMember => {
                "A session waits for its peer, so do not let it hold up sessions with other peers."
            }
            _ => return Some(Response::Survives),
        }))
    }

    fn start(seat: Seat<'_, usize>) -> Self {
        Peer {
            me: seat.me,
            fault: seat.fault,
            frame_len: *seat.plan,
            seed: seat.seed,
            data: seat.disk.last(0).unwrap_or_default(),
            progress: seat.disk.last(1).unwrap_or_default(),
            session: None,
            rests_until: seat.now,
        }
    }

    fn handle(&mut self, now: Instant, input: Input<'_, Wish>, out: &mut Out<Fact>) {
        let before = self.data.clone();
        match input {
            Input::Packet(from, packet) => self.on_packet(from, read(packet).unwrap(), out),
            Input::Wish(wish) => self.on_request(*wish, out),
            Input::Time | Input::Written(..) => {}
        }
        if self.data != before {
            out.keep(0, &self.data);
            out.tell(Fact::Has(self.data.clone().into()));
        }
        self.reconcile(now, out);
    }

    fn poll_timeout(&self) -> Option<Instant> {
        self.session
            .as_ref()
            .map_or(Some(self.rests_until), Session::poll_timeout)
    }

    fn print(&self, print: &mut Print<'_>) {
        print.value(&(write(&(&self.data, &self.progress)), &self.session));
    }

    fn words(packet: &[u8]) -> String {
        words::<Say>(packet)
    }
}

#[slow]
#[test]
fn replicas_converge_in_simulation() {
    crate::support::simulate::<Peer, Checker>(100);
}

#[slow]
#[test]
fn each_replica_invariant_detects_its_fault_alone() {
    crate::support::faults::<Peer, Checker>(&[]);
}

#[slow]
#[test]
fn replicas_meet_each_hazard_as_declared() {
    crate::support::hazards::<Peer, Checker>("CRDTs and reconciliation", 20);
}

#[slow]
#[test]
fn replicas_that_lost_changes_converge_and_show_no_invented_stock() {
    for only in ["real-stock", "ends"].map(Some) {
        let options = storm::Options {
            only,
            ..Default::default()
        };
        for hazard in [Hazard::WipedDisk, Hazard::RolledBackDisk] {
            crate::support::withstands::<Peer, Checker>(hazard, 20, options);
        }
    }
}
