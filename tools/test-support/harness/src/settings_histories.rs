//! A model of replication-driver's map, and histories of its replicas for tests and fuzzing.

use std::collections::{BTreeMap, VecDeque};

use replication_driver::{Config, Duration, Instant, NodeId, Replica, WriteError, buffer_bytes};

use crate::bytes::Bytes;

/// The time, the writer and the value of each key's latest write. The greatest tuple wins.
pub type Model = BTreeMap<u8, (u64, u8, Option<Vec<u8>>)>;

/// Merges well-formed entries into a model. It follows `WIRE.md`, without the crate's code.
pub fn merge_entries(model: &mut Model, entries: &[u8]) {
    let mut bytes = Bytes::new(entries);
    while let Some(key) = bytes.first() {
        let (writer, mut time) = (bytes.u8(), 0);
        for shift in (0..).step_by(7) {
            let byte = bytes.u8();
            time |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                break;
            }
        }
        let len = bytes.u8().checked_sub(1);
        let value = len.map(|len| bytes.take(len.into()).to_vec());
        let current = model.entry(key).or_default();
        *current = (time, writer, value).max(current.clone());
    }
}

/// The model that results from these stored records.
pub fn stored<'a>(records: impl IntoIterator<Item = &'a [u8]>) -> Model {
    let mut model = Model::new();
    for record in records {
        merge_entries(&mut model, &record[6..]);
    }
    model
}

/// The snapshot of a replica.
pub fn snapshot<const KEYS: usize, const VALUE: usize, const PEERS: usize>(
    replica: &Replica<KEYS, VALUE, PEERS>,
) -> Vec<u8> {
    let mut buffer = vec![0; buffer_bytes(KEYS, VALUE)];
    replica.snapshot(&mut buffer).expect("it fits").to_vec()
}

/// Whether `model` has every write of `other`, or a later one.
pub fn includes(model: &Model, other: &Model) -> bool {
    (other.iter()).all(|(key, entry)| model.get(key) >= Some(entry))
}

const KEYS: usize = 6;
const VALUE: usize = 4;
const GROUP: u32 = 7;
const IDS: [NodeId; 3] = [NodeId::new(0), NodeId::new(1), NodeId::new(2)];
const IDLE: Duration = Duration::from_secs(8);

struct Device {
    replica: Replica<KEYS, VALUE, 3>,
    flash: Vec<Vec<u8>>,
}

struct History {
    devices: Vec<Device>,
    in_flight: VecDeque<(usize, usize, Vec<u8>)>,
    message_bytes: usize,
    now: Instant,
}

impl History {
    fn start(&self, index: usize, flash: Vec<Vec<u8>>) -> Device {
        let mut config = Config::new(GROUP, IDS[index], &IDS);
        (config.idle_interval, config.message_bytes_max) = (IDLE, self.message_bytes);
        let mut replica = Replica::new(&config, self.now).expect("a valid configuration");
        for record in &flash {
            replica.restore(record).expect("its own record");
        }
        Device { replica, flash }
    }

    fn persist(&mut self, index: usize) {
        let Device { replica, flash } = &mut self.devices[index];
        flash.extend(replica.poll_persist().map(<[u8]>::to_vec));
        replica.handle_persisted(self.now);
    }

    fn transmit(&mut self, index: usize) {
        let replica = &mut self.devices[index].replica;
        replica.handle_timeout(self.now);
        while let Some((to, message)) = replica.poll_transmit() {
            assert!(message.len() <= self.message_bytes);
            if let Some(to) = IDS.iter().position(|id| *id == to) {
                self.in_flight.push_back((index, to, message.to_vec()));
            }
        }
        assert!(replica.poll_timeout() > Some(self.now), "it spins");
    }

    fn deliver(&mut self, from: usize, to: usize, message: &[u8]) {
        let replica = &mut self.devices[to].replica;
        let (before, from) = (replica.clone(), NodeId::new(from as u64));
        if replica.handle_message(self.now, from, message).is_err() {
            assert!(*replica == before, "a refused message changed the replica");
        }
        self.transmit(to);
    }

    /// The settings of a device, which are exactly what its flash holds.
    fn settings(&self, index: usize) -> Model {
        let Device { replica, flash } = &self.devices[index];
        let model = stored(flash.iter().map(Vec::as_slice));
        assert_eq!(stored([&snapshot(replica)[..]]), model);
        for (key, (.., value)) in &model {
            assert_eq!(replica.get(*key).map(|it| &it[..]), value.as_deref());
        }
        model
    }

    fn write(&mut self, index: usize, bytes: &mut Bytes<'_>) {
        let (key, len) = (bytes.below(KEYS + 1) as u8, bytes.below(VALUE + 3));
        let value = len.checked_sub(1).map(|len| bytes.take(len));
        let replica = &mut self.devices[index].replica;
        let before = replica.clone();
        let result = match value {
            Some(value) => replica.set(key, value),
            None => replica.remove(key),
        };
        let is_valid = usize::from(key) < KEYS && value.is_none_or(|it| it.len() <= VALUE);
        match result {
            Err(WriteError::KeyOutOfRange | WriteError::TooLong) if is_valid => panic!("{key}"),
            Err(_) => assert!(*replica == before, "a refused write changed the replica"),
            Ok(()) => {
                let mut after = replica.clone();
                after.handle_persisted(self.now);
                assert_eq!(after.get(key).map(|it| &it[..]), value, "a write is lost");
            }
        }
    }

    fn step(&mut self, choice: u8, bytes: &mut Bytes<'_>) {
        let index = usize::from(choice >> 4) % IDS.len();
        let position = usize::from(choice >> 4) % self.in_flight.len().max(1);
        match choice % 16 {
            0..3 => self.write(index, bytes),
            3..6 => self.persist(index),
            6..10 => {
                if let Some((from, to, message)) = self.in_flight.remove(position) {
                    self.deliver(from, to, &message);
                }
            }
            10 => _ = self.in_flight.remove(position),
            // A message comes again, perhaps changed or from another sender.
            11 | 12 => {
                if let Some((from, to, mut message)) = self.in_flight.get(position).cloned() {
                    message.truncate(bytes.u8().into());
                    let len = bytes.below(24);
                    message.extend(bytes.take(len));
                    self.deliver(from + bytes.below(3), to, &message);
                }
            }
            13 => {
                let micros = u64::from(bytes.u8()) * 20_000;
                self.now = self.now.saturating_add(Duration::from_micros(micros));
            }
            // A restart, with the current flash, an earlier state of it, or an empty one.
            14 => {
                let mut flash = self.devices[index].flash.clone();
                flash.truncate(flash.len().saturating_sub(bytes.below(8)));
                self.devices[index] = self.start(index, flash);
            }
            _ => {
                let len = bytes.below(32);
                let record = [&b"S\x01\x07\0\0\0"[..], bytes.take(len)].concat();
                let mut device = self.start(index, self.devices[index].flash.clone());
                if device.replica.restore(&record).is_ok() {
                    device.flash.push(record);
                }
                self.devices[index] = device;
            }
        }
        self.transmit(index);
        self.settings(index);
    }

    /// Without faults, all devices end with the latest of what any of them has stored.
    fn converge(&mut self) {
        (0..IDS.len()).for_each(|index| self.persist(index));
        let records = self.devices.iter().flat_map(|it| &it.flash);
        let expected = stored(records.map(Vec::as_slice));
        self.in_flight.clear();
        for _ in 0..40 {
            self.now = self.now.saturating_add(IDLE);
            (0..IDS.len()).for_each(|index| self.transmit(index));
            for _ in 0..1_000 {
                let Some((from, to, message)) = self.in_flight.pop_front() else {
                    break;
                };
                self.deliver(from, to, &message);
                self.persist(to);
                self.transmit(to);
            }
            assert!(self.in_flight.is_empty(), "the exchange does not end");
            if (0..IDS.len()).all(|index| self.settings(index) == expected) {
                return;
            }
        }
        panic!("the devices do not converge to {expected:?}");
    }
}

/// Runs the history that `data` encodes: writes, messages that are lost, repeated, reordered and
/// forged, forged records, and restarts from rolled-back flash.
///
/// # Panics
///
/// If a replica panics, differs from its flash, or does not converge afterwards.
pub fn settings_sync(data: &[u8]) {
    let mut bytes = Bytes::new(data);
    let mut history = History {
        devices: Vec::new(),
        in_flight: VecDeque::new(),
        message_bytes: [32, 48, 128][bytes.below(3)],
        now: Instant::ZERO,
    };
    let devices = (0..IDS.len()).map(|index| history.start(index, Vec::new()));
    history.devices = devices.collect();
    while let Some(choice) = bytes.first() {
        history.step(choice, &mut bytes);
    }
    history.converge();
}
