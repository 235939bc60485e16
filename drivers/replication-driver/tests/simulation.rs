//! Replicas in deterministic simulation. `STORMS=100` makes a hundred times as many runs.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use harness::settings_histories::{Model, includes, merge_entries, snapshot, stored};
use proof_kit::*;
use replication_driver::{Config, NodeId, Replica};

const KEYS: usize = 8;
const RECORDS_MAX: usize = 6;
const WRITES_NOTHING: &str = "writes-nothing";

#[derive(Clone, Debug)]
struct Plan {
    group: u32,
    message_bytes: usize,
    /// Each device lists only its predecessor, which has to learn of it and relay.
    is_chain: bool,
}

/// A key, and its value unless it is removed.
type Write = (u8, Option<u32>);

#[derive(Clone, PartialEq, Debug)]
enum Fact {
    Shows(Model),
    Acknowledged(Write, Model),
    Met(&'static str),
}

#[derive(Clone, Copy, PartialEq, Hash)]
enum Storing {
    Record,
    Snapshot,
}

#[derive(Clone)]
struct Device {
    replica: Replica<KEYS, 4, 4>,
    fault: &'static str,
    is_damaged: bool,
    records: usize,
    storing: Option<Storing>,
    requested: Option<Write>,
    writing: Option<Write>,
    /// Deltas that came while a record was pending, as in a link's receive queue.
    inbox: VecDeque<(NodeId, Vec<u8>)>,
}

impl Device {
    fn model(&self) -> Model {
        stored([&snapshot(&self.replica)[..]])
    }

    fn transmit(&mut self, out: &mut Out<Fact>) {
        while let Some((to, message)) = self.replica.poll_transmit() {
            out.send(to.value() as usize, message);
        }
    }

    fn handle_written(&mut self, now: Instant, is_stored: bool, out: &mut Out<Fact>) {
        match self.storing.take().filter(|_| is_stored) {
            None => out.tell(Fact::Met("failed writes")),
            Some(Storing::Snapshot) => {
                self.records = 1;
                out.tell(Fact::Met("snapshots"));
            }
            Some(Storing::Record) => {
                self.records += 1;
                self.replica.handle_persisted(now);
                out.tell(Fact::Shows(self.model()));
                match self.writing.take() {
                    Some(write) => out.tell(Fact::Acknowledged(write, self.model())),
                    None => self.start_write(),
                }
            }
        }
    }

    fn start_write(&mut self) {
        if self.replica.poll_persist().is_none()
            && let Some((key, value)) = self.requested.take()
        {
            self.writing = Some((key, value));
            match value.filter(|_| self.fault != WRITES_NOTHING) {
                Some(value) => self.replica.set(key, &value.to_le_bytes()).unwrap(),
                None => self.replica.remove(key).unwrap(),
            }
        }
    }
}

impl Process for Device {
    type Plan = Plan;
    type Wish = Write;
    type Fact = Fact;

    fn plan(chance: &mut Random) -> (usize, Plan) {
        let plan = Plan {
            group: 1,
            message_bytes: chance.pick(&[32, 48, 128]),
            is_chain: chance.chance(300),
        };
        (chance.pick(&[2, 3, 5]), plan)
    }

    /// A chain would fall apart at a device that stops.
    fn plan_for(_: Hazard, chance: &mut Random) -> (usize, Plan) {
        let (_, plan) = Self::plan(chance);
        let is_chain = false;
        (3, Plan { is_chain, ..plan })
    }

    fn foreign_plan(plan: &Plan) -> Plan {
        Plan { group: 2, ..*plan }
    }

    fn response(hazard: Hazard) -> Option<Response> {
        Some(match hazard {
            Hazard::DamagedRecord => Response::Stops,
            _ => Response::Survives,
        })
    }

    fn start(seat: Seat<'_, Plan>) -> Self {
        let listed = (0..seat.members).filter(|it| !seat.plan.is_chain || it + 1 == seat.me);
        let peers: Vec<_> = listed.map(|it| NodeId::new(it as u64)).collect();
        let mut config = Config::new(seat.plan.group, NodeId::new(seat.me as u64), &peers);
        config.retry_interval = Duration::from_millis(100);
        config.idle_interval = Duration::from_secs(2);
        config.message_bytes_max = seat.plan.message_bytes;
        let mut replica = Replica::new(&config, seat.now).unwrap();
        // flashlog refuses to open a damaged journal.
        let is_damaged = seat.disk.is_damaged();
        for record in seat.disk.records(0).filter(|_| !is_damaged) {
            replica.restore(record).unwrap();
        }
        Device {
            replica,
            fault: seat.fault,
            is_damaged,
            records: seat.disk.records(0).count(),
            storing: None,
            requested: None,
            writing: None,
            inbox: VecDeque::new(),
        }
    }

    fn handle(&mut self, now: Instant, input: Input<'_, Write>, out: &mut Out<Fact>) {
        self.replica.handle_timeout(now);
        match input {
            Input::Packet(from, packet) => {
                let from = NodeId::new(from as u64);
                let is_busy = self.replica.handle_message(now, from, packet).is_err();
                if is_busy && self.inbox.len() < 4 {
                    self.inbox.push_back((from, packet.to_vec()));
                    out.tell(Fact::Met("deltas that wait"));
                }
            }
            Input::Wish(write) => _ = self.requested.get_or_insert(*write),
            Input::Written(_, is_stored) => self.handle_written(now, is_stored, out),
            Input::Time => {}
        }
        while self.replica.poll_persist().is_none()
            && let Some((from, packet)) = self.inbox.pop_front()
        {
            self.replica.handle_message(now, from, &packet).unwrap();
        }
        self.start_write();
        if let Some(record) = self
            .replica
            .poll_persist()
            .filter(|_| self.storing.is_none())
        {
            self.storing = Some(if self.records < RECORDS_MAX {
                out.append(0, record);
                Storing::Record
            } else {
                out.replace(0, &snapshot(&self.replica));
                Storing::Snapshot
            });
        }
        self.transmit(out);
    }

    fn poll_timeout(&self) -> Option<Instant> {
        self.replica.poll_timeout()
    }

    fn has_halted(&self) -> bool {
        self.is_damaged
    }

    fn print(&self, print: &mut Print<'_>) {
        print.value(&(&self.replica, self.records, self.storing, &self.inbox));
        print.value(&(self.requested, self.writing));
    }

    fn words(packet: &[u8]) -> String {
        let kind = ["Request", "Delta", "LastDelta"].get(usize::from(packet[1]));
        format!("{} {:02x?}", kind.unwrap_or(&"Unknown"), &packet[2..])
    }
}

#[derive(Clone, Default)]
struct Invariants {
    requested: BTreeSet<(u8, Option<Vec<u8>>)>,
    shown: BTreeMap<usize, Model>,
    acknowledged: BTreeMap<usize, Model>,
    answers: [u64; 3],
}

fn bytes(value: Option<u32>) -> Option<Vec<u8>> {
    value.map(|value| value.to_le_bytes().to_vec())
}

/// Whether a hazard has erased or duplicated this device's storage.
fn has_lost_storage(group: &Group<'_, Device>, me: usize) -> bool {
    use Hazard::*;
    let losses = [WipedDisk, RolledBackDisk, DamagedRecord, DuplicateId];
    (group.struck()).is_some_and(|(hazard, node)| node == me && losses.contains(&hazard))
}

impl Invariants {
    fn check_shown(
        &mut self,
        group: &Group<'_, Device>,
        me: usize,
        new: &Model,
        court: &mut Court,
    ) {
        let old = self.shown.insert(me, new.clone()).unwrap_or_default();
        let is_kept = has_lost_storage(group, me) || includes(new, &old);
        court.must("never-back", is_kept, || format!("{me}: {old:?}, {new:?}"));
        for (key, (.., value)) in new {
            let is_real = self.requested.contains(&(*key, value.clone()));
            court.must("real", is_real, || format!("{me}: {key} is {value:?}"));
        }
        Self::check_durable(group, me, new, court);
    }

    fn check_durable(group: &Group<'_, Device>, me: usize, model: &Model, court: &mut Court) {
        let is_durable = has_lost_storage(group, me)
            || includes(&stored(group.disk(me).unwrap().records(0)), model);
        court.must("durable", is_durable, || format!("{me}: {model:?}"));
    }
}

fn change_value(packet: &mut [u8]) -> bool {
    if packet[1] != 0 && packet.len() == 23 {
        packet[22] ^= 1;
    }
    true
}

impl Judge<Device> for Invariants {
    fn laws() -> Vec<Law> {
        vec![
            law(
                "durable",
                "What a device shows, acknowledges or sends is on its flash",
                Fault::ReportsEarly,
            ),
            law(
                "never-back",
                "A key never returns to an earlier write, not even at a restart",
                Fault::Forgets,
            ),
            law(
                "read-own-write",
                "A write replaces every value that its device has seen",
                Fault::Own(WRITES_NOTHING),
            ),
            law(
                "real",
                "Every value was written to its key in this group",
                Fault::Bends("changes-values", |packet| change_value(packet)),
            ),
        ]
    }

    fn cases() -> &'static [&'static str] {
        &["failed writes", "snapshots", "deltas that wait", "pieces"]
    }

    fn look(&mut self, group: &Group<'_, Device>, event: &Event<'_, Device>, court: &mut Court) {
        match *event {
            Event::Asked(_, (key, value)) => _ = self.requested.insert((*key, bytes(*value))),
            Event::Started(me) => {
                if let Some(device) = group.member(me) {
                    self.check_shown(group, me, &device.model(), court);
                }
            }
            Event::Told(me, Fact::Shows(model)) => self.check_shown(group, me, model, court),
            Event::Told(me, Fact::Acknowledged((key, value), model)) => {
                let is_read = model.get(key).is_some_and(|it| it.2 == bytes(*value));
                court.must("read-own-write", is_read, || format!("{me}: {model:?}"));
                self.acknowledged.insert(me, model.clone());
                self.answers[me % 3] += 1;
            }
            Event::Told(_, Fact::Met(case)) => court.meet(case, 1),
            Event::Sent(me, _, packet) if packet[1] != 0 && packet[2] == 1 => {
                let mut sent = Model::new();
                merge_entries(&mut sent, &packet[15..]);
                Self::check_durable(group, me, &sent, court);
                court.meet("pieces", u64::from(packet[1] == 1));
            }
            Event::Sent(..) | Event::Crashed(_) | Event::Served(_) => {}
        }
    }

    fn wish(&self, group: &Group<'_, Device>, chance: &mut Random) -> Option<(usize, Write)> {
        let value = chance.chance(800).then(|| chance.next_u64() as u32);
        let write = (chance.index(KEYS) as u8, value);
        (!group.is_calm()).then(|| (chance.index(group.len()), write))
    }

    fn answered(&self, _: &Group<'_, Device>) -> Vec<u64> {
        self.answers.to_vec()
    }

    /// Whether all devices have the same settings, with every acknowledged write or a later one.
    fn is_well(&self, group: &Group<'_, Device>) -> bool {
        let healthy = (0..group.len()).filter(|me| !group.is_faulty(*me));
        let models: BTreeSet<_> = healthy
            .map(|me| group.member(me).map(Device::model))
            .collect();
        let Some(Some(model)) = models.first().filter(|_| models.len() == 1) else {
            return false;
        };
        let mut acknowledged = self.acknowledged.iter();
        acknowledged.all(|(me, own)| has_lost_storage(group, *me) || includes(model, own))
    }

    fn print(&self, print: &mut Print<'_>) {
        print.value(&(&self.requested, &self.shown, &self.acknowledged));
    }
}

pub(crate) fn scaled(count: u64) -> u64 {
    count * std::env::var("STORMS").map_or(1, |times| times.parse().expect("a number"))
}

fn holds(word: fn(Seeds) -> Word, count: u64) -> String {
    let result = run::<Device, Invariants>(&word(harness::fault_table::seeds(scaled(count))), &[]);
    result.unwrap_or_else(|found| panic!("{found}"))
}

#[slow]
#[test]
fn devices_converge_after_loss_reordering_partitions_and_crashes() {
    let report = holds(Word::Storms, 60);
    for case in Invariants::cases() {
        let is_met = |line: &str| line.ends_with(case) && !line.trim().starts_with("0 ");
        assert!(report.lines().any(is_met), "{case}: {report}");
    }
}

#[slow]
#[test]
fn a_crash_at_any_write_loses_nothing() {
    holds(Word::CrashPoints, 1);
}

#[slow]
#[test]
fn each_invariant_notices_its_fault_alone() {
    for law in laws::<Device, Invariants>() {
        let is_noticed = || noticed::<Device, Invariants>(&law, 2_000).is_some();
        assert!(law.seeded == Fault::None || is_noticed(), "{law:?}");
    }
}

#[slow]
#[test]
fn devices_meet_each_hazard_as_declared() {
    determinism::check::<Device, Invariants>(&Seeds::first(2)).unwrap();
    let verdicts = harness::fault_table::verdicts::<Device, Invariants>(scaled(20));
    harness::fault_table::check(&hazard::rows("`replication-driver`: `Replica`", &verdicts));
}
