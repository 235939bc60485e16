use core::num::NonZeroU32;

use hashring::{
    Key, Placement,
    jump::{Jump, JumpBack},
};

/// A key, a count, and the owners by `Jump` and by `JumpBack`. In the last line floats round down across a whole number.
const OWNERS: [(u64, u32, u32, u32); 6] = [
    (42, 57, 43, 6),
    (256, 1024, 520, 29),
    (0xdead_10cc, 666, 361, 302),
    (16_045_690_984_833_335_023, 255, 237, 19),
    (
        0x0123_4567_89ab_cdef,
        u32::MAX,
        1_651_575_352,
        1_925_208_292,
    ),
    (15_903_227_620_049_146_564, 2049, 2047, 1392),
];

pub(super) fn hold() -> bool {
    OWNERS.into_iter().all(|(key, count, jump, jump_back)| {
        let key = Key::new(key);
        NonZeroU32::new(count).is_some_and(|count| {
            Jump::new(count).owner(key) == jump && JumpBack::new(count).owner(key) == jump_back
        })
    })
}
