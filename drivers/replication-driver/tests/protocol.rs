//! Replicas on a reliable network: what they send, and what they refuse.

use std::collections::BTreeMap;

use harness::settings_histories::{settings_sync, snapshot};
use replication_driver::*;
use transports::airtime::{Modulation, SpreadingFactor};

use crate::simulation::scaled;

const GROUP: u32 = 9;

type Device = Replica<32, 16, 4>;

fn config(node: u64, peers: &[NodeId]) -> Config<'_> {
    let mut config = Config::new(GROUP, NodeId::new(node), peers);
    config.message_bytes_max = 64;
    config
}

fn ids(nodes: &[u64]) -> Vec<NodeId> {
    nodes.iter().copied().map(NodeId::new).collect()
}

#[derive(Default)]
struct Network {
    devices: BTreeMap<u64, Device>,
    now: Instant,
    /// The sender, the receiver and the bytes of each message.
    sent: Vec<(u64, u64, Vec<u8>)>,
    is_lost: Option<fn(u64, &[u8]) -> bool>,
}

impl Network {
    fn of(nodes: &[u64]) -> Self {
        let mut network = Self::default();
        nodes.iter().for_each(|node| network.start(*node, nodes));
        network.run(10);
        network
    }

    /// Starts a device with empty flash.
    fn start(&mut self, node: u64, peers: &[u64]) {
        let device = Device::new(&config(node, &ids(peers)), self.now).unwrap();
        self.devices.insert(node, device);
    }

    fn set(&mut self, node: u64, key: u8, value: &[u8]) {
        let device = self.devices.get_mut(&node).unwrap();
        device.set(key, value).unwrap();
        device.handle_persisted(self.now);
    }

    fn get(&self, node: u64, key: u8) -> Option<&[u8]> {
        self.devices[&node].get(key).map(|it| &it[..])
    }

    fn agrees(&self) -> bool {
        let snapshots: Vec<_> = self.devices.values().map(snapshot).collect();
        snapshots.iter().all(|it| *it == snapshots[0])
    }

    fn poll(&mut self, node: u64) {
        let device = self.devices.get_mut(&node).unwrap();
        device.handle_persisted(self.now);
        device.handle_timeout(self.now);
        while let Some((to, message)) = device.poll_transmit() {
            self.sent.push((node, to.value(), message.to_vec()));
        }
    }

    /// Advances time. Afterwards `sent` holds the messages of that period.
    fn run(&mut self, seconds: u64) {
        let (end, mut next) = (self.now.saturating_add(Duration::from_secs(seconds)), 0);
        self.sent.clear();
        loop {
            let nodes: Vec<_> = self.devices.keys().copied().collect();
            nodes.into_iter().for_each(|node| self.poll(node));
            while let Some((from, to, message)) = self.sent.get(next).cloned() {
                next += 1;
                assert!(next < 100_000 && message.len() <= 64);
                let is_lost = self.is_lost.is_some_and(|it| it(from, &message));
                if let Some(device) = self.devices.get_mut(&to).filter(|_| !is_lost) {
                    let from = NodeId::new(from);
                    device.handle_message(self.now, from, &message).unwrap();
                    self.poll(to);
                }
            }
            let timeouts = self.devices.values().filter_map(Device::poll_timeout);
            self.now = timeouts.min().unwrap_or(end).min(end);
            if self.now == end {
                return;
            }
        }
    }

    /// The messages that carried entries.
    fn deltas(&self) -> usize {
        let has_entries = |message: &[u8]| message[1] != 0 && message.len() > 15;
        self.sent.iter().filter(|it| has_entries(&it.2)).count()
    }

    /// The largest share of this time for which a device was sending, over a sealed LoRa link.
    fn duty_cycle_percent(&self, seconds: u64) -> f64 {
        let modulation = Modulation::usual(SpreadingFactor::Sf9);
        let overhead = links::sealed::OVERHEAD_BYTES + links::ADDRESS_BYTES;
        let micros = self.devices.keys().map(|node| {
            let own = self.sent.iter().filter(|it| it.0 == *node);
            let airtimes = own.map(|it| modulation.airtime(it.2.len() + overhead));
            airtimes.map(Duration::as_micros).sum::<u64>()
        });
        micros.max().unwrap() as f64 / seconds as f64 / 1e4
    }
}

/// Five devices that agree on 32 settings, which all of them have written.
fn five_devices() -> Network {
    let mut network = Network::of(&[1, 2, 3, 4, 5]);
    (0..32).for_each(|key| network.set(1 + u64::from(key) % 5, key, &[key; 16]));
    network.run(60);
    assert!(network.agrees());
    network
}

#[test]
fn one_write_travels_as_one_entry_to_each_peer() {
    let mut network = five_devices();
    network.set(3, 7, b"new");
    network.run(60);
    assert!(network.agrees() && network.get(1, 7) == Some(b"new"));
    let bytes: usize = network.sent.iter().map(|it| it.2.len()).sum();
    println!("{} messages, {bytes} bytes", network.sent.len());
    assert_eq!(network.deltas(), 4);
    assert!(network.sent.len() <= 40 && bytes <= 900);
}

#[test]
fn an_idle_group_stays_far_below_a_duty_cycle_of_1_percent() {
    let mut network = five_devices();
    network.run(86_400);
    let percent = network.duty_cycle_percent(86_400);
    println!("all agree: {percent:.2} %");
    assert!(network.deltas() == 0 && percent < 0.3);
    assert_eq!(network.devices[&1].status().peers_in_sync, 4);

    network.devices.retain(|node, _| *node == 1);
    network.run(3_600);
    let percent = network.duty_cycle_percent(3_600);
    println!("the hour in which all peers die: {percent:.2} %");
    assert!(percent < 1.0);
    assert_eq!(network.devices[&1].status().peers_in_sync, 0);
}

#[test]
fn peers_whose_deltas_are_all_lost_do_not_keep_each_other_busy() {
    let mut network = Network::of(&[1, 2]);
    network.is_lost = Some(|_, message| message[1] != 0);
    network.set(1, 0, b"a");
    network.set(2, 1, b"b");
    network.run(3_600);
    assert!(network.sent.len() < 120, "{}", network.sent.len());
}

#[test]
fn an_erased_device_is_refilled_in_pieces_although_its_peers_had_given_up() {
    let mut network = five_devices();
    network.devices.remove(&2);
    network.run(7_200);
    network.start(2, &[1, 2, 3, 4, 5]);
    assert!(!network.devices[&2].status().is_caught_up);
    network.run(1);
    assert!(network.agrees() && network.devices[&2].status().is_caught_up);
    assert!(network.deltas() >= 16);
}

#[test]
fn a_write_that_reuses_a_time_after_an_erase_is_not_hidden_by_the_vector() {
    let mut network = Network::of(&[1, 2]);
    network.set(1, 0, b"old");
    network.run(10);
    network.start(1, &[2]);
    network.set(1, 1, b"new");
    network.run(10);
    assert!(network.agrees());
    assert_eq!(network.get(2, 1), Some(&b"new"[..]));
    assert_eq!(network.get(1, 0), Some(&b"old"[..]));
}

#[test]
fn a_hidden_write_arrives_although_other_writes_never_pause() {
    let mut network = Network::of(&[1, 2]);
    network.set(1, 0, b"old");
    network.run(10);
    network.start(1, &[2]);
    network.set(1, 1, b"new");
    for round in 0..40 {
        network.set(1, 2, &[round]);
        network.run(0);
    }
    assert!(network.agrees() && network.get(2, 1).is_some());
}

#[test]
fn a_removal_outlives_a_device_that_was_absent() {
    let mut network = five_devices();
    let absent = network.devices.remove(&5).unwrap();
    let device = network.devices.get_mut(&1).unwrap();
    device.remove(4).unwrap();
    network.run(60);
    network.devices.insert(5, absent);
    network.run(800);
    assert!(network.agrees() && network.get(5, 4).is_none());
}

#[test]
fn far_more_devices_than_slots_come_and_go() {
    let mut network = Network::of(&[1, 2]);
    for node in 10..70 {
        network.start(node, &[1]);
        network.run(5);
        network.set(node, node as u8 % 32, &[node as u8]);
        network.run(5);
        assert!(network.agrees(), "{node}");
        assert_eq!(network.get(2, node as u8 % 32), Some(&[node as u8][..]));
        network.devices.remove(&node);
        network.run(800);
    }
    assert_eq!(network.devices[&1].status().peers, 4);
}

#[test]
fn a_device_without_a_slot_is_counted_and_displaces_no_configured_peer() {
    let mut network = five_devices();
    network.devices.remove(&5);
    network.run(3_600);
    network.start(6, &[1]);
    network.run(10);
    assert!(network.devices[&1].status().refused_messages > 0);
    assert!(!network.devices[&6].status().is_caught_up);
}

#[test]
fn older_firmware_counts_what_it_cannot_hold_and_takes_the_rest() {
    let peers = ids(&[1, 2]);
    let mut new = Device::new(&config(1, &peers), Instant::ZERO).unwrap();
    let mut old = Replica::<4, 2, 1>::new(&config(2, &peers), Instant::ZERO).unwrap();
    for (key, value) in [(9, &b"a"[..]), (0, b"long"), (1, b"ok")] {
        new.set(key, value).unwrap();
        new.handle_persisted(Instant::ZERO);
    }
    let mut messages = 0;
    for now in (0..3_600).map(|second| Instant::from_micros(second * 1_000_000)) {
        new.handle_timeout(now);
        while let Some((_, message)) = new.poll_transmit() {
            old.handle_message(now, peers[0], message).unwrap();
            old.handle_persisted(now);
            messages += 1;
        }
        old.handle_timeout(now);
        while let Some((_, message)) = old.poll_transmit() {
            new.handle_message(now, peers[1], message).unwrap();
            messages += 1;
        }
    }
    assert!(old.get(0).is_none() && old.get(1).unwrap() == b"ok");
    assert!(old.status().oversized_entries >= 2 && old.status().peers_in_sync == 0);
    assert!(messages < 100, "{messages}");
    assert_eq!(old.restore(&snapshot(&new)), Err(RestoreError::Oversized));
    new.restore(&snapshot(&old)).unwrap();
}

#[test]
fn a_write_of_older_firmware_replaces_the_oversized_value_that_it_skipped() {
    let (peers, now) = (ids(&[1, 2]), Instant::ZERO);
    let mut new = Device::new(&config(1, &peers), now).unwrap();
    let mut old = Replica::<4, 2, 1>::new(&config(2, &peers), now).unwrap();
    for _ in 0..5 {
        new.set(3, b"long").unwrap();
        new.handle_persisted(now);
    }
    new.handle_message(now, peers[1], old.poll_transmit().unwrap().1)
        .unwrap();
    old.handle_message(now, peers[0], new.poll_transmit().unwrap().1)
        .unwrap();
    assert!(old.status().is_caught_up && old.status().oversized_entries == 1);
    old.set(3, b"ok").unwrap();
    new.restore(old.poll_persist().unwrap()).unwrap();
    assert_eq!(new.get(3).unwrap(), b"ok");
}

#[test]
fn a_write_is_neither_read_nor_sent_before_it_is_stored() {
    let mut network = Network::of(&[1, 2]);
    let (now, device) = (network.now, network.devices.get_mut(&1).unwrap());
    device.set(0, b"a").unwrap();
    assert_eq!(device.set(1, b"b"), Err(WriteError::Busy));
    assert!(device.get(0).is_none() && device.poll_transmit().is_none());
    device.handle_persisted(now);
    assert!(device.get(0).is_some() && device.poll_transmit().is_some());
}

#[test]
fn the_last_time_blocks_only_its_key() {
    let mut device = Device::new(&config(1, &[]), Instant::ZERO).unwrap();
    let record = [&b"S\x01\x09\0\0\0\x03\x02"[..], &[0xff; 9], &[1, 0]].concat();
    device.restore(&record).unwrap();
    assert_eq!(device.set(3, b"a"), Err(WriteError::Exhausted));
    for value in [b"b", b"a"] {
        device.set(4, value).unwrap();
        device.handle_persisted(Instant::ZERO);
        assert_eq!(device.get(4).unwrap(), value);
    }
}

#[test]
fn a_bad_configuration_is_refused() {
    let refusal = |config: Config<'_>| Device::new(&config, Instant::ZERO).unwrap_err();
    assert_eq!(refusal(config(256, &[])), ConfigError::IdOutOfRange);
    let five = ids(&[2, 3, 4, 5, 6]);
    assert_eq!(refusal(config(1, &five)), ConfigError::TooManyPeers);
    let mut bad = config(1, &[]);
    bad.message_bytes_max = 43;
    let bytes_min = 44;
    assert_eq!(refusal(bad), ConfigError::MessagesTooShort { bytes_min });
    bad.retry_interval = Duration::ZERO;
    assert_eq!(refusal(bad), ConfigError::Intervals);
}

#[test]
fn random_histories_with_forged_bytes_converge() {
    for seed in harness::soak::seeds(0..scaled(200)) {
        println!("seed {seed}");
        let mut random = clocks::Jitter::new(seed);
        let data: Vec<_> = (0..600).map(|_| random.next_u64() as u8).collect();
        settings_sync(&data);
    }
}
