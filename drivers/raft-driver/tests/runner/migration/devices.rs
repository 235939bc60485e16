//! Moves the fixtures of the former crate `device` and of its program `gateway` to the runner.

use harness::flash_chips::{Chip, Kind};
use raft_core::{Config, Raft, Recovered};
use raft_driver::Instant;
use raft_driver::flashlog::{self, Journal, OpenError};
use raft_driver::runner::{Error, StateMachine};
use serde::{Deserialize, Serialize};

use super::super::hardware::id;
use super::super::sim::{SEEDS, Sim, Stop};
use super::{build, fixture, number, numbers};

/// The address of a meter, and its reading.
type Reading = (u8, u32);

/// The highest reading of each meter.
#[derive(Clone, Copy, Default, Serialize, Deserialize)]
struct Readings([u32; 5]);

impl StateMachine for Readings {
    type Command = Reading;
    type Answer = ();

    fn apply(&mut self, (address, value): Reading) {
        let reading = &mut self.0[usize::from(address) - 1];
        *reading = value.max(*reading);
    }
}

/// What `migrate` has found in a journal.
#[derive(Default)]
struct Found {
    snapshot: Option<Readings>,
    log: Vec<Reading>,
}

impl Found {
    fn readings(&self) -> [u32; 5] {
        let mut state = self.snapshot.unwrap_or_default();
        self.log.iter().for_each(|reading| state.apply(*reading));
        state.0
    }
}

fn migrate<const WORD: usize, const PAGE: usize>(
    sim: &mut Sim,
    board: usize,
    chip: &Chip<1, WORD, PAGE>,
) -> Result<Found, Stop> {
    let (_, mut runner) = build::<Readings, WORD, PAGE>(sim, board, chip);
    sim.finish(async move {
        let mut found = Found::default();
        let state = |bytes: &[u8]| {
            found.snapshot = Some(Readings(numbers(bytes)?.0.into_array().ok()?));
            found.snapshot
        };
        let command = |bytes: &[u8]| {
            found.log.push((*bytes.first()?, number(&bytes[1..])?));
            found.log.last().copied()
        };
        assert!(runner.migrate(state, command).await?);
        Ok(found)
    })
}

/// Starts the boards three times. Each time, all must be voters, have the readings, and take a new
/// one from the fifth meter.
fn assert_group_goes_on<const WORD: usize, const PAGE: usize, const N: usize>(
    sim: &mut Sim,
    chips: &[Chip<1, WORD, PAGE>; N],
    mut readings: [u32; 5],
) {
    for value in 1..=3 {
        let nodes: [_; N] = std::array::from_fn(|board| {
            let (node, mut runner) = build::<Readings, WORD, PAGE>(sim, board, &chips[board]);
            sim.spawn(board, async move { panic!("{}", runner.run().await) });
            node
        });
        sim.finish(async move {
            for node in nodes {
                assert_eq!(node.read(|state| state.0).await, Ok(readings));
                assert!(node.is_voter());
            }
            assert_eq!(nodes[0].execute(&(5, value)).await, Ok(()));
        });
        readings[4] = value;
    }
}

fn device_fixture(board: usize) -> Chip<1, 4, 2048> {
    fixture(&format!("tests/specimens/device/device-{}.bin", id(board)))
}

#[test]
fn devices_of_the_first_release_keep_their_readings() {
    const READINGS: [u32; 5] = [60, 60_000, 0, 0, 0];
    let mut sim = Sim::new(1);
    sim.seeds = &SEEDS[..2];
    let chips = [0, 1].map(device_fixture);
    for (board, chip) in chips.iter().enumerate() {
        let found = migrate(&mut sim, board, chip).unwrap();
        assert!(found.snapshot.is_some());
        assert_eq!(found.readings(), READINGS);
    }
    assert_group_goes_on(&mut sim, &chips, READINGS);
}

/// The Raft node that a migrated journal of the gateway holds.
fn stored(chip: &Chip<1, 1, 4096>) -> Raft<Vec<u8>, 5> {
    let mut recovered = Recovered::new(vec![0; 1280]).unwrap();
    let replay = |record: &[u8]| {
        if let [b'r', record @ ..] = record {
            recovered.replay(record).unwrap();
        }
    };
    Journal::open_range(chip.clone(), 0..3 * 4096, &mut [0; 2048], replay).unwrap();
    let config = Config::builder(id(0)).build().unwrap();
    let applied = recovered.snapshot().last.index;
    Raft::restore(config, recovered, applied, 1, Instant::ZERO).unwrap()
}

#[test]
fn gateway_and_its_devices_keep_their_readings_and_their_group() {
    const READINGS: [u32; 5] = [0, 5, 10, 0, 0];
    let mut sim = Sim::new(1);
    let chips: [Chip<1, 1, 4096>; 3] =
        ["gateway", "a", "b"].map(|name| fixture(&format!("tests/specimens/gateway/{name}.flash")));
    let found = [0, 1, 2].map(|board| migrate(&mut sim, board, &chips[board]).unwrap());
    // The gateway had stored one more command than its devices.
    let end = [(2, 5), (3, 10), (3, 10), (2, 5)];
    for (found, end) in found.iter().zip([&end[..], &end[..3], &end[..3]]) {
        assert!(found.log.ends_with(end), "{:?}", found.log);
        assert_eq!(found.readings(), READINGS);
    }
    let gateway = stored(&chips[0]);
    assert_eq!(gateway.last().index.value(), 52);
    assert_eq!(gateway.group().value(), 10_451_216_379_200_822_465);
    assert_eq!(gateway.members().count(), 3);
    assert_group_goes_on(&mut sim, &chips, READINGS);
}

#[test]
fn damaged_flash_of_a_device_is_refused() {
    let mut image = device_fixture(0).cells().bytes.clone();
    // In the first record of each area, whichever counts.
    for area in 0..3 {
        image[area * 2048 + 30] ^= 1;
    }
    let chip = Chip::<1, 4, 2048>::with_image(Kind::Plain, &image);
    let damaged = Error::Storage(OpenError::Journal(flashlog::Error::Damaged));
    assert_eq!(migrate(&mut Sim::new(1), 0, &chip).err(), Some(damaged));
}
