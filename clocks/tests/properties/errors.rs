//! The messages of the errors.

use std::error::Error;
use std::num::NonZeroU64;

use clocks::hybrid::text::ParseError;
use clocks::sync::ntp::{Kiss, Refusal};
use clocks::sync::{berkeley, select, synchroniser};
use clocks::vector::delta;
use clocks::*;

fn assert_phrases(cases: &[(&dyn Error, &str)]) {
    for (error, phrase) in cases {
        assert!(error.to_string().contains(phrase), "{error:?}: {error}");
    }
}

#[test]
fn errors_of_encodings_name_their_cause() {
    assert_phrases(&[
        (&BufferTooSmall, "LEN_MAX bytes"),
        (&DecodeError::TooShort, "truncated"),
        (&DecodeError::TooLong, "trailing bytes"),
        (&DecodeError::NotCanonical, "not canonical"),
        (&DecodeError::Capacity, "more capacity"),
        (&ParseError::Malformed, "MICROSECONDS-COUNTER"),
        (&ParseError::OutOfRange, "logical bits"),
        (&ParseError::Id, "a valid id"),
    ]);
}

#[test]
fn errors_of_scalar_clocks_name_their_cause() {
    let ahead = Duration::from_micros(7);
    let retry_at = WallTime::from_micros(9);
    let horizon = hybrid::TickError::Horizon;
    assert_phrases(&[
        (&lamport::Exhausted, "Lamport counter is exhausted"),
        (&lamport::ObserveError::Exhausted, "is exhausted"),
        (&lamport::ObserveError::TooFarAhead { ahead: 7 }, "7 ahead"),
        (&hybrid::TickError::Exhausted { retry_at }, "reads 9 us"),
        (&hybrid::ObserveError::TooFarAhead { ahead }, "7 us ahead"),
        (&hybrid::ObserveError::from(horizon), "exceeds the range"),
        (&hybrid::RunError::from(horizon), "exceeds the range"),
        (&hybrid::RunError::TooLong, "a shorter one"),
        (&hybrid::Refused::Clock(horizon), "exceeds the range"),
        (&hybrid::Refused::<hybrid::TickError>::NotDurable, "durable"),
        (&hybrid::ForeignTicket, "another clock"),
        (&hybrid::Jump::Ahead(ahead), "ahead by 7 us"),
        (&hybrid::Jump::Back(ahead), "back by 7 us"),
        (&atomic::Refused::Clock(horizon), "exceeds the range"),
        (&atomic::Refused::<hybrid::TickError>::Crowded, "concurrent"),
    ]);
}

#[test]
fn errors_of_causal_clocks_name_their_cause() {
    let mut seed = itc::Stamp::<8>::seed();
    let not_taken = seed.take_over(seed.clone()).unwrap_err();
    let no_place = delta::ReceiveError::from(vector::ObserveError::NoPlace);
    assert_phrases(&[
        (&vector::Full, "no free slot"),
        (&vector::Exhausted, "Bloom clock"),
        (&vector::TickError::NoPlace, "no slot for this process"),
        (&vector::TickError::Exhausted, "exhausted"),
        (&no_place, "no slot for a process"),
        (&delta::ReceiveError::Exhausted, "exhausted"),
        (&delta::ReceiveError::Forgotten, "restore the clock"),
        (&delta::ReceiveError::Missing, "resynchronise"),
        (&delta::ReceiveError::Repeated, "drop it"),
        (&itc::Full, "`LEAVES`"),
        (&itc::EventError::from(itc::Full), "`LEAVES`"),
        (&itc::JoinError::from(itc::Full), "`LEAVES`"),
        (&itc::ReceiveError::from(itc::EventError::Full), "`LEAVES`"),
        (&itc::EventError::Exhausted, "exhausted"),
        (&itc::ReceiveError::Exhausted, "exhausted"),
        (&itc::ReceiveError::Overlap, "ids overlap"),
        (&not_taken, "ids overlap"),
    ]);
}

#[test]
fn errors_of_versions_name_their_cause() {
    let dot = version::Dot {
        id: 1_u8,
        counter: NonZeroU64::MIN,
    };
    assert_phrases(&[
        (&version::RetireError::Missing, "synchronise first"),
        (&version::RetireError::NotLast, "later updates"),
        (&version::RetireError::Current, "still live"),
        (&version::SyncError::<u8>::Full, "no free slot"),
        (&version::SyncError::DotReused(dot), "the same dot"),
        (&version::SyncError::<u8>::RolledBack, "lost changes"),
        (&version::InsertError::TooFarAhead, "close the gaps"),
        (&version::InsertError::NoPlace, "is full"),
        (&version::EventError::TooManySiblings(()), "siblings"),
        (&version::EventError::NoPlace(()), "is full"),
        (&version::EventError::Exhausted(()), "new incarnation"),
        (&version::IncrementError::NoPlace, "is full"),
        (&version::IncrementError::Exhausted, "new incarnation"),
    ]);
}

#[test]
fn errors_of_synchronisation_name_their_cause() {
    assert_phrases(&[
        (&bounded::Unknown::NeverSynchronised, "never synchronised"),
        (&bounded::Unknown::Expired, "expired"),
        (&bounded::Unknown::Disrupted, "disturbed"),
        (&bounded::Unknown::Contradicted, "do not overlap"),
        (&berkeley::Full, "the size of the group"),
        (&berkeley::Disagreement::NobodyAnswered, "no member"),
        (&berkeley::Disagreement::NoMajority, "no majority"),
        (&sync::TooFast, "`delay_min`"),
        (&select::NoAgreement, "too few sources"),
        (&synchroniser::NoSuchServer, "out of range"),
        (&Refusal::TooShort, "too short"),
        (&Refusal::Bogus, "not the reply"),
        (&Refusal::Version(2), "version 2"),
        (&Refusal::Kiss(Kiss::Deny), "denies access"),
        (&Refusal::Kiss(Kiss::Restrict), "denies access"),
        (&Refusal::Kiss(Kiss::Rate), "poll less often"),
        (&Refusal::Unsynchronised, "unsynchronised"),
        (&Refusal::Impossible, "contradict"),
        (&Refusal::TooInexact, "a closer server"),
    ]);
}

#[cfg(feature = "serde")]
#[test]
fn value_of_another_type_is_told_what_was_expected() {
    use ::serde::de::{Deserialize, value};

    let number = value::U64Deserializer::<value::Error>::new(1);
    let dense = vector::Dense::<2>::deserialize(number).unwrap_err();
    let events = itc::Events::<3>::deserialize(number).unwrap_err();
    let time = hybrid::text::deserialize::<hybrid::Time, _>(number).unwrap_err();
    assert_phrases(&[
        (&dense, "2 elements"),
        (&events, "at most 3 leaves"),
        (&time, "timestamp as a string"),
    ]);
}
