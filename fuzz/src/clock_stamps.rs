//! Untrusted timestamps and versions: parsed, compared, joined, and fed to a correct clock.

use std::assert_matches;
use std::fmt::Debug;
use std::num::NonZeroU64;

use clocks::bounded::Interval;
use clocks::vector::{Bloom, Dense, Matrix, Sparse, delta};
use clocks::version::{Dot, Dotted, Knowledge, Siblings, VersionVector};
use clocks::{Canonical, Causality, Duration, WallTime, bounded, hybrid, itc, lamport};
use serde::{Serialize, de::DeserializeOwned};

use crate::Bytes;

/// Parses `data` as timestamps of one kind, and runs operations on the valid ones.
///
/// # Panics
///
/// If a value has two encodings, or a clock advances incorrectly.
pub fn clock_stamps(data: &[u8]) {
    let Some((kind, data)) = data.split_first() else {
        return;
    };
    match kind % 16 {
        0 => travels::<lamport::Stamp<u32>>(data),
        1 => travels::<hybrid::Stamp<u16>>(data),
        2 => travels::<Dot<u16>>(data),
        3 => travels::<Dotted<u8, 3>>(data),
        4 => travels::<Matrix<3>>(data),
        5 => travels::<Bloom<8, 2>>(data),
        6 => travels::<delta::Delta<9>>(data),
        7 => travels::<Interval>(data),
        8 => travels::<bounded::Stamp>(data),
        9 => dense(data),
        10 => sparse(data),
        11 => versions(data),
        12 => siblings(data),
        13 => knowledge(data),
        14 => trees(data),
        _ => clocks(&mut Bytes::new(data)),
    }
}

/// Whatever can be read, in either way, has one form in each and comes back from both.
fn travels<T>(data: &[u8])
where
    T: Canonical + Serialize + DeserializeOwned + PartialEq + Debug,
{
    if let Ok((value, rest)) = T::take(data) {
        let read = &data[..data.len() - rest.len()];
        assert_eq!(written(&value), read, "{value:?}");
        comes_back(&value);
    }
    if let Ok(value) = postcard::from_bytes::<T>(data) {
        comes_back(&value);
    }
}

fn comes_back<T>(value: &T)
where
    T: Canonical + Serialize + DeserializeOwned + PartialEq + Debug,
{
    assert_eq!(T::from_bytes(&written(value)).as_ref(), Ok(value));
    let mut scratch = [0; 512];
    let bytes = postcard::to_slice(value, &mut scratch).expect("no value is that long");
    assert_eq!(postcard::from_bytes::<T>(bytes).as_ref(), Ok(value));
}

fn written<T: Canonical>(value: &T) -> Vec<u8> {
    let mut buffer = vec![0; T::LEN_MAX];
    let bytes = value.to_bytes(&mut buffer);
    bytes.expect("LEN_MAX bytes are always enough").to_vec()
}

/// The first two values in `data`.
fn pair<T>(data: &[u8]) -> Option<(T, T)>
where
    T: Canonical + Serialize + DeserializeOwned + PartialEq + Debug,
{
    travels::<T>(data);
    let (one, rest) = T::take(data).ok()?;
    let (other, _) = T::take(rest).ok()?;
    Some((one, other))
}

/// Any two untrusted values have exactly one causal relation, and their join covers both.
fn joins<T: Clone + PartialEq + Debug, E>(
    (one, other): &(T, T),
    causality: impl Fn(&T, &T) -> Causality,
    join: impl Fn(&mut T, &T) -> Result<(), E>,
) {
    assert_eq!(causality(one, other), causality(other, one).reverse());
    assert_eq!(causality(one, other) == Causality::Equal, one == other);
    let (mut left, mut right) = (one.clone(), other.clone());
    match (join(&mut left, other), join(&mut right, one)) {
        (Ok(()), Ok(())) => {
            assert_eq!(left, right);
            for part in [one, other] {
                let relation = causality(part, &left);
                assert_matches!(relation, Causality::Equal | Causality::Before);
            }
        }
        (Err(_), Err(_)) => assert_eq!((&left, &right), (one, other), "nothing changed"),
        _ => panic!("{one:?} and {other:?} can be joined from one side only"),
    }
}

fn dense(data: &[u8]) {
    if let Some(both) = pair::<Dense<3>>(data) {
        let merge = |one: &mut Dense<3>, other: &Dense<3>| {
            one.merge(other);
            Ok::<_, ()>(())
        };
        joins(&both, Dense::causality, merge);
        let (mut clock, message) = both;
        let before = clock.clone();
        match clock.observe(1, &message) {
            Ok(()) => assert_eq!(message.causality(&clock), Causality::Before),
            Err(_) => assert_eq!(clock, before),
        }
    }
}

fn sparse(data: &[u8]) {
    if let Some(both) = pair::<Sparse<u8, 3>>(data) {
        joins(&both, Sparse::causality, Sparse::merge);
        let (mut clock, message) = both;
        let before = clock.clone();
        match clock.observe(1, &message) {
            Ok(()) => assert_eq!(message.causality(&clock), Causality::Before),
            Err(_) => assert_eq!(clock, before),
        }
    }
}

fn versions(data: &[u8]) {
    if let Some(both) = pair::<VersionVector<u8, 3>>(data) {
        joins(&both, VersionVector::causality, VersionVector::merge);
    }
}

fn siblings(data: &[u8]) {
    type Set = Siblings<u8, u8, 3, 6>;
    if let Some((mut set, other)) = pair::<Set>(data) {
        let before = set.clone();
        let mut checked = set.clone();
        let is_accepted = checked.sync_checked(7, &other).is_ok();
        // Untrusted input may have another value under the same dot, so the order can matter here.
        match set.sync(&other) {
            Ok(()) => {
                let context = set.context();
                assert_matches!(
                    other.context().causality(context),
                    Causality::Equal | Causality::Before
                );
            }
            Err(_) => assert_eq!(set, before),
        }
        assert_eq!(&checked, if is_accepted { &set } else { &before });
        comes_back(&set);
        let before = set.clone();
        match set.event(other.context(), 7, 7) {
            Ok(dot) => assert!(set.context().includes(dot)),
            Err(_) => assert_eq!(set, before),
        }
        comes_back(&set);
    }
}

fn knowledge(data: &[u8]) {
    if let Some(both) = pair::<Knowledge<u8, 3>>(data) {
        joins(&both, Knowledge::causality, Knowledge::merge);
        let (known, _) = both;
        for (id, missing) in known.gaps() {
            for counter in [*missing.start(), *missing.end()] {
                let counter = NonZeroU64::new(counter).expect("changes are counted from one");
                assert!(!known.includes(Dot { id, counter }));
            }
        }
    }
}

fn trees(data: &[u8]) {
    if let Some(both) = pair::<itc::Events<6>>(data) {
        joins(&both, itc::Events::causality, itc::Events::join);
    }
    if let Some((mut stamp, other)) = pair::<itc::Stamp<6>>(data) {
        let before = stamp.clone();
        match stamp.receive(other.peek()) {
            Ok(()) => assert_eq!(other.peek().causality(stamp.peek()), Causality::Before),
            Err(_) => assert_eq!(stamp, before),
        }
        comes_back(&stamp);
        let before = stamp.clone();
        if let Err(refused) = stamp.take_over(other.clone()) {
            assert_eq!((stamp.clone(), refused.stamp), (before, other));
        }
        let before = stamp.clone();
        match stamp.fork() {
            Ok(fork) => assert!(stamp.take_over(fork).is_ok() && stamp == before),
            Err(_) => assert_eq!(stamp, before),
        }
    }
}

/// Whatever a hybrid and a Lamport clock are told, they only go forward, and within their limits.
fn clocks(bytes: &mut Bytes<'_>) {
    let limits = hybrid::Limits {
        accept_ahead: Duration::from_micros(bytes.number(1_000)),
        mint_ahead: Duration::from_micros(bytes.number(1_000)),
    };
    let mut hybrid: hybrid::Clock = hybrid::Clock::new(limits);
    let mut lamport = lamport::Clock::new(bytes.number(1 << 32));
    let mut now = bytes.number(1 << 40);
    for _ in 0..64 {
        now = bytes.number(now);
        let (wall, before) = (WallTime::from_micros(now), hybrid.last());
        let remote = hybrid::Time::from_bits(bytes.number(before.bits()));
        let stamp = match bytes.one_in(2) {
            true => hybrid.tick(wall).ok(),
            false => hybrid.observe(wall, remote).ok().inspect(|stamp| {
                assert!(*stamp > remote);
            }),
        };
        match stamp {
            Some(stamp) => {
                assert!(stamp > before && stamp.wall() >= wall);
                assert!(stamp.wall().saturating_since(wall) <= limits.mint_ahead);
            }
            None => assert_eq!(hybrid.last(), before),
        }
        let (before, remote) = (lamport.last(), bytes.number(lamport.last()));
        match lamport.observe(remote) {
            Ok(counter) => assert!(counter > before && counter > remote),
            Err(_) => assert_eq!(lamport.last(), before),
        }
    }
}
