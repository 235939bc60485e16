//! The tokens of Cassandra's `Murmur3Partitioner`.
//!
//! Cassandra hashes a row's partition key to a signed 64-bit *token*, and each node owns ranges of
//! tokens. A client that computes the token can send its request straight to the owner.
//!
//! Keys are serialised as in the CQL protocol: `text` as UTF-8, `int` and `bigint` big-endian, and
//! `uuid` as its 16 bytes.

/// The token of a partition key with one column, as CQL's `token()` gives it.
///
/// Cassandra treats the bytes after the last 16-byte block as signed. So its token differs from the
/// standard MurmurHash3 if one of them is above 127. Only the empty key has the token `i64::MIN`.
///
/// ```
/// use hashring::interop::cassandra::token;
///
/// assert_eq!(token(&1_i32.to_be_bytes()), -4_069_959_284_402_364_209);
/// ```
#[doc(alias = "murmur3")]
#[must_use]
pub fn token(key: &[u8]) -> i64 {
    let mut hash = Murmur3::default();
    // A host mixes whole blocks in without a copy of each byte. A board saves that code.
    #[cfg(target_pointer_width = "64")]
    let key = {
        let (words, _) = key.as_chunks::<8>();
        for block in words.as_chunks::<2>().0 {
            hash.mix(*block);
            hash.len = hash.len.wrapping_add(16);
        }
        key.as_chunks::<16>().1
    };
    hash.write(key);
    hash.token()
}

/// The token of a partition key with these columns, in the order of the table's definition.
///
/// It is `None` if one of several columns is longer than 65,535 bytes, and so cannot be encoded.
#[must_use]
pub fn composite_token(columns: &[&[u8]]) -> Option<i64> {
    if let [only] = columns {
        return Some(token(only));
    }

    // Each column is encoded as its length in two bytes, its value and a zero byte.
    let mut hash = Murmur3::default();
    for column in columns {
        hash.write(&u16::try_from(column.len()).ok()?.to_be_bytes());
        hash.write(column);
        hash.write(&[0]);
    }
    Some(hash.token())
}

/// The node whose range holds `token`, or `None` if the ring is empty.
///
/// `ring` lists every token with its node, sorted by token. A node's range ends with its token,
/// inclusive. Further replicas depend on the keyspace's strategy, which is not computed here.
///
/// ```
/// use hashring::interop::cassandra::owner;
///
/// let ring = [(-100, "a"), (100, "b")];
/// assert_eq!(owner(&ring, 100), Some(&"b"));
/// assert_eq!(owner(&ring, 101), Some(&"a"));
/// ```
#[must_use]
pub fn owner<Node>(ring: &[(i64, Node)], token: i64) -> Option<&Node> {
    let next = ring.partition_point(|(end, _)| *end < token);
    ring.get(next).or(ring.first()).map(|(_, node)| node)
}

/// MurmurHash3 (x64, 128 bits, seed 0) with Cassandra's signed tail.
#[derive(Default)]
struct Murmur3 {
    /// The two halves of the state, which the reference implementation calls `h1` and `h2`.
    lanes: [u64; 2],
    /// The current block, padded with zeros.
    block: [[u8; 8]; 2],
    /// The number of bytes written so far.
    len: usize,
}

impl Murmur3 {
    /// Appends `bytes` to the input.
    fn write(&mut self, bytes: &[u8]) {
        for byte in bytes {
            if let Some(slot) = self.block.as_flattened_mut().get_mut(self.len % 16) {
                *slot = *byte;
            }
            self.len = self.len.wrapping_add(1);

            // Mix each complete block into the lanes, and start an empty one.
            if self.len.is_multiple_of(16) {
                let block = core::mem::take(&mut self.block);
                self.mix(block);
            }
        }
    }

    /// Mixes a block into the lanes, with the constants of the reference implementation.
    fn mix(&mut self, block: [[u8; 8]; 2]) {
        let [low, high] = self.absorb(block.map(u64::from_le_bytes));
        let low = low.rotate_left(27).wrapping_add(self.lanes[1]);
        let low = low.wrapping_mul(5).wrapping_add(0x52dc_e729);
        let high = high.rotate_left(31).wrapping_add(low);
        self.lanes = [low, high.wrapping_mul(5).wrapping_add(0x3849_5ab5)];
    }

    /// The lanes with two words mixed in. A word of zero changes nothing.
    fn absorb(&self, [low, high]: [u64; 2]) -> [u64; 2] {
        const C1: u64 = 0x87c3_7b91_1142_53d5;
        const C2: u64 = 0x4cf5_ad43_2745_937f;
        let low = low.wrapping_mul(C1).rotate_left(31).wrapping_mul(C2);
        let high = high.wrapping_mul(C2).rotate_left(33).wrapping_mul(C1);
        [self.lanes[0] ^ low, self.lanes[1] ^ high]
    }

    /// Mixes in the incomplete last block, and returns the first half of the hash as a token.
    fn token(&self) -> i64 {
        if self.len == 0 {
            return i64::MIN;
        }

        // Sign extension flips the higher bytes of the word, as in Cassandra.
        let append_signed_byte = |word: i64, byte: &u8| (word << 8) ^ i64::from(byte.cast_signed());
        let tail = self
            .block
            .map(|bytes| bytes.iter().rfold(0, append_signed_byte).cast_unsigned());
        let [low, high] = self.absorb(tail).map(|lane| lane ^ self.len as u64);
        let low = low.wrapping_add(high);
        let hash = finalise(low).wrapping_add(finalise(high.wrapping_add(low)));

        // The minimum token is reserved for the empty key.
        match hash.cast_signed() {
            i64::MIN => i64::MAX,
            token => token,
        }
    }
}

/// MurmurHash3's `fmix64`.
fn finalise(lane: u64) -> u64 {
    let fold = |word: u64| word ^ (word >> 33);
    fold(fold(fold(lane).wrapping_mul(0xff51_afd7_ed55_8ccd)).wrapping_mul(0xc4ce_b9fe_1a85_ec53))
}
