//! Golden encodings of every kind of clock value.

use clocks::{Canonical, WallTime, bounded, hybrid, itc, lamport, sync, vector, version};

/// Checks the encodings, and fails with the number of the first wrong one, from 1. `spoiled`
/// corrupts the last one.
pub fn check(spoiled: bool) -> Result<(), i32> {
    let vectors: [fn() -> bool; 16] = [
        wall_time,
        lamport_stamp,
        hybrid_stamp,
        dense_vector,
        sparse_vector,
        matrix,
        bloom,
        delta,
        dot,
        dotted,
        siblings,
        knowledge,
        interval_tree,
        numbers,
        interval,
        ntp_timestamp,
    ];
    for (number, holds) in (1..).zip(vectors) {
        if !holds() {
            return Err(number);
        }
    }
    match !spoiled || written(&1_u8, &[2]) {
        true => Ok(()),
        false => Err(0),
    }
}

/// Whether the value has these bytes and the bytes stand for the value.
fn written<T: Canonical + PartialEq>(value: &T, bytes: &[u8]) -> bool {
    let mut buffer = [0; 256];
    value.to_bytes(&mut buffer) == Ok(bytes) && T::from_bytes(bytes).as_ref() == Ok(value)
}

fn numbers() -> bool {
    written(&0x0102_u16, &[1, 2])
        && written(&0x0102_0304_u32, &[1, 2, 3, 4])
        && written(
            &(1_u128 << 64),
            &[0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 0],
        )
}

fn wall_time() -> bool {
    let time = WallTime::from_micros(1_790_000_000_000_000);
    written(&time, &[0x00, 0x06, 0x5b, 0xfe, 0xda, 0x25, 0xe0, 0x00])
}

fn lamport_stamp() -> bool {
    let mut clock = lamport::Clock::new(1 << 32);
    let counter = clock.observe(258);
    let stamp = counter.map(|counter| lamport::Stamp { counter, id: 7_u16 });
    stamp.is_ok_and(|stamp| written(&stamp, &[0, 0, 0, 0, 0, 0, 1, 3, 0, 7]))
}

fn hybrid_stamp() -> bool {
    let limits = hybrid::Limits {
        accept_ahead: clocks::Duration::from_secs(1),
        mint_ahead: clocks::Duration::from_secs(1),
    };
    let mut clock: hybrid::Clock = hybrid::Clock::new(limits);
    let now = WallTime::from_micros(0x0001_0203);
    let time = clock.tick(now).and_then(|_| clock.tick(now));
    let stamp = time.map(|time| hybrid::Stamp {
        time,
        id: [0xaa_u8, 0xbb],
    });
    stamp.is_ok_and(|stamp| written(&stamp, &[0, 0, 0, 0, 0x10, 0x20, 0x30, 1, 0xaa, 0xbb]))
}

fn dense_vector() -> bool {
    let clock = vector::Dense::from_counters([1, 0x0203]);
    written(&clock, &[0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 2, 3])
}

fn sparse_vector() -> bool {
    let mut clock = vector::Sparse::<u8, 3>::new();
    let counted = [9, 4, 9].map(|process| clock.tick(process));
    let bytes = [0, 2, 4, 0, 0, 0, 0, 0, 0, 0, 1, 9, 0, 0, 0, 0, 0, 0, 0, 2];
    counted.iter().all(Result::is_ok) && written(&clock, &bytes)
}

fn matrix() -> bool {
    let Some(mut matrix) = vector::Matrix::<2>::new(1) else {
        return false;
    };
    let mut bytes = [0; 34];
    (bytes[1], bytes[33]) = (1, 1);
    matrix.tick().is_ok() && written(&matrix, &bytes)
}

fn bloom() -> bool {
    let mut clock = vector::Bloom::<4, 2>::new();
    let counted = [0, 1, 2].map(|event| clock.tick(event));
    let bytes = [0, 0, 0, 1, 0, 0, 0, 1, 0, 0, 0, 2, 0, 0, 0, 2];
    counted.iter().all(Result::is_ok) && written(&clock, &bytes)
}

fn delta() -> bool {
    let known = vector::Dense::from_counters([7, 0x0102, 0]);
    let clock = vector::delta::Clock::<3>::new(1, known);
    // After nothing; the first two are news.
    let bytes = [
        0, 0, 0, 0, 0, 0, 0, 0, 3, 0, 0, 0, 0, 0, 0, 0, 7, 0, 0, 0, 0, 0, 0, 1, 3,
    ];
    let sent = clock.and_then(|mut clock| clock.send(0).ok());
    sent.is_some_and(|delta| written(&delta, &bytes))
}

fn dot() -> bool {
    let mut vector = version::VersionVector::<u16, 2>::new();
    let dot = vector.increment(0x0102);
    dot.is_ok_and(|dot| written(&dot, &[1, 2, 0, 0, 0, 0, 0, 0, 0, 1]))
}

fn dotted() -> bool {
    let mut vector = version::VersionVector::<u8, 1>::new();
    let past = vector.increment(5).map(|_| vector.clone());
    let dot = vector.increment(5);
    let (Ok(past), Ok(dot)) = (past, dot) else {
        return false;
    };
    let bytes = [5, 0, 0, 0, 0, 0, 0, 0, 2, 0, 1, 5, 0, 0, 0, 0, 0, 0, 0, 1];
    version::Dotted::new(dot, past).is_some_and(|version| written(&version, &bytes))
}

fn siblings() -> bool {
    let mut set = version::Siblings::<u8, u16, 1, 2>::new();
    let nothing = version::VersionVector::new();
    let made = set.event(&nothing, 3, 0x0405).is_ok() && set.event(&nothing, 3, 0x0607).is_ok();
    let seen = [0, 1, 3, 0, 0, 0, 0, 0, 0, 0, 2];
    let values = [
        0, 2, 3, 0, 0, 0, 0, 0, 0, 0, 1, 4, 5, 3, 0, 0, 0, 0, 0, 0, 0, 2, 6, 7,
    ];
    let mut bytes = [0; 35];
    bytes[..11].copy_from_slice(&seen);
    bytes[11..].copy_from_slice(&values);
    made && written(&set, &bytes)
}

fn knowledge() -> bool {
    let mut source = version::VersionVector::<u8, 1>::new();
    let mut knowledge = version::Knowledge::<u8, 1>::new();
    let first = source.increment(5);
    let third = source.increment(5).and_then(|_| source.increment(5));
    let (Ok(first), Ok(third)) = (first, third) else {
        return false;
    };
    let known = knowledge.insert(third).is_ok() && knowledge.insert(first).is_ok();
    // The first change, and in the window behind it not the next one but the one after.
    let bytes = [0, 1, 5, 0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 2];
    known && written(&knowledge, &bytes)
}

fn interval_tree() -> bool {
    let mut left = itc::Stamp::<4>::seed();
    let right = left.fork();
    let counted = left.event().is_ok() && left.event().is_ok();
    // An id that owns the left half, and two events there: `10 1 0 0`, `10 00100 0 00011`.
    right.is_ok() && counted && written(&left, &[0xa0, 0x88, 0x18])
}

fn interval() -> bool {
    let [earliest, latest] = [0x0102, 0x0304].map(WallTime::from_micros);
    let interval = bounded::Interval::new(earliest, latest);
    let bytes = [0, 0, 0, 0, 0, 0, 1, 2, 0, 0, 0, 0, 0, 0, 3, 4];
    interval.is_some_and(|interval| written(&interval, &bytes))
}

/// Half a second after 1970, in seconds since 1900 and a fraction of 32 bits.
fn ntp_timestamp() -> bool {
    let time = sync::ntp::Timestamp::at(WallTime::from_micros(500_000));
    written(&time, &[0x83, 0xaa, 0x7e, 0x80, 0x80, 0, 0, 0])
}
