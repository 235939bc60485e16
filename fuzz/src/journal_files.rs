//! node-io's journal: a history with faults, and then damage to one of its files.

use std::assert_matches;

use harness::journal_histories::{Counters, Damage, Step, World, small_options};
use node_io::journal::{BLOCK_BYTES, Batch, Options};
use node_io::testing::SimulatedDirectory;
use node_io::{Error, Journal};

use crate::Bytes;

const BLOCK: usize = BLOCK_BYTES as usize;
const STEPS_MAX: usize = 80;

/// Reads `data` as options, the choice of the damage, and steps.
///
/// # Panics
///
/// When the journal differs from its model, or a forged field makes it panic or change files that it
/// refuses.
pub fn journal_files(data: &[u8]) {
    play(data, &Counters::default());
}

fn play(data: &[u8], counters: &Counters) {
    let mut bytes = Bytes::new(data);
    let mut options = small_options();
    options.segment_bytes = bytes.below(32) as u64 * 1024;
    options.spare_bytes = bytes.below(16) as u64 * BLOCK_BYTES;
    let mut choices = Bytes::new(bytes.take(24));
    let migrated = (0..bytes.below(4)).map(|_| Step::shape(&mut bytes));
    let mut world = World::new(options, migrated.collect(), counters);
    for _ in 0..STEPS_MAX {
        if bytes.clone().first().is_none() {
            break;
        }
        world.apply(&Step::any(&mut bytes));
    }
    let stop = [Step::Kill, Step::PowerCut(choices.u8().into())][choices.below(2)].clone();
    world.run(&[Step::Capacity(None), stop, Step::Start]);
    for _ in 0..choices.below(3) {
        world.run(&[Step::Append(Step::shape(&mut choices))]);
    }
    if choices.one_in(2) {
        world.run(&[Step::Close]);
    }
    let files: Vec<_> = world.directory.files().into_iter().collect();
    let (name, contents) = &files[choices.below(files.len())];
    world.check_damage(name, &Damage::any(&mut choices, contents.len()));
    forge(&world.directory, &mut choices);
    start_forged(&world.directory, options, counters);
}

fn word(bytes: &[u8], at: usize) -> u64 {
    u64::from_le_bytes(bytes[at..at + 8].try_into().expect("eight bytes"))
}

/// Changes a field of the manifest or of a batch, and repairs the checksums.
fn forge(directory: &SimulatedDirectory, choices: &mut Bytes<'_>) {
    let mut files = directory.files();
    let mut manifest = files.remove("journal").expect("a manifest");
    let mut batches = Vec::new();
    for (name, contents) in &files {
        let blocks = (0..contents.len()).step_by(BLOCK);
        batches.extend(
            blocks
                .filter(|at| contents[*at..].starts_with(b"btch"))
                .map(|at| (name, at)),
        );
    }
    if batches.is_empty() || choices.one_in(2) {
        let (at, unit) = (choices.below(9) * 8, [1, BLOCK_BYTES][choices.below(2)]);
        let forged = choices
            .number(word(&manifest, BLOCK + at) / unit)
            .wrapping_mul(unit);
        for copy in manifest.chunks_mut(BLOCK).skip(1) {
            copy[at..at + 8].copy_from_slice(&forged.to_le_bytes());
            let checksum = crc32fast::hash(&copy[..72]);
            copy[72..76].copy_from_slice(&checksum.to_le_bytes());
        }
        return directory.put("journal", &manifest);
    }
    let (name, offset) = batches[choices.below(batches.len())];
    let mut segment = files[name].clone();
    let batch = &mut segment[offset..];
    // The flag, the two numbers, the length, and the header of the first record.
    let (at, len) = [(4, 4), (8, 8), (16, 8), (24, 4), (40, 4)][choices.below(5)];
    let forged = choices.number(word(batch, at)).to_le_bytes();
    batch[at..at + len].copy_from_slice(&forged[..len]);
    let records = batch[36..].get(..word(batch, 24) as u32 as usize);
    let checksum = crc32fast::hash(records.unwrap_or_default());
    batch[28..32].copy_from_slice(&checksum.to_le_bytes());
    let generation = name["segment-".len()..].parse().unwrap_or(0);
    let place = [word(&manifest, BLOCK + 8), generation, offset as u64].map(u64::to_le_bytes);
    let seal = crc32fast::hash(&[place.as_flattened(), &batch[..32]].concat());
    batch[32..36].copy_from_slice(&seal.to_le_bytes());
    directory.put(name, &segment);
}

/// No model knows what a forged journal holds. It is refused, or what it shows can be used.
fn start_forged(directory: &SimulatedDirectory, options: Options, counters: &Counters) {
    let (files, mut positions) = (directory.files(), Vec::new());
    let opened = Journal::open(directory.clone(), options, |at, _| positions.push(at));
    let mut journal = match opened {
        Ok((journal, _)) => journal,
        Err(error) => {
            assert_matches!(error, Error::Damaged { .. }, "{error}");
            assert!(directory.files() == files);
            return counters.add("forgery refused");
        }
    };
    for position in positions {
        journal.read(position).expect("a batch that was shown");
        journal.drop_before(position).expect("a healthy disk");
    }
    journal.replace(&mut Batch::new()).expect("a healthy disk");
    assert_eq!(journal.bytes(), BLOCK_BYTES);
    counters.add("forgery taken");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_corpus_gets_past_the_checksums() {
        let counters = Counters::default();
        for input in harness::corpus::committed("journal_files").values() {
            play(input, &counters);
        }
        counters.assert_reached(&["recycled", "found torn", "full", "refused", "harmless"]);
        counters.assert_reached(&["forgery refused", "forgery taken"]);
    }
}
