//! Finds where a RESP reply ends, in linear time however it is split into reads.
//!
//! A node that forwards requests to the leader uses this to pass each reply on without decoding it.
//!
//! A reply is a sequence of items. Each has a header line, which may announce a payload or further
//! items. Counting the items finds the end of a nested reply without a stack.

use resp::reply::ReplyError;

/// The progress through one reply, kept between reads.
#[derive(Debug, Default)]
pub(crate) struct Framer {
    /// The offset of the next item. It may be beyond the bytes that have arrived.
    next: usize,
    /// How many bytes of that item are known to hold no line end.
    searched: usize,
    /// The number of items that arrays, sets and maps have announced so far.
    announced: usize,
    /// The number of items whose header line has been parsed.
    passed: usize,
}

impl Framer {
    /// The length of the reply at the start of `bytes`, or `None` if it is incomplete. After
    /// `None`, call this again with the same bytes and those that have arrived since.
    pub(crate) fn measure(&mut self, bytes: &[u8]) -> Result<Option<usize>, ReplyError> {
        // The outermost item is the only one that is not announced.
        while self.passed <= self.announced {
            let rest = bytes.get(self.next..).unwrap_or_default();
            let Some(found) = memchr::memchr(b'\n', &rest[self.searched..]) else {
                self.searched = rest.len();
                return Ok(None);
            };
            let line_end = core::mem::take(&mut self.searched) + found;
            let line = &rest[..=line_end];
            let [tag, text @ .., b'\r', b'\n'] = line else {
                return Err(ReplyError);
            };

            let count = || {
                let count = str::from_utf8(text)
                    .ok()
                    .and_then(|digits| digits.parse().ok());
                count.ok_or(ReplyError)
            };
            // The bytes that follow the header line, including their final CRLF, and the number of
            // nested items.
            let (payload, items) = match tag {
                // Simple string, error, integer, double, big number, null and boolean.
                b'+' | b'-' | b':' | b',' | b'(' | b'_' | b'#' => (0, 0),
                // The null string and the null array of RESP2.
                b'$' | b'*' if text == b"-1" => (0, 0),
                // Bulk string, verbatim string and bulk error.
                b'$' | b'=' | b'!' => (usize::saturating_add(count()?, 2), 0),
                // Array and set.
                b'*' | b'~' => (0, count()?),
                // A map has a key and a value for each entry.
                b'%' => (0, usize::saturating_mul(count()?, 2)),
                _ => return Err(ReplyError),
            };

            self.next = (self.next + line.len()).saturating_add(payload);
            self.announced = self.announced.saturating_add(items);
            self.passed += 1;
        }

        // The last payload may still be incomplete. If it is complete, reset for the next reply.
        Ok((self.next <= bytes.len()).then(|| core::mem::take(self).next))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reply_ends_with_its_last_byte_however_it_arrives() {
        let deep = format!("{}:1\r\n", "*1\r\n".repeat(100));
        let nested = "%2\r\n+a\r\n~2\r\n_\r\n,1.5\r\n$-1\r\n*2\r\n*0\r\n=5\r\ntxt:\n\r\n";
        let mut framer = Framer::default();
        for reply in [
            "-ERR a\r\n",
            "*-1\r\n",
            "$0\r\n\r\n",
            "$4\r\n:1\r\n\r\n",
            nested,
            &deep,
        ] {
            let bytes = reply.repeat(2).into_bytes();
            for step in 1..=reply.len() {
                for len in (0..reply.len()).step_by(step) {
                    assert_eq!(framer.measure(&bytes[..len]), Ok(None), "{reply}");
                }
                assert_eq!(framer.measure(&bytes), Ok(Some(reply.len())), "{reply}");
            }
        }
    }

    #[test]
    fn other_bytes_are_refused() {
        for bytes in ["\n", "+a\n", "HTTP/1.1 400\r\n", "$-2\r\n", "*x\r\n"] {
            assert_eq!(Framer::default().measure(bytes.as_bytes()), Err(ReplyError));
        }
    }
}
