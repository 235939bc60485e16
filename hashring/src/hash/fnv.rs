//! The FNV-1a hash of a byte string, for compatibility with other programs and for the smallest
//! code.

/// The 64-bit FNV-1a `[Fowler91]`, which takes one multiplication per byte.
///
/// Its high bits are poorly distributed for short keys, and a [`Key`](crate::Key) is placed by its
/// high bits. So create the key with `Key::number(fnv1a64(bytes))`.
///
/// ```
/// use hashring::hash::fnv1a64;
///
/// assert_eq!(fnv1a64(b"foobar"), 0x8594_4171_f739_67e8);
/// ```
#[inline]
#[must_use]
pub const fn fnv1a64(bytes: &[u8]) -> u64 {
    // The two constants are FNV's 64-bit offset basis and prime.
    let mut hash = 0xcbf2_9ce4_8422_2325_u64;
    let mut rest = bytes;
    while let Some((byte, after)) = rest.split_first() {
        hash = (hash ^ *byte as u64).wrapping_mul(0x100_0000_01b3);
        rest = after;
    }
    hash
}
