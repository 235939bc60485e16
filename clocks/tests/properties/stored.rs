//! Fixtures from the first release must decode to the same values and encode to the same bytes.
//!
//! `tests/specimens/README.md` says how they were made. They never change.

use std::collections::BTreeMap;
use std::fmt::Debug;

use clocks::{
    Canonical, DecodeError, Duration, WallTime, bounded, hybrid, itc, lamport, sync, vector,
    version,
};

const FIXTURES: &str = include_str!("../specimens/stamps.txt");

/// The stored fixtures by name, and the current encodings of the same values.
struct Fixtures {
    stored: BTreeMap<&'static str, Vec<u8>>,
    made: Vec<String>,
}

impl Fixtures {
    fn open() -> Self {
        let line = |line: &'static str| {
            let (name, digits) = line.split_once(": ").expect("a name");
            let byte = |at: usize| u8::from_str_radix(&digits[at..at + 2], 16).expect("two digits");
            (name, (0..digits.len()).step_by(2).map(byte).collect())
        };
        Self {
            stored: FIXTURES.lines().map(line).collect(),
            made: Vec::new(),
        }
    }

    /// Checks that the named fixture decodes to `value`, and that `value` encodes to it.
    fn check<T: Canonical + PartialEq + Debug>(&mut self, name: &str, value: &T) {
        let mut buffer = [0; 512];
        let bytes = value.to_bytes(&mut buffer).expect("room");
        let digits: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
        self.made.push(format!("{name}: {digits}"));
        if let Some(stored) = self.stored.remove(name) {
            assert_eq!(T::from_bytes(&stored).as_ref(), Ok(value), "{name}");
            assert_eq!(bytes, stored, "{name}: equal values have equal bytes");
        }
    }

    fn close(self) {
        if let Some(path) = std::env::var_os("SPECIMENS") {
            std::fs::write(path, self.made.join("\n") + "\n").expect("a file to write");
            return;
        }
        assert!(
            self.stored.is_empty(),
            "unchecked fixtures: {:?}",
            self.stored
        );
        assert_eq!(self.made.len(), FIXTURES.lines().count());
    }
}

fn hybrid_times() -> [hybrid::Time; 2] {
    let limits = hybrid::Limits {
        accept_ahead: Duration::from_secs(1),
        mint_ahead: Duration::from_secs(1),
    };
    let mut clock: hybrid::Clock = hybrid::Clock::new(limits);
    let now = WallTime::from_micros(1_790_000_000_000_000);
    [(); 2].map(|()| clock.tick(now).expect("the first times"))
}

#[test]
fn what_the_first_release_stored_means_the_same() {
    let mut fixtures = Fixtures::open();
    let wall = WallTime::from_micros(1_790_000_000_000_000);
    fixtures.check("wall time", &wall);
    fixtures.check("last wall time", &WallTime::from_micros(u64::MAX));
    fixtures.check(
        "lamport stamp",
        &lamport::Stamp {
            counter: 0x0102_0304_0506,
            id: 7_u64,
        },
    );
    let [first, second] = hybrid_times();
    fixtures.check("hybrid time", &second);
    fixtures.check(
        "hybrid stamp",
        &hybrid::Stamp {
            time: second,
            id: 9_u16,
        },
    );
    let around = bounded::Interval::around(wall, Duration::from_millis(3));
    fixtures.check("interval", &around);
    let stamp = bounded::Stamp::new(first, around).expect("not in the future");
    fixtures.check("bounded stamp", &stamp);
    vectors(&mut fixtures);
    versions(&mut fixtures);
    trees(&mut fixtures);
    fixtures.check("ntp timestamp", &sync::ntp::Timestamp::at(wall));
    fixtures.close();
}

fn vectors(fixtures: &mut Fixtures) {
    let counters = [1, 0x0203, 0, u64::MAX - 1];
    fixtures.check("dense vector", &vector::Dense::from_counters(counters));
    let mut sparse = vector::Sparse::<u64, 8>::new();
    for process in [9, 4, 9, 70_000, 4, 9] {
        sparse.tick(process).expect("room");
    }
    fixtures.check("sparse vector", &sparse);
    let mut matrix = vector::Matrix::<3>::new(1).expect("a member");
    matrix.tick().expect("room");
    fixtures.check("matrix", &matrix);
    let mut bloom = vector::Bloom::<16, 3>::new();
    for event in 0..10 {
        bloom.tick(event).expect("room");
    }
    fixtures.check("bloom clock", &bloom);
    let known = vector::Dense::from_counters([7, 0x0102, 0]);
    let sender = vector::delta::Clock::<3>::new(1, known);
    let delta = sender.expect("a member").send(2);
    fixtures.check("delta", &delta.expect("another member"));
}

fn versions(fixtures: &mut Fixtures) {
    let mut past = version::VersionVector::<u16, 4>::new();
    for replica in [3, 1, 3, 0x0102] {
        past.increment(replica).expect("room");
    }
    fixtures.check("version vector", &past);
    let dot = past.clone().increment(3).expect("room");
    fixtures.check("dot", &dot);
    let dotted = version::Dotted::new(dot, past.clone());
    fixtures.check("dotted version", &dotted.expect("the next dot"));
    let mut siblings = version::Siblings::<u16, u32, 1, 3>::new();
    let nothing = version::VersionVector::new();
    for value in [70_000, 5, 6] {
        siblings.event(&nothing, 3, value).expect("room");
    }
    fixtures.check("siblings", &siblings);
    let mut source = version::VersionVector::<u16, 1>::new();
    let dots = [(); 5].map(|()| source.increment(5).expect("room"));
    let mut knowledge = version::Knowledge::<u16, 2>::new();
    for known in [0, 1, 3, 4] {
        knowledge.insert(dots[known]).expect("room");
    }
    fixtures.check("knowledge with a gap", &knowledge);
}

fn trees(fixtures: &mut Fixtures) {
    let mut left = itc::Stamp::<16>::seed();
    fixtures.check("seed of interval trees", &left);
    let mut right = left.fork().expect("room");
    let mut third = right.fork().expect("room");
    for _ in 0..2 {
        left.event().expect("room");
        third.event().expect("room");
    }
    right.event().expect("room");
    right.receive(left.peek()).expect("room");
    fixtures.check("interval tree stamp", &right);
    fixtures.check("interval tree events", third.peek());
}

/// Without these cases, a decoder that skips part of its input would pass the test above.
#[test]
fn damaged_fixture_is_rejected_with_the_right_error() {
    let fixtures = Fixtures::open();
    let stored = |name: &str| fixtures.stored[name].clone();
    let [dense, sparse] = ["dense vector", "sparse vector"].map(stored);
    let cut = vector::Dense::<4>::from_bytes(&dense[1..]);
    assert_eq!(cut, Err(DecodeError::TooShort));
    let longer = [&dense[..], &[0]].concat();
    let longer = vector::Dense::<4>::from_bytes(&longer);
    assert_eq!(longer, Err(DecodeError::TooLong));
    let mut swapped = sparse.clone();
    // Raise the lowest byte of the first process id, so that the ids are out of order.
    swapped[9] = 0xff;
    let swapped = vector::Sparse::<u64, 8>::from_bytes(&swapped);
    assert_eq!(swapped, Err(DecodeError::NotCanonical));
    let small = vector::Sparse::<u64, 2>::from_bytes(&sparse);
    assert_eq!(small, Err(DecodeError::Capacity));
}

#[test]
fn maximum_lengths_are_those_of_the_documented_layouts() {
    assert_eq!(lamport::Stamp::<u32>::LEN_MAX, 12);
    assert_eq!(hybrid::Stamp::<u32>::LEN_MAX, 12);
    assert_eq!(bounded::Interval::LEN_MAX, 16);
    assert_eq!(bounded::Stamp::<12>::LEN_MAX, 16);
    assert_eq!(vector::Sparse::<u32, 3>::LEN_MAX, 2 + 3 * 12);
    assert_eq!(vector::Bloom::<16, 3>::LEN_MAX, 64);
    assert_eq!(version::Dot::<u32>::LEN_MAX, 12);
    assert_eq!(version::Incarnation::<u32>::LEN_MAX, 8);
    assert_eq!(version::Dotted::<u32, 3>::LEN_MAX, 12 + 38);
    assert_eq!(version::Knowledge::<u32, 3>::LEN_MAX, 2 + 3 * 20);
    assert_eq!(version::Siblings::<u32, u16, 3, 6>::LEN_MAX, 40 + 6 * 14);
    // An id of three leaves takes exactly 8 bits, and its events up to 245.
    assert_eq!(itc::Stamp::<3>::LEN_MAX, 1 + 31);
}
