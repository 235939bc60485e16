//! A small store in the storms of the proof kit. Changes travel as deltas, and reconciliation repairs what was lost.
//!
//! Each member also has fixed keys that nobody repairs, so that every session has a known difference to find.

use std::collections::{BTreeMap, BTreeSet};

use proof_kit::*;
use replication_core::Member;
use replication_core::crdt::{AddWins, Crdt, Delta, Escrow};
use replication_core::reconcile::{Key, Range, Session, Step, answer, digest, is_question};
use serde::{Deserialize, Serialize};

const PATIENCE: Duration = Duration::from_millis(100);
const SETS: u8 = 3;
/// The key of the stock comes after those of the sets, and the fixed keys after it.
const STOCK: u8 = SETS;

const SAME_SEED: &str = "same-seed";
const SPENDS_FOREIGN_RIGHTS: &str = "spends-foreign-rights";
const OVERWRITES: &str = "overwrites";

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
    /// A wish was granted by a member that had this data before.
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

    fn on_wish(&mut self, wish: Wish, out: &mut Out<Fact>) {
        let me = Member::new(self.me).unwrap();
        let before = self.data.clone();
        let Data { sets, stock } = &mut self.data;
        let is_granted = match wish {
            Wish::Insert(key, it) => sets[usize::from(key)].insert(me, &it).is_ok(),
            Wish::Remove(key, it) => sets[usize::from(key)].remove(me, &it) == Ok(true),
            Wish::Supply => stock.increment(me, 1).is_ok(),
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
                PATIENCE,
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
            self.rests_until = now.saturating_add(PATIENCE);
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
            Input::Wish(wish) => self.on_wish(*wish, out),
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

/// A change of a set: its wish, its member, and how many changes of each member it includes, with itself.
type Change = (Wish, usize, [u64; 3]);

#[derive(Clone, Default)]
struct Laws {
    changes: Vec<Change>,
    latest: BTreeMap<usize, Data>,
    stock: i64,
}

impl Laws {
    /// The elements with an addition that is known, and that no known removal has seen.
    fn expected(&self, key: u8, seen: &[u64; 3]) -> BTreeSet<u8> {
        let includes = |seen: &[u64; 3], (_, me, own): &Change| own[*me] <= seen[*me];
        let known = || self.changes.iter().filter(|it| includes(seen, it));
        let is_removed = |element, addition| {
            known().any(|it| it.0 == Wish::Remove(key, element) && includes(&it.2, addition))
        };
        let added = known().filter_map(|it| match it.0 {
            Wish::Insert(own, element) if own == key && !is_removed(element, it) => Some(element),
            _ => None,
        });
        added.collect()
    }

    fn on_data(&mut self, me: usize, data: &Data, court: &mut Court) {
        let old = self.latest.insert(me, data.clone()).unwrap_or_default();
        for (key, (set, old)) in (0..).zip(data.sets.iter().zip(&old.sets)) {
            let what = || format!("{me} has {set:?} after {old:?}");
            court.must("only-grows", set.context() >= old.context(), what);
            let shown: BTreeSet<_> = set.iter().copied().collect();
            let is_right = set == old || shown == self.expected(key, set.context().counters());
            court.must("add-wins", is_right, what);
        }
    }
}

impl Judge<Peer> for Laws {
    fn laws() -> Vec<Law> {
        vec![
            law(
                "only-grows",
                "A replica never loses a change",
                Fault::Own(OVERWRITES),
            ),
            law(
                "add-wins",
                "A set has what was added and not removed since",
                Fault::Forgets,
            ),
            law(
                "in-stock",
                "No more is spent than was supplied",
                Fault::Own(SPENDS_FOREIGN_RIGHTS),
            ),
            law(
                "exact",
                "A session reports each difference once, and no other key",
                Fault::Own(SAME_SEED),
            ),
        ]
    }

    fn cases() -> &'static [&'static str] {
        &[
            "full quotas",
            "gaps",
            "deltas",
            "resumed sessions",
            "whole sessions",
        ]
    }

    fn look(&mut self, _: &Group<'_, Peer>, event: &Event<'_, Peer>, court: &mut Court) {
        let Event::Told(me, fact) = *event else {
            return;
        };
        match fact {
            Fact::Did(wish @ (Wish::Insert(key, _) | Wish::Remove(key, _)), before) => {
                let mut seen = *before.sets[usize::from(*key)].context().counters();
                seen[me] += 1;
                self.changes.push((*wish, me, seen));
            }
            Fact::Did(wish, _) => {
                self.stock += i64::from(*wish == Wish::Supply) - i64::from(*wish == Wish::Spend);
                court.must("in-stock", self.stock >= 0, || {
                    format!("{me} spends too much")
                });
            }
            Fact::Has(data) => self.on_data(me, data, court),
            Fact::Compared(peer, found) => {
                let [own, theirs] = [me, *peer].map(|it| fixed(it).collect::<BTreeSet<_>>());
                let keys: BTreeSet<_> = (&own ^ &theirs).iter().map(|it| it.0[0]).collect();
                let what = || format!("{me} and {peer} differ in {keys:?}, not {found:?}");
                court.must("exact", keys.iter().eq(found), what);
                court.meet("whole sessions", 1);
            }
            Fact::Met(case) => court.meet(case, 1),
        }
    }

    fn wish(&self, group: &Group<'_, Peer>, chance: &mut Random) -> Option<(usize, Wish)> {
        let (key, element) = (chance.below(SETS.into()) as u8, chance.below(5) as u8);
        let (insert, remove) = (Wish::Insert(key, element), Wish::Remove(key, element));
        let give = Wish::Give(chance.index(3));
        let wishes = [
            insert,
            insert,
            remove,
            remove,
            Wish::Supply,
            Wish::Spend,
            Wish::Spend,
            give,
        ];
        (!group.is_calm()).then(|| (chance.index(3), chance.pick(&wishes)))
    }

    /// All have the same, and that includes every change.
    fn is_well(&self, group: &Group<'_, Peer>) -> bool {
        let Some(Peer { data, .. }) = group.member(0) else {
            return false;
        };
        let changes = data.sets.iter().flat_map(|set| *set.context().counters());
        (1..3).all(|me| group.member(me).is_some_and(|it| it.data == *data))
            && changes.sum::<u64>() == self.changes.len() as u64
            && data.stock.value() as i64 == self.stock
    }

    fn print(&self, print: &mut Print<'_>) {
        print.value(&write(&self.changes));
    }
}

#[test]
fn replicas_converge_after_every_storm() {
    crate::proof::storms::<Peer, Laws>(100);
}

#[test]
fn each_law_of_replicas_notices_its_fault_alone() {
    crate::proof::faults::<Peer, Laws>(&[]);
}
