//! An incremental, zero-copy parser of RESP requests.
//!
//! A read may return half a request, or thirty when a client pipelines. Parsing from the start
//! after every read is quadratic for a large request that arrives slowly. Reserving memory for an
//! announced length would let any client claim 512 MB with ten bytes.
//!
//! [`Decoder`] resumes where it stopped, so it examines each byte once, and stores only each
//! argument's position in the caller's buffer. A length over the [`Limits`] is refused as soon as
//! it is read. So the buffer never has to hold more than one request of [`Limits::request_len_max`]
//! bytes plus one read from the socket. The decoder itself uses 16 bytes per received argument.
//!
//! Inline requests (a line of words, quoted as in `redis-cli`) are the exception: unquoting needs a
//! copy, which is bounded by [`INLINE_LEN_MAX`].

use core::error::Error;
use core::fmt;

use super::args::Span;
pub use super::args::{Args, OwnedArgs};

/// The longest inline request, in bytes without its line end; the same as in Redis.
pub const INLINE_LEN_MAX: usize = 64 * 1024;

/// The maximum length of a length line: the digits and sign of an `i64`.
const LENGTH_DIGITS_MAX: usize = 20;

/// How many spans the decoder keeps room for between requests.
const SPANS_KEPT_MAX: usize = 1024;

/// What a client may ask the server to hold in memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Arguments of one request, its name included.
    pub args_max: usize,
    /// Bytes of one argument.
    pub bulk_len_max: usize,
    /// Bytes of one request as it is encoded.
    pub request_len_max: usize,
}

impl Limits {
    /// For a client that has authenticated, or where no password is set.
    pub const TRUSTED: Self = Self {
        args_max: 16 * 1024,
        bulk_len_max: 1024 * 1024,
        request_len_max: 4 * 1024 * 1024,
    };

    /// For an unauthenticated client: enough for `HELLO 3 AUTH user password SETNAME name`.
    #[doc(alias = "UNAUTHENTICATED")]
    pub const STRANGER: Self = Self {
        args_max: 10,
        bulk_len_max: 16 * 1024,
        request_len_max: 64 * 1024,
    };
}

/// One whole request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Request<'a> {
    /// The command name and its arguments. Empty for a blank line or an empty array, which Redis
    /// ignores.
    pub args: Args<'a>,
    /// How many bytes at the front of the buffer the request took; the caller drops them.
    pub consumed: usize,
}

impl Request<'_> {
    /// Whether this is a line of an HTTP request: its name is `POST` or begins with `Host:`, in
    /// upper or lower case.
    ///
    /// HTTP parses as inline requests, so a web page could have a browser send commands as the body
    /// of a request, even to loopback. One of these lines precedes every such body. Close the
    /// connection without executing anything more, as Redis does.
    #[inline]
    pub fn is_http(&self) -> bool {
        let name = self.args.at(0).unwrap_or_default();
        let start = name.get(..5).unwrap_or(name);
        start.eq_ignore_ascii_case(b"post") || start.eq_ignore_ascii_case(b"host:")
    }
}

/// A client's violation of the protocol. The rest of the stream cannot be parsed, so the server
/// replies with the text from [`Decoder::describe`] and closes the connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProtocolError {
    /// The number of arguments is not a number or over [`Limits::args_max`].
    ArgumentCount,
    /// The length of an argument is not a number, negative, or over [`Limits::bulk_len_max`].
    BulkLength,
    /// The request as a whole would exceed [`Limits::request_len_max`].
    RequestLength,
    /// An argument does not start with `$`.
    NotABulk(u8),
    /// An argument is not followed by `\r\n`.
    LineEnd,
    /// A line of words is longer than [`INLINE_LEN_MAX`].
    InlineLength,
    /// A line of words has an open quote, or text right after a closing one.
    Quotes,
}

impl fmt::Display for ProtocolError {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = match self {
            Self::ArgumentCount => "invalid multibulk length",
            Self::BulkLength => "invalid bulk length",
            Self::RequestLength => "too big request",
            Self::NotABulk(byte) => {
                let shown = byte.escape_ascii();
                return write!(formatter, "Protocol error: expected '$', got '{shown}'");
            }
            Self::LineEnd => "expected CRLF after an argument",
            Self::InlineLength => "too big inline request",
            Self::Quotes => "unbalanced quotes in request",
        };
        write!(formatter, "Protocol error: {text}")
    }
}

impl Error for ProtocolError {}

/// What the next byte belongs to.
#[derive(Clone, Copy, Debug)]
enum Phase {
    /// The first byte of a request, or the count in `*count\r\n`, or a line of words.
    Start,
    /// The `$length\r\n` line of the next argument. `missing` arguments remain, including that one.
    Length { missing: usize },
    /// The bytes and line end of the next argument. `missing` arguments remain, including that one.
    Body { missing: usize, len: usize },
}

/// An incremental parser that finds requests at the front of a growing buffer.
///
/// ```
/// use resp::decode::{Decoder, Limits};
///
/// let mut decoder = Decoder::new(Limits::TRUSTED);
/// let buffer = b"*2\r\n$3\r\nGET\r\n$1\r\nk\r\nPING\r\n";
/// assert_eq!(decoder.decode(&buffer[..9]), Ok(None)); // half of it: call again with more
/// let request = decoder.decode(buffer)?.unwrap();
/// assert_eq!(request.args.at(1), Some(&b"k"[..]));
/// let rest = &buffer[request.consumed..];
/// assert_eq!(decoder.decode(rest)?.unwrap().args.at(0), Some(&b"PING"[..]));
/// # Ok::<(), resp::decode::ProtocolError>(())
/// ```
#[doc(alias = "Parser")]
#[derive(Debug)]
pub struct Decoder {
    limits: Limits,
    phase: Phase,
    /// The offset up to which the buffer has been parsed.
    cursor: usize,
    spans: Vec<Span>,
    /// The words of an inline request without their quotes.
    unquoted: Vec<u8>,
}

impl Decoder {
    /// A decoder at the start of a stream.
    pub fn new(limits: Limits) -> Self {
        Self {
            limits,
            phase: Phase::Start,
            cursor: 0,
            spans: Vec::new(),
            unquoted: Vec::new(),
        }
    }

    /// Applies other limits from the next request on, as when a client has authenticated.
    pub fn limit(&mut self, limits: Limits) {
        self.limits = limits;
    }

    /// The request at the front of `buffer`, or `None` while it is incomplete. Until a request has been
    /// returned, the next call must start with the same bytes; afterwards, with what follows it.
    ///
    /// # Errors
    /// The client broke the protocol or its limits. The connection cannot be used any further.
    pub fn decode<'a>(
        &'a mut self,
        buffer: &'a [u8],
    ) -> Result<Option<Request<'a>>, ProtocolError> {
        loop {
            match self.phase {
                Phase::Start => match buffer.first() {
                    None => return Ok(None),
                    Some(b'*') => {
                        if !self.read_count(buffer)? {
                            return Ok(None);
                        }
                    }
                    Some(_) => return self.read_inline(buffer),
                },
                Phase::Length { missing: 0 } => {
                    let consumed = self.restart();
                    let args = Args::new(buffer, &self.spans);
                    return Ok(Some(Request { args, consumed }));
                }
                Phase::Length { missing } => {
                    if !self.read_length(buffer, missing)? {
                        return Ok(None);
                    }
                }
                Phase::Body { missing, len } => {
                    if !self.read_body(buffer, missing, len)? {
                        return Ok(None);
                    }
                }
            }
        }
    }

    /// The text of an error that [`decode`](Self::decode) has returned. Where a limit may be the
    /// cause, the text names it.
    ///
    /// ```
    /// use resp::decode::{Decoder, Limits};
    ///
    /// let mut decoder = Decoder::new(Limits::STRANGER);
    /// let error = decoder.decode(b"*11\r\n").unwrap_err();
    /// assert_eq!(
    ///     decoder.describe(error),
    ///     "Protocol error: invalid multibulk length (there may be at most 10 arguments)"
    /// );
    /// ```
    pub fn describe(&self, error: ProtocolError) -> String {
        let (max, what) = match error {
            ProtocolError::ArgumentCount => (self.limits.args_max, "arguments"),
            ProtocolError::BulkLength => (self.limits.bulk_len_max, "bytes in an argument"),
            ProtocolError::RequestLength => (self.limits.request_len_max, "bytes"),
            ProtocolError::InlineLength => (INLINE_LEN_MAX, "bytes"),
            ProtocolError::NotABulk(_) | ProtocolError::LineEnd | ProtocolError::Quotes => {
                return error.to_string();
            }
        };
        format!("{error} (there may be at most {max} {what})")
    }

    /// Resets for the next request and returns the end of the current one, whose spans are kept.
    fn restart(&mut self) -> usize {
        self.phase = Phase::Start;
        core::mem::take(&mut self.cursor)
    }

    fn forget_spans(&mut self) {
        self.spans.clear();
        self.spans.shrink_to(SPANS_KEPT_MAX);
    }

    fn read_count(&mut self, buffer: &[u8]) -> Result<bool, ProtocolError> {
        let Some((count, next)) =
            length_line(buffer, 1).map_err(|_| ProtocolError::ArgumentCount)?
        else {
            return Ok(false);
        };
        // Redis takes a negative count for an empty request.
        let missing = usize::try_from(count.max(0)).map_err(|_| ProtocolError::ArgumentCount)?;
        if missing > self.limits.args_max {
            return Err(ProtocolError::ArgumentCount);
        }
        self.forget_spans();
        self.cursor = next;
        self.phase = Phase::Length { missing };
        Ok(true)
    }

    fn read_length(&mut self, buffer: &[u8], missing: usize) -> Result<bool, ProtocolError> {
        match buffer.get(self.cursor) {
            None => return Ok(false),
            Some(b'$') => {}
            Some(byte) => return Err(ProtocolError::NotABulk(*byte)),
        }
        let Some((len, next)) =
            length_line(buffer, self.cursor + 1).map_err(|_| ProtocolError::BulkLength)?
        else {
            return Ok(false);
        };
        let len = usize::try_from(len).map_err(|_| ProtocolError::BulkLength)?;
        if len > self.limits.bulk_len_max {
            return Err(ProtocolError::BulkLength);
        }
        if next.saturating_add(len).saturating_add(2) > self.limits.request_len_max {
            return Err(ProtocolError::RequestLength);
        }
        self.cursor = next;
        self.phase = Phase::Body { missing, len };
        Ok(true)
    }

    fn read_body(
        &mut self,
        buffer: &[u8],
        missing: usize,
        len: usize,
    ) -> Result<bool, ProtocolError> {
        let end = self.cursor + len;
        match buffer.get(end..end + 2) {
            None => return Ok(false),
            Some(b"\r\n") => {}
            Some(_) => return Err(ProtocolError::LineEnd),
        }
        self.spans.push(Span {
            start: self.cursor,
            end,
        });
        self.cursor = end + 2;
        self.phase = Phase::Length {
            missing: missing - 1,
        };
        Ok(true)
    }

    fn read_inline<'a>(
        &'a mut self,
        buffer: &'a [u8],
    ) -> Result<Option<Request<'a>>, ProtocolError> {
        let unseen = buffer.get(self.cursor..).unwrap_or_default();
        let found = memchr::memchr(b'\n', unseen).map(|offset| self.cursor + offset);
        if found.unwrap_or(buffer.len()) > INLINE_LEN_MAX {
            return Err(ProtocolError::InlineLength);
        }
        let Some(end) = found else {
            self.cursor = buffer.len();
            return Ok(None);
        };
        let line = buffer.get(..end).unwrap_or_default();
        let line = line.trim_suffix(b"\r");
        self.forget_spans();
        self.unquoted.clear();
        self.split_words(line)?;
        self.restart();
        let args = Args::new(&self.unquoted, &self.spans);
        let consumed = end + 1;
        Ok(Some(Request { args, consumed }))
    }

    /// Splits a line at whitespace as Redis does. Double quotes allow escapes such as `"a\x00b"`,
    /// and single quotes only `'it\'s'`.
    fn split_words(&mut self, line: &[u8]) -> Result<(), ProtocolError> {
        let mut rest = line;
        loop {
            rest = rest.trim_ascii_start();
            if rest.is_empty() {
                return Ok(());
            }
            let start = self.unquoted.len();
            // A quote may begin within a word, and ends it.
            rest = match bare_text(rest, &mut self.unquoted) {
                [quote @ (b'"' | b'\''), quoted @ ..] => {
                    unquote(*quote, quoted, &mut self.unquoted)?
                }
                rest => rest,
            };
            if self.spans.len() == self.limits.args_max {
                return Err(ProtocolError::ArgumentCount);
            }
            let end = self.unquoted.len();
            self.spans.push(Span { start, end });
        }
    }
}

/// The line is not a number, or is out of range.
struct BadNumber;

/// The number that starts at `start` and where its line ends; `None` while the line end is missing.
#[inline]
fn length_line(buffer: &[u8], start: usize) -> Result<Option<(i64, usize)>, BadNumber> {
    let line = buffer.get(start..).unwrap_or_default();
    let negative = line.first() == Some(&b'-');
    let digits_start = usize::from(negative);
    let mut value: i64 = 0;
    for (offset, byte) in line.iter().enumerate().skip(digits_start) {
        match byte {
            b'0'..=b'9' if offset < LENGTH_DIGITS_MAX => {
                let digit = i64::from(byte - b'0');
                value = value
                    .checked_mul(10)
                    .and_then(|tens| tens.checked_add(digit))
                    .ok_or(BadNumber)?;
            }
            b'\r' if offset > digits_start => {
                return match line.get(offset + 1) {
                    None => Ok(None),
                    Some(b'\n') => {
                        let value = if negative { -value } else { value };
                        Ok(Some((value, start + offset + 2)))
                    }
                    Some(_) => Err(BadNumber),
                };
            }
            _ => return Err(BadNumber),
        }
    }
    Ok(None)
}

/// Copies the text up to the next whitespace or quote to `out`, and returns the rest.
fn bare_text<'a>(rest: &'a [u8], out: &mut Vec<u8>) -> &'a [u8] {
    let is_end = |byte: &u8| byte.is_ascii_whitespace() || matches!(byte, b'"' | b'\'');
    let len = rest.iter().position(is_end);
    let (text, rest) = rest.split_at(len.unwrap_or(rest.len()));
    out.extend_from_slice(text);
    rest
}

/// Copies the text up to the closing `quote` to `out`, and returns what follows that.
fn unquote<'a>(
    quote: u8,
    mut rest: &'a [u8],
    out: &mut Vec<u8>,
) -> Result<&'a [u8], ProtocolError> {
    let is_double = quote == b'"';
    loop {
        let (byte, tail) = match rest {
            [b'\\', b'x', high, low, tail @ ..]
                if is_double && high.is_ascii_hexdigit() && low.is_ascii_hexdigit() =>
            {
                (hex(*high) << 4 | hex(*low), tail)
            }
            [b'\\', escaped, tail @ ..] if is_double || *escaped == quote => {
                (unescape(*escaped), tail)
            }
            [byte, tail @ ..] if *byte == quote => return after_quote(tail),
            [byte, tail @ ..] => (*byte, tail),
            [] => return Err(ProtocolError::Quotes),
        };
        out.push(byte);
        rest = tail;
    }
}

fn unescape(byte: u8) -> u8 {
    match byte {
        b'n' => b'\n',
        b'r' => b'\r',
        b't' => b'\t',
        b'b' => 0x08,
        b'a' => 0x07,
        other => other,
    }
}

fn hex(digit: u8) -> u8 {
    match digit {
        b'0'..=b'9' => digit - b'0',
        other => (other | 0x20).wrapping_sub(b'a').wrapping_add(10),
    }
}

fn after_quote(rest: &[u8]) -> Result<&[u8], ProtocolError> {
    match rest.first() {
        Some(byte) if !byte.is_ascii_whitespace() => Err(ProtocolError::Quotes),
        _ => Ok(rest),
    }
}

#[cfg(test)]
mod tests;
