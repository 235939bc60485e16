//! Version types against causal histories, which are uncompressed sets of operations.

/// The reference model of current values and known updates.
mod history;

mod dotted;
mod knowledge;
mod pitfalls;
#[cfg(feature = "serde")]
mod serde;
mod siblings;
mod vector;

use std::num::NonZeroU64;

use clocks::version::{Dot, Incarnation};
use clocks::{Canonical, DecodeError};
use proptest::prelude::*;

use crate::canonical::{check_decoding, round_trip};

/// The dot of update `counter` of replica `id`.
fn dot<I>(id: I, counter: u64) -> Dot<I> {
    let counter = NonZeroU64::new(counter).expect("changes are numbered from 1");
    Dot { id, counter }
}

proptest! {
    #[test]
    fn dots_sort_as_their_bytes(a: (u16, u32, u64), b: (u16, u32, u64)) {
        let [a, b] = [a, b].map(|(id, epoch, counter)| dot(Incarnation { id, epoch }, counter.max(1)));
        prop_assert_eq!(round_trip(&a).cmp(&round_trip(&b)), a.cmp(&b));
    }

    #[test]
    fn any_bytes_are_a_dot_or_refused(bytes in prop::collection::vec(any::<u8>(), 0..20)) {
        check_decoding::<Dot<u8>>(&bytes);
        check_decoding::<Dot<Incarnation<u16>>>(&bytes);
    }
}

#[test]
fn dot_has_golden_bytes() {
    let change = dot(
        Incarnation {
            id: 0x0102_u16,
            epoch: 3,
        },
        4,
    );
    assert_eq!(
        round_trip(&change),
        [1, 2, 0, 0, 0, 3, 0, 0, 0, 0, 0, 0, 0, 4]
    );
    let zeroth = Dot::<u8>::from_bytes(&[7, 0, 0, 0, 0, 0, 0, 0, 0]);
    assert_eq!(zeroth, Err(DecodeError::NotCanonical));
    assert_eq!(size_of::<Dot<u64>>(), 16);
    assert_eq!(size_of::<Option<Dot<u64>>>(), 16);
}
