//! The sizes of this build, which `quorate.h` describes.
//!
//! Each is read at compile time from the environment variable of its name with `QUORATE_` in front.
//! The defaults are those of the header, except that this crate's unit tests use fragments.

/// Defines each size, and `ALL`, which lists them for `HASH`.
macro_rules! sizes {
    ($($(#[$doc:meta])* $name:ident = $default:expr;)*) => {
        $($(#[$doc])*
        pub const $name: usize = match option_env!(concat!("QUORATE_", stringify!($name))) {
            Some(text) => parse(text),
            None => $default,
        };)*

        const ALL: &[(&str, usize)] = &[$((stringify!($name), $name)),*];
    };
}

sizes! {
    /// The length of the state.
    STATE_BYTES = 64;
    /// The version of the state's layout.
    STATE_VERSION = 0;
    /// The length of the longest command.
    COMMAND_BYTES = 32;
    /// The length of the log in RAM.
    WINDOW_BYTES = 2048;
    /// The length of the longest message.
    FRAME_BYTES = 256;
    /// The most that the link carries at a time. Longer messages go in fragments.
    MTU_BYTES = if cfg!(test) { 48 } else { FRAME_BYTES };
    /// The largest number of members.
    MEMBERS = 5;
    /// The unit in which the flash is written.
    FLASH_WORD_BYTES = 4;
    /// The unit in which the flash is erased.
    FLASH_PAGE_BYTES = 4096;
    /// 1 if a node can have an old key, and 0 if that code is left out.
    KEY_ROTATION = 0;
}

/// `sizeof(quorate_node)`, before rounding. C needs it before this crate is compiled, so it is an
/// upper bound.
pub(crate) const NODE_BYTES: usize = match option_env!("QUORATE_NODE_BYTES") {
    Some(text) => parse(text),
    None => {
        // The header has the same formula. The constants allow for the runner's other state and its
        // futures.
        2 * WINDOW_BYTES
            + 3 * STATE_BYTES
            + 4 * COMMAND_BYTES
            + 7 * FRAME_BYTES
            + MEMBERS * (576 + 16 * size_of::<usize>())
            + (4464 + 300 * size_of::<usize>())
            + IS_FRAGMENTED as usize * (MEMBERS + 1) * (FRAME_BYTES + 128)
            + HAS_ROTATION as usize * (2 * FRAME_BYTES + 512 + 64 * size_of::<usize>())
    }
};

/// Whether messages can be longer than the link's MTU, and so are sent in fragments.
pub(crate) const IS_FRAGMENTED: bool = MTU_BYTES < FRAME_BYTES;
pub(crate) const HAS_ROTATION: bool = KEY_ROTATION != 0;

/// The hash of all sizes, which the header computes as `QUORATE_SIZES`. `quorate_init` compares the
/// two, to detect a program that was compiled with other sizes than this library.
#[expect(clippy::cast_possible_truncation, reason = "the header does the same")]
pub(crate) const HASH: u32 = {
    let mut hash = 1_u32;
    let mut rest = ALL;
    while let [(_, size), later @ ..] = rest {
        // The factor is the 32-bit FNV prime.
        hash = hash.wrapping_mul(16_777_619).wrapping_add(*size as u32);
        rest = later;
    }
    hash
};

const _: () = {
    assert!(STATE_BYTES > 0, "QUORATE_STATE_BYTES must be above 0");
    assert!(
        STATE_BYTES + 5 <= WINDOW_BYTES,
        "QUORATE_WINDOW_BYTES must be at least QUORATE_STATE_BYTES + 5"
    );
    assert!(
        matches!(STATE_VERSION, 0..=255),
        "QUORATE_STATE_VERSION must be at most 255"
    );
    // The runner takes 78 bytes of a frame, and the command's length up to three.
    assert!(
        COMMAND_BYTES + 81 <= FRAME_BYTES,
        "QUORATE_FRAME_BYTES must be at least QUORATE_COMMAND_BYTES + 81"
    );
    assert!(
        !IS_FRAGMENTED || links::fragments::message_bytes_max(MTU_BYTES, usize::MAX) >= FRAME_BYTES,
        "a frame must fit 256 fragments; raise QUORATE_MTU_BYTES, or lower QUORATE_FRAME_BYTES"
    );
    assert!(
        matches!(KEY_ROTATION, 0..=1),
        "QUORATE_KEY_ROTATION must be 0 or 1"
    );
    assert!(matches!(MEMBERS, 1..=64), "QUORATE_MEMBERS must be 1 to 64");
    assert!(
        FLASH_WORD_BYTES.is_power_of_two() && FLASH_WORD_BYTES <= 32,
        "QUORATE_FLASH_WORD_BYTES must be 1, 2, 4, 8, 16 or 32"
    );
};

/// Parses the value of an environment variable, at compile time.
#[expect(clippy::panic, reason = "it runs only in the compiler")]
const fn parse(text: &str) -> usize {
    match usize::from_str_radix(text, 10) {
        Ok(size) => size,
        Err(_) => panic!("a size of Quorate must be a decimal number"),
    }
}
