//! Flash images of two devices from the first release: the current code must resume them as the
//! same members.
//!
//! `tests/specimens/README.md` says how the images were made. They never change.

use clocks::Instant;
use device::member::{ALL, MEMORY_BYTES, Member};
use device::{Failure, Origin};
use embedded_storage::nor_flash::{NorFlash, NorFlashErrorKind, ReadNorFlash};
use raft_core::Standing;
use simulator::contract::Flash;

const IMAGES: [&[u8]; 2] = [
    include_bytes!("specimens/device-1.bin"),
    include_bytes!("specimens/device-2.bin"),
];
const PAGE: usize = 2048;

type Chip = Flash<4, PAGE>;
type Device<'a> = Member<Vec<u8>, &'a mut Chip>;

/// A flash that holds this image.
fn chip(image: &[u8]) -> Chip {
    let mut chip = Chip::new(image.len() / PAGE);
    let written = (0..).step_by(4).zip(image.chunks(4));
    for (offset, word) in written.filter(|(_, word)| *word != [0xff; 4]) {
        chip.write(offset, word).expect("a blank flash");
    }
    chip
}

fn start(
    address: u8,
    origin: Origin,
    chip: &mut Chip,
) -> Result<Device<'_>, Failure<NorFlashErrorKind>> {
    let memory = MEMORY_BYTES.map(|len| vec![0; len]);
    let seed = address.into();
    Member::start(address, origin, chip, memory, seed, Instant::ZERO)
}

/// Both devices, and the air between them.
struct Pair<'a> {
    devices: [Device<'a>; 2],
    now: Instant,
}

impl Pair<'_> {
    /// Lets them measure until everybody knows what both meters read.
    fn agree_on(&mut self, values: [u32; 2]) {
        for _ in 0..10_000 {
            let mut messages = Vec::new();
            for (index, device) in self.devices.iter_mut().enumerate() {
                let from = index as u8 + 1;
                let mut send = |to, parts: [&[u8]; 2]| messages.push((from, to, parts.concat()));
                device.serve(self.now, &mut send).expect("it works");
                if device.raft().leader().is_some() {
                    device.measure(values[index], &mut send);
                }
            }
            for (from, to, message) in messages {
                for (index, device) in self.devices.iter_mut().enumerate() {
                    let here = index as u8 + 1;
                    if here != from && (to == here || to == ALL) {
                        let heard = device.handle_letter(self.now, from, &message);
                        heard.expect("it works");
                    }
                }
            }
            if self
                .devices
                .iter()
                .all(|device| known(device) == values.map(Some))
            {
                return;
            }
            let step = clocks::Duration::from_millis(5);
            self.now = self.now.saturating_add(step);
        }
        panic!("they do not agree");
    }
}

fn known(device: &Device<'_>) -> [Option<u32>; 2] {
    [1, 2].map(|address| device.readings().of(address))
}

#[test]
#[ignore = "writes specimens, which is the affair of the first release"]
fn specimens_are_written() {
    let mut chips = [(); 2].map(|()| Chip::new(3));
    let [one, two] = &mut chips;
    let mut founder = start(1, Origin::Found, one).expect("a blank flash");
    let group = founder.group();
    let joining = start(2, Origin::Join(group), two).expect("a blank flash");
    let mut pair = Pair {
        devices: [founder, joining],
        now: Instant::ZERO,
    };
    // Enough for snapshots on the way.
    for count in 1..=60 {
        pair.agree_on([count, 1000 * count]);
    }
    let home = std::env::var_os("SPECIMENS").expect("where to write them");
    for (chip, name) in chips.iter_mut().zip(["device-1.bin", "device-2.bin"]) {
        let mut image = [0; 3 * PAGE];
        chip.read(0, &mut image).expect("it works");
        let path = std::path::Path::new(&home).join(name);
        std::fs::write(path, image).expect("a file to write");
    }
}

#[test]
fn devices_of_the_first_release_know_what_they_knew_and_go_on() {
    let mut chips = IMAGES.map(chip);
    for round in 0..3 {
        let [one, two] = &mut chips;
        let devices = [(1, one), (2, two)].map(|(address, chip)| {
            let mut device = start(address, Origin::Before, chip).expect("a whole journal");
            let raft = device.raft();
            let voters = raft
                .members()
                .filter(|seat| seat.standing == Standing::Voter);
            assert_eq!(voters.count(), 2);
            assert!(raft.base().index.value() > 0, "it begins with a snapshot");
            device
        });
        let mut pair = Pair {
            devices,
            now: Instant::ZERO,
        };
        let last = 60 + round;
        // Nobody measures anything new: this is what was stored.
        pair.agree_on([last, 1000 * last]);
        pair.agree_on([last + 1, 1000 * (last + 1)]);
    }
}

#[test]
fn a_damaged_specimen_is_refused_by_name() {
    let mut image = IMAGES[0].to_vec();
    // In the first record of each area, whichever counts.
    for area in 0..3 {
        image[area * PAGE + 30] ^= 1;
    }
    let refused = start(1, Origin::Before, &mut chip(&image)).err();
    assert_eq!(refused, Some(Failure::Journal(flashlog::Error::Damaged)));
}
