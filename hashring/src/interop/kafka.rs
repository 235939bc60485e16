//! The default partitioners of Kafka's producers.
//!
//! The Java client and librdkafka choose different partitions for the same key. Use the function
//! that matches the clients that write to your topic. Both take the serialised key. A record
//! without a key may go to any partition.

use core::num::NonZeroU32;

use crate::bits::halves;
use crate::hash::crc32_of_key;

/// The partition that the Java client and kafka-python choose, and librdkafka with
/// `partitioner=murmur2_random`.
///
/// ```
/// use core::num::NonZeroU32;
/// use hashring::interop::kafka::partition;
///
/// assert_eq!(partition(b"abc", NonZeroU32::new(1000).unwrap()), 107);
/// ```
#[doc(alias = "murmur2")]
#[must_use]
pub fn partition(key: &[u8], partitions: NonZeroU32) -> u32 {
    // Kafka clears the sign bit, which is not the absolute value.
    (murmur2(key) & 0x7fff_ffff) % partitions
}

/// The partition that librdkafka and its wrappers, such as confluent-kafka, choose by default.
///
/// Returns `None` for an empty key, which these clients send to any partition.
#[doc(alias = "consistent_random")]
#[must_use]
pub fn librdkafka_partition(key: &[u8], partitions: NonZeroU32) -> Option<u32> {
    (!key.is_empty()).then(|| crc32_of_key(key) % partitions)
}

/// The 32-bit MurmurHash2 with Kafka's seed. The multiplier and shifts are the standard ones.
fn murmur2(key: &[u8]) -> u32 {
    const SEED: u32 = 0x9747_b28c;
    let multiply = |word: u32| word.wrapping_mul(0x5bd1_e995);
    let xor_shift = |word: u32, bits: u32| word ^ (word >> bits);

    let (words, tail) = key.as_chunks::<4>();
    // The length is truncated to 32 bits.
    let (_, len) = halves(key.len() as u64);
    let mut hash = words.iter().fold(SEED ^ len, |hash, word| {
        multiply(hash) ^ multiply(xor_shift(multiply(u32::from_le_bytes(*word)), 24))
    });
    // The last one to three bytes form a little-endian word.
    if !tail.is_empty() {
        let word = tail
            .iter()
            .rfold(0, |word, byte| (word << 8) | u32::from(*byte));
        hash = multiply(hash ^ word);
    }
    xor_shift(multiply(xor_shift(hash, 13)), 15)
}
