//! An encoder of RESP2 and RESP3 replies, and of requests.
//!
//! A command's reply is the same in both versions, and only its encoding differs: a missing value
//! is `_` or `$-1`, a map of n pairs is `%n` or an array of 2n, `true` is `#t` or `:1`. [`Encoder`]
//! hides these differences from the commands.
//!
//! Replies are appended to a buffer that the connection reuses, so a reply allocates nothing once
//! that buffer has grown.

use super::Protocol;

/// Appends replies to a buffer.
///
/// ```
/// use resp::{Protocol, encode::Encoder};
///
/// let mut out = Vec::new();
/// Encoder::new(&mut out, Protocol::Resp2).null();
/// Encoder::new(&mut out, Protocol::Resp3).null();
/// assert_eq!(out, b"$-1\r\n_\r\n");
/// ```
#[derive(Debug)]
pub struct Encoder<'a> {
    out: &'a mut Vec<u8>,
    protocol: Protocol,
    /// What is left of the budget, or `None` once that is exceeded.
    left: Option<usize>,
    is_measuring: bool,
}

impl<'a> Encoder<'a> {
    /// An encoder that appends to `out`.
    pub fn new(out: &'a mut Vec<u8>, protocol: Protocol) -> Self {
        Self {
            out,
            protocol,
            left: Some(usize::MAX),
            is_measuring: false,
        }
    }

    /// Lets `write` append replies that cost at most `budget`, and returns what they cost. Each byte
    /// costs 1, and `write` may [`spend`](Self::spend) more. If that exceeds the budget, nothing is
    /// appended and the result is `None`. Budgets nest: an outer one pays for an inner one.
    ///
    /// ```
    /// use resp::{Protocol, encode::Encoder};
    ///
    /// let mut out = Vec::new();
    /// let mut encoder = Encoder::new(&mut out, Protocol::Resp2);
    /// assert_eq!(encoder.within(8, |encoder| encoder.bulk(b"long")), None);
    /// assert_eq!(encoder.within(8, |encoder| encoder.bulk(b"ok")), Some(8));
    /// assert_eq!(out, b"$2\r\nok\r\n");
    /// ```
    pub fn within(&mut self, budget: usize, write: impl FnOnce(&mut Self)) -> Option<usize> {
        let (outer, len, capacity) = (self.left, self.out.len(), self.out.capacity());
        let budget = budget.min(self.left());
        self.left = outer.map(|_| budget);
        write(self);
        let cost = core::mem::replace(&mut self.left, outer).map(|left| budget - left);
        self.spend(cost.unwrap_or(budget.saturating_add(1)));
        if cost.is_none() {
            self.out.truncate(len);
            self.out.shrink_to(capacity);
        }
        cost
    }

    /// What [`within`](Self::within) would return, without writing or allocating anything.
    pub fn measure(
        protocol: Protocol,
        budget: usize,
        write: impl FnOnce(&mut Encoder<'_>),
    ) -> Option<usize> {
        let mut nothing = Vec::new();
        let mut encoder = Encoder::new(&mut nothing, protocol);
        encoder.is_measuring = true;
        encoder.within(budget, write)
    }

    /// Charges the budget for work. Returns `false` once it is exceeded: the caller should stop.
    #[inline]
    pub fn spend(&mut self, cost: usize) -> bool {
        self.left = match self.left {
            Some(left) => left.checked_sub(cost),
            None => None,
        };
        self.left.is_some()
    }

    /// What is left of the budget.
    pub fn left(&self) -> usize {
        self.left.unwrap_or(0)
    }

    /// The version it writes.
    pub fn protocol(&self) -> Protocol {
        self.protocol
    }

    /// `OK`.
    pub fn ok(&mut self) {
        self.put(b"+OK\r\n");
    }

    /// A simple string, for a short status. Line ends in it become spaces.
    pub fn simple(&mut self, text: &str) {
        self.line(b'+', text);
    }

    /// An error: its code in capitals, a space, and a sentence. Line ends in it become spaces.
    pub fn error(&mut self, text: &str) {
        self.line(b'-', text);
    }

    /// An integer.
    pub fn integer(&mut self, value: i64) {
        self.header(b':', value);
    }

    /// An integer, from a length or count.
    pub fn count(&mut self, value: usize) {
        self.integer(i64::try_from(value).unwrap_or(i64::MAX));
    }

    /// A byte string.
    pub fn bulk(&mut self, bytes: &[u8]) {
        self.length(b'$', bytes.len());
        self.put(bytes);
        self.put(b"\r\n");
    }

    /// A byte string, or null where there is none.
    pub fn bulk_or_null(&mut self, bytes: Option<&[u8]>) {
        match bytes {
            Some(bytes) => self.bulk(bytes),
            None => self.null(),
        }
    }

    /// Human-readable text: a verbatim string in RESP3.
    pub fn text(&mut self, text: &str) {
        match self.protocol {
            Protocol::Resp2 => self.bulk(text.as_bytes()),
            Protocol::Resp3 => {
                self.length(b'=', text.len() + 4);
                self.put(b"txt:");
                self.put(text.as_bytes());
                self.put(b"\r\n");
            }
        }
    }

    /// No value.
    pub fn null(&mut self) {
        self.put(match self.protocol {
            Protocol::Resp2 => b"$-1\r\n",
            Protocol::Resp3 => b"_\r\n",
        });
    }

    /// A null array, which is the reply of an aborted transaction.
    pub fn null_array(&mut self) {
        self.put(match self.protocol {
            Protocol::Resp2 => b"*-1\r\n",
            Protocol::Resp3 => b"_\r\n",
        });
    }

    /// Replies that are encoded already, for the same version.
    pub fn encoded(&mut self, replies: &[u8]) {
        self.put(replies);
    }

    /// Announces an array; its `len` elements follow.
    pub fn array(&mut self, len: usize) {
        self.length(b'*', len);
    }

    /// Announces a map; its `len` pairs follow, key before value.
    pub fn map(&mut self, len: usize) {
        match self.protocol {
            Protocol::Resp2 => self.length(b'*', len.saturating_mul(2)),
            Protocol::Resp3 => self.length(b'%', len),
        }
    }

    /// Announces a set; its `len` elements follow.
    pub fn set(&mut self, len: usize) {
        match self.protocol {
            Protocol::Resp2 => self.length(b'*', len),
            Protocol::Resp3 => self.length(b'~', len),
        }
    }

    /// Charges `len` bytes to the budget, and returns whether to write them.
    #[inline]
    fn admit(&mut self, len: usize) -> bool {
        self.spend(len) && !self.is_measuring
    }

    #[inline]
    fn put(&mut self, bytes: &[u8]) {
        if self.admit(bytes.len()) {
            self.out.extend_from_slice(bytes);
        }
    }

    fn line(&mut self, tag: u8, text: &str) {
        if !self.admit(text.len() + 3) {
            return;
        }
        self.out.push(tag);
        let clean = text.bytes().map(|byte| match byte {
            b'\r' | b'\n' => b' ',
            other => other,
        });
        self.out.extend(clean);
        self.out.extend_from_slice(b"\r\n");
    }

    fn header(&mut self, tag: u8, value: i64) {
        let digits = value.unsigned_abs().checked_ilog10().unwrap_or(0) as usize + 1;
        if self.admit(usize::from(value < 0) + digits + 3) {
            self.out.push(tag);
            push_decimal(self.out, value);
            self.out.extend_from_slice(b"\r\n");
        }
    }

    fn length(&mut self, tag: u8, len: usize) {
        self.header(tag, i64::try_from(len).unwrap_or(i64::MAX));
    }
}

/// Appends a request as clients send it: an array of byte strings.
pub fn request<'a, I>(out: &mut Vec<u8>, args: I)
where
    I: ExactSizeIterator<Item = &'a [u8]>,
{
    let mut encoder = Encoder::new(out, Protocol::Resp2);
    encoder.array(args.len());
    args.for_each(|arg| encoder.bulk(arg));
}

/// Appends a number in decimal digits; the formatting machinery of `core` takes several times as long.
pub fn push_decimal(out: &mut Vec<u8>, value: i64) {
    let mut digits = [0u8; 20];
    let mut start = digits.len();
    let mut rest = value.unsigned_abs();
    loop {
        start -= 1;
        // The remainder of a division by ten always fits.
        digits[start] = b'0' + u8::try_from(rest % 10).unwrap_or(0);
        rest /= 10;
        if rest == 0 {
            break;
        }
    }
    if value < 0 {
        out.push(b'-');
    }
    out.extend_from_slice(&digits[start..]);
}

#[cfg(test)]
mod tests {
    use super::*;

    fn encoded(protocol: Protocol, write: impl FnOnce(&mut Encoder<'_>)) -> String {
        let mut out = Vec::new();
        write(&mut Encoder::new(&mut out, protocol));
        String::from_utf8(out).unwrap()
    }

    #[track_caller]
    fn check(resp2: &str, resp3: &str, write: impl Fn(&mut Encoder<'_>)) {
        assert_eq!(encoded(Protocol::Resp2, &write), resp2);
        assert_eq!(encoded(Protocol::Resp3, &write), resp3);
        let measure = |budget| Encoder::measure(Protocol::Resp3, budget, &write);
        assert_eq!(measure(resp3.len()), Some(resp3.len()));
        assert_eq!(measure(resp3.len() - 1), None);
    }

    #[test]
    fn both_versions_spell_alike() {
        check("+OK\r\n", "+OK\r\n", |e| e.ok());
        check(":-12\r\n", ":-12\r\n", |e| e.integer(-12));
        check("$3\r\na\r\n\r\n", "$3\r\na\r\n\r\n", |e| e.bulk(b"a\r\n"));
        check("*2\r\n", "*2\r\n", |e| e.array(2));
    }

    #[test]
    fn versions_spell_null_map_set_and_text_differently() {
        check("$-1\r\n", "_\r\n", |e| e.null());
        check("*-1\r\n", "_\r\n", |e| e.null_array());
        check("*4\r\n", "%2\r\n", |e| e.map(2));
        check("*2\r\n", "~2\r\n", |e| e.set(2));
        check("$2\r\nhi\r\n", "=6\r\ntxt:hi\r\n", |e| e.text("hi"));
    }

    #[test]
    fn line_ends_cannot_be_smuggled_into_an_error() {
        check("-ERR a  :1\r\n", "-ERR a  :1\r\n", |e| {
            e.error("ERR a\r\n:1")
        });
    }

    #[test]
    fn decimals_agree_with_the_standard_library() {
        for value in [0, 1, -1, 9, 10, 99, 100, 12345, i64::MAX, i64::MIN] {
            let mut out = Vec::new();
            push_decimal(&mut out, value);
            assert_eq!(out, value.to_string().as_bytes());
        }
    }
}
