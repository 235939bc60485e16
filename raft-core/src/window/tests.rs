//! Property tests that compare the ring buffer with a `Vec` model.

extern crate std;

mod limits;

use core::cell::Cell;
use std::vec;
use std::vec::Vec;

use proptest::collection;
use proptest::prelude::*;
use proptest::test_runner::{Config, RngAlgorithm, TestRng, TestRunner};

use super::*;

const MEMBERS: usize = 1;

/// The reference model: a log in a `Vec`.
#[derive(Clone, Debug)]
struct Model {
    base: EntryId,
    entries: Vec<(Term, EntryKind, Vec<u8>)>,
}

impl Model {
    fn id(&self, index: u64) -> Option<EntryId> {
        if index == self.base.index.value() {
            return Some(self.base);
        }
        let (term, _, _) = self.entry(index)?;
        Some(EntryId::new(LogIndex::new(index), *term))
    }

    fn entry(&self, index: u64) -> Option<&(Term, EntryKind, Vec<u8>)> {
        let position = index.checked_sub(self.first())?;
        self.entries.get(usize::try_from(position).ok()?)
    }

    fn first(&self) -> u64 {
        self.base.index.value() + 1
    }

    fn last(&self) -> u64 {
        self.base.index.value() + self.entries.len() as u64
    }

    fn encoded(&self, after: u64, last: u64) -> Vec<u8> {
        let entries = (after + 1..=last).map(|index| self.entry(index).expect("in the log"));
        entries.flat_map(encode).collect()
    }
}

fn encode((term, kind, payload): &(Term, EntryKind, Vec<u8>)) -> Vec<u8> {
    let kind: u32 = match kind {
        EntryKind::Command => 0,
        EntryKind::NoOp => 1,
        EntryKind::Configuration => 2,
        EntryKind::Hollow => 3,
    };
    let word = u32::try_from(payload.len()).expect("short") | (kind << 28);
    let mut bytes = term.value().to_le_bytes().to_vec();
    bytes.extend_from_slice(&word.to_le_bytes());
    bytes.extend_from_slice(payload);
    bytes
}

#[derive(Clone, Debug)]
enum Operation {
    /// Appends an entry, from its fields as a leader does, or encoded as a follower does.
    Append {
        entry: (u32, EntryKind, Vec<u8>),
        is_encoded: bool,
    },
    /// Appends this many empty entries, or as many as fit.
    Burst(u8),
    /// Appends an entry that is this many bytes shorter than the largest that fits.
    Fill(u32),
    /// Adds a command, if that leaves the space reserved for no-ops and configurations.
    Propose(usize),
    /// Truncates this fraction of the log, in 256ths.
    Truncate(u8),
    /// Compacts this fraction of the log, in 256ths.
    Compact(u8),
    /// Restarts the log at a later index.
    Reset { skip: u64, term: u32 },
}

fn operation() -> impl Strategy<Value = Operation> {
    let kind = prop_oneof![
        6 => Just(EntryKind::Command),
        1 => Just(EntryKind::NoOp),
        1 => Just(EntryKind::Configuration),
    ];
    let payload = prop_oneof![
        8 => collection::vec(any::<u8>(), 0..50),
        1 => collection::vec(any::<u8>(), 0..400),
    ];
    let term_step = prop_oneof![4 => Just(0_u32), 1 => 1..4_u32];
    prop_oneof![
        12 => (term_step, kind, payload, any::<bool>()).prop_map(|(term, kind, payload, is_encoded)| {
            Operation::Append { entry: (term, kind, payload), is_encoded }
        }),
        1 => (0..40_u8).prop_map(Operation::Burst),
        1 => (0..40_u32).prop_map(Operation::Fill),
        4 => (0..300_usize).prop_map(Operation::Propose),
        2 => any::<u8>().prop_map(Operation::Truncate),
        4 => any::<u8>().prop_map(Operation::Compact),
        1 => (0..100_u64, 0..3_u32).prop_map(|(skip, term)| Operation::Reset { skip, term }),
    ]
}

/// Counts how often each edge case was reached.
#[derive(Default)]
struct Coverage {
    wrapped: Cell<u32>,
    two_slices: Cell<u32>,
    full: Cell<u32>,
    out_of_offsets: Cell<u32>,
    truncated_across_wrap: Cell<u32>,
    reserve_at_the_limit: Cell<u32>,
}

fn count(cell: &Cell<u32>, is_reached: bool) {
    cell.set(cell.get() + u32::from(is_reached));
}

/// A window with its buffer, and the model that it must match.
struct WindowAndModel {
    window: Window,
    memory: Vec<u8>,
    model: Model,
}

impl WindowAndModel {
    fn new(memory_len: usize) -> Self {
        WindowAndModel {
            window: Window::new(memory_len, MEMBERS).expect("large enough"),
            memory: vec![0xee; memory_len],
            model: Model {
                base: EntryId::ZERO,
                entries: Vec::new(),
            },
        }
    }

    fn append(
        &mut self,
        entry: (Term, EntryKind, Vec<u8>),
        is_encoded: bool,
    ) -> Result<(), NoRoom> {
        let (term, kind, payload) = &entry;
        let (window, memory) = (&mut self.window, &mut self.memory);
        match is_encoded {
            true => window.append_encoded(memory, *term, &encode(&entry))?,
            false => window.append(memory, *term, *kind, payload)?,
        }
        self.model.entries.push(entry);
        Ok(())
    }

    fn operate(&mut self, operation: &Operation, coverage: &Coverage) {
        let (window, model) = (&mut self.window, &mut self.model);
        let was_wrapped = window.wrap_end != 0;
        let room = window.room();
        let len = model.entries.len() as u64;
        let last_term = model.id(model.last()).expect("the last").term;
        match operation {
            Operation::Append {
                entry: (term, kind, payload),
                is_encoded,
            } => {
                let term = Term::new(last_term.value() + term);
                let fits = room as usize >= ENTRY_HEADER_BYTES + payload.len();
                let result = self.append((term, *kind, payload.clone()), *is_encoded);
                assert_eq!(result.is_ok(), fits, "room is {room}");
            }
            Operation::Burst(count) => {
                for _ in 0..*count {
                    let fits = self.window.room() as usize >= ENTRY_HEADER_BYTES;
                    let entry = (last_term, EntryKind::NoOp, Vec::new());
                    assert_eq!(self.append(entry, true).is_ok(), fits);
                }
            }
            Operation::Fill(spare) => {
                let size = room.saturating_sub(*spare) as usize;
                if let Some(payload_len) = size.checked_sub(ENTRY_HEADER_BYTES) {
                    let entry = (last_term, EntryKind::Command, vec![7; payload_len]);
                    self.append(entry, true).expect("`room` reported this much");
                }
            }
            Operation::Propose(payload_len) => {
                if window.has_room_for_proposal(ENTRY_HEADER_BYTES + payload_len) {
                    let entry = (last_term, EntryKind::Command, vec![9; *payload_len]);
                    self.append(entry, false)
                        .expect("a proposal leaves the reserve");
                    self.check_reserve(coverage);
                }
            }
            Operation::Truncate(fraction) => {
                let last = model.last() - len * u64::from(*fraction) / 256;
                model
                    .entries
                    .truncate((last - model.base.index.value()) as usize);
                window
                    .truncate(&self.memory, LogIndex::new(last))
                    .expect("in the log");
                assert!(window.room() >= room, "less room after cutting at the back");
                count(
                    &coverage.truncated_across_wrap,
                    was_wrapped && window.wrap_end == 0 && window.len() > 0,
                );
            }
            Operation::Compact(fraction) => {
                let index = model.base.index.value() + len * u64::from(*fraction) / 256;
                let base = model.id(index).expect("in the log");
                model
                    .entries
                    .drain(..(index - model.base.index.value()) as usize);
                model.base = base;
                window
                    .compact(&self.memory, LogIndex::new(index))
                    .expect("in the log");
                assert!(
                    window.room() >= room,
                    "less room after cutting at the front"
                );
            }
            Operation::Reset { skip, term } => {
                let index = LogIndex::new(model.last() + skip);
                model.base = EntryId::new(index, Term::new(last_term.value() + term));
                model.entries.clear();
                window.reset(model.base);
            }
        }
        count(&coverage.wrapped, !was_wrapped && self.window.wrap_end != 0);
    }

    /// The reserve holds 16 no-op entries and two configurations, in any order.
    fn check_reserve(&self, coverage: &Coverage) {
        let configuration = vec![3; configuration_bytes_max(MEMBERS)];
        for position in 0..=RESERVED_ENTRIES {
            let (mut window, mut memory) = (self.window.clone(), self.memory.clone());
            let term = window.last().term;
            for number in 0..=RESERVED_ENTRIES {
                if number == position {
                    for _ in 0..RESERVED_CONFIGURATIONS {
                        let kind = EntryKind::Configuration;
                        let result = window.append(&mut memory, term, kind, &configuration);
                        assert_eq!(result, Ok(()), "configurations after {number} entries");
                    }
                }
                if number < RESERVED_ENTRIES {
                    let result = window.append(&mut memory, term, EntryKind::NoOp, &[]);
                    assert_eq!(
                        result,
                        Ok(()),
                        "entry {number}, configurations at {position}"
                    );
                }
            }
            count(&coverage.reserve_at_the_limit, window.room() < 16);
        }
    }

    /// `room` is exact: that many bytes fit, and one more does not.
    fn check_room(&self, coverage: &Coverage) {
        let room = self.window.room() as usize;
        let fits = |size: usize| {
            let (mut window, mut memory) = (self.window.clone(), self.memory.clone());
            let bytes = vec![0; size];
            window
                .append_encoded(&mut memory, Term::ZERO, &bytes)
                .is_ok()
        };
        if room >= ENTRY_HEADER_BYTES {
            assert!(fits(room), "{room} bytes do not fit");
        }
        assert!(
            !fits((room + 1).max(ENTRY_HEADER_BYTES)),
            "more than {room} bytes fit"
        );
        count(&coverage.full, room < ENTRY_HEADER_BYTES);
        count(
            &coverage.out_of_offsets,
            self.window.len() == self.window.offset_count,
        );
    }

    /// Compares all queries with the model. `seed` picks their arguments.
    fn check(&self, seed: u64, coverage: &Coverage) {
        let (window, memory, model) = (&self.window, &self.memory[..], &self.model);
        let at = LogIndex::new;
        let (base, last) = (model.base.index.value(), model.last());
        assert_eq!(window.base(), model.base);
        assert_eq!(Some(window.last()), model.id(last));
        assert_eq!(window.len() as usize, model.entries.len());
        for index in base.saturating_sub(1)..=last + 1 {
            let expected = model.entry(index).map(|(term, kind, payload)| Entry {
                id: EntryId::new(at(index), *term),
                kind: *kind,
                payload,
            });
            assert_eq!(window.entry(memory, at(index)), expected);
            assert_eq!(
                window.term(memory, at(index)),
                model.id(index).map(|id| id.term)
            );
        }
        let logical = window.contents(memory).3;
        assert!(
            logical
                .map(|entry| entry.id)
                .eq((base + 1..=last).filter_map(|index| model.id(index)))
        );

        let after = base + seed % (last - base + 1);
        for end in after..=last {
            let entries = window
                .entries(memory, at(after), at(end))
                .expect("in the log");
            assert_eq!(
                entries.slices().concat(),
                model.encoded(after, end),
                "({after}, {end}]"
            );
            count(&coverage.two_slices, !entries.slices()[1].is_empty());
        }
        assert_eq!(window.entries(memory, at(after), at(last + 1)), None);
        if base > 0 && last > base {
            assert_eq!(window.entries(memory, at(base - 1), at(last)), None);
        }
        self.check_fit(after, (seed >> 16) as usize % 700);
        self.check_searches(after);
    }

    fn check_fit(&self, after: u64, bytes_max: usize) {
        let (window, model) = (&self.window, &self.model);
        let fits = |end: &u64| model.encoded(after, *end).len() <= bytes_max;
        let expected = (after..=model.last())
            .take_while(fits)
            .last()
            .expect("the empty run always fits");
        let (end, entries) = window
            .longest_run(&self.memory, LogIndex::new(after), bytes_max)
            .expect("in the log");
        assert_eq!(end.value(), expected, "{bytes_max} bytes after {after}");
        assert_eq!(entries.slices().concat(), model.encoded(after, expected));
    }

    fn check_searches(&self, index: u64) {
        let (window, memory, model) = (&self.window, &self.memory[..], &self.model);
        let indexes = || (model.base.index.value()..=index).rev();
        let last_term = window.last().term.value();
        for term in model.base.term.value().saturating_sub(1)..=last_term + 1 {
            let ids = indexes().filter_map(|index| model.id(index));
            let expected = ids
                .into_iter()
                .find(|id| id.term.value() <= term)
                .unwrap_or(model.base);
            let found =
                window.last_with_term_at_most(memory, LogIndex::new(index), Term::new(term));
            assert_eq!(found, Some(expected), "term {term} up to {index}");
        }
        let is_configuration = |index: &u64| {
            let entry = model.entry(*index);
            entry.is_some_and(|(_, kind, _)| *kind == EntryKind::Configuration)
        };
        let found = window.last_configuration(memory, LogIndex::new(index));
        assert_eq!(found.map(LogIndex::value), indexes().find(is_configuration));
    }
}

#[test]
fn ring_buffer_matches_the_model() {
    let coverage = Coverage::default();
    let smallest = Window::bytes_min(MEMBERS);
    let history = (
        smallest..smallest + 700,
        collection::vec((operation(), any::<u64>()), 1..120),
    );
    let config = Config {
        cases: 400,
        failure_persistence: None,
        ..Config::default()
    };
    // A fixed seed, because the coverage counters are asserted below.
    let rng = TestRng::deterministic_rng(RngAlgorithm::ChaCha);
    let mut runner = TestRunner::new_with_rng(config, rng);
    let result = runner.run(&history, |(memory_len, operations)| {
        let mut pair = WindowAndModel::new(memory_len);
        for (operation, seed) in &operations {
            pair.operate(operation, &coverage);
            pair.check(*seed, &coverage);
            pair.check_room(&coverage);
        }
        Ok(())
    });
    if let Err(error) = result {
        panic!("{error}");
    }
    let Coverage {
        wrapped,
        two_slices,
        full,
        out_of_offsets,
        truncated_across_wrap,
        reserve_at_the_limit,
    } = coverage;
    assert!(
        wrapped.get() > 100,
        "the ring wrapped {} times",
        wrapped.get()
    );
    assert!(
        two_slices.get() > 100,
        "{} runs in two slices",
        two_slices.get()
    );
    assert!(full.get() > 10, "{} full windows", full.get());
    assert!(
        out_of_offsets.get() > 10,
        "{} windows out of offsets",
        out_of_offsets.get()
    );
    assert!(
        truncated_across_wrap.get() > 10,
        "{} truncations across the wrap",
        truncated_across_wrap.get()
    );
    assert!(
        reserve_at_the_limit.get() > 0,
        "the reserve was never used up"
    );
}
