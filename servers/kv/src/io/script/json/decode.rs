//! `cjson.decode`: a recursive-descent parser that accepts more than JSON, as it does in Redis.
//!
//! Strings may hold any byte but zero. Numbers may be `NaN`, `Infinity` or hexadecimal, and have a
//! plus sign or leading zeros. JSON libraries refuse all that. Values are built directly in Lua's
//! memory, so the script's memory limit covers them.

use mlua::{Error, Lua, Result, Value};

use crate::io::script::bounds::Bounds;

/// How deep arrays and objects may nest.
const DEPTH_MAX: usize = 128;

/// Parses `text`, which must hold exactly one value.
pub(super) fn decode(lua: &Lua, text: &[u8], bounds: &Bounds) -> Result<Value> {
    let mut parser = Parser {
        lua,
        bounds,
        len: text.len(),
        rest: text,
    };
    let value = parser.value(DEPTH_MAX)?;
    match parser.peek() {
        None => Ok(value),
        Some(_) => Err(parser.expected("the end")),
    }
}

struct Parser<'a> {
    lua: &'a Lua,
    /// The script's limits, whose time is checked as parsing proceeds.
    bounds: &'a Bounds,
    /// The length of the whole text, for positions in error messages.
    len: usize,
    /// The text that is not parsed yet.
    rest: &'a [u8],
}

impl Parser<'_> {
    /// Parses a value with at most `depth` levels of arrays and objects.
    fn value(&mut self, depth: usize) -> Result<Value> {
        self.bounds.check()?;
        match self.peek() {
            Some(b'[' | b'{') if depth == 0 => {
                Err(Error::runtime("Found too many nested data structures"))
            }
            _ if self.take(b'[') => self.array(depth - 1),
            _ if self.take(b'{') => self.object(depth - 1),
            _ if self.take(b'"') => self.string(),
            _ => self.word().ok_or_else(|| self.expected("value")),
        }
    }

    /// Parses the rest of an array, after its `[`.
    fn array(&mut self, depth: usize) -> Result<Value> {
        let list = self.lua.create_table()?;
        let mut len = 0;
        while !self.take(b']') {
            if len > 0 {
                self.require(b',', "comma or array end")?;
            }
            len += 1;
            list.raw_seti(len, self.value(depth)?)?;
        }
        Ok(Value::Table(list))
    }

    /// Parses the rest of an object, after its `{`.
    fn object(&mut self, depth: usize) -> Result<Value> {
        let map = self.lua.create_table()?;
        let mut is_first = true;
        while !self.take(b'}') {
            if !core::mem::take(&mut is_first) {
                self.require(b',', "comma or object end")?;
            }
            self.require(b'"', "object key string")?;
            let name = self.string()?;
            self.require(b':', "colon")?;
            map.raw_set(name, self.value(depth)?)?;
        }
        Ok(Value::Table(map))
    }

    /// Parses the rest of a string, after its opening quote.
    fn string(&mut self) -> Result<Value> {
        let mut text = Vec::new();
        // Each round copies a run of plain bytes, and then decodes the escape that ends it.
        for escapes in 1.. {
            self.bounds.check_at(escapes)?;
            let plain = memchr::memchr3(b'"', b'\\', 0, self.rest).unwrap_or(self.rest.len());
            text.extend_from_slice(self.rest.split_off(..plain).unwrap_or_default());
            let escaped = match self.rest.split_off_first() {
                Some(b'"') => break,
                Some(b'\\') => self.escaped().ok_or_else(|| self.expected("escape code"))?,
                _ => return Err(self.expected("end of string")),
            };
            text.extend_from_slice(escaped.encode_utf8(&mut [0; 4]).as_bytes());
        }
        self.lua.create_string(text).map(Value::String)
    }

    /// Parses the rest of an escape sequence, after its backslash.
    fn escaped(&mut self) -> Option<char> {
        Some(match *self.rest.split_off_first()? {
            same @ (b'"' | b'\\' | b'/') => same.into(),
            b'b' => '\x08',
            b'f' => '\x0c',
            b'n' => '\n',
            b'r' => '\r',
            b't' => '\t',
            b'u' => {
                let first = self.code_unit()?;
                if let Some(whole) = char::from_u32(first.into()) {
                    return Some(whole);
                }
                // The code unit is a surrogate, so the other half of the pair must follow.
                self.rest = self.rest.strip_prefix(b"\\u")?;
                char::decode_utf16([first, self.code_unit()?])
                    .next()?
                    .ok()?
            }
            _ => return None,
        })
    }

    /// Parses the four hexadecimal digits of a UTF-16 code unit.
    fn code_unit(&mut self) -> Option<u16> {
        hexadecimal(self.rest.split_off(..4)?).map(|unit| unit as u16)
    }

    /// Parses a number, `true`, `false` or `null`. Consumes nothing if it fails.
    fn word(&mut self) -> Option<Value> {
        let is_part =
            |byte: &&u8| byte.is_ascii_alphanumeric() || matches!(byte, b'+' | b'-' | b'.');
        let len = self.rest.iter().take_while(is_part).count();
        let (word, rest) = self.rest.split_at(len);
        let value = match word {
            b"true" => Value::Boolean(true),
            b"false" => Value::Boolean(false),
            b"null" => Value::NULL,
            // Rust would parse `.5` as a number, but `cjson` does not.
            [b'.', ..] => return None,
            [b'0', b'x' | b'X', digits @ ..] | [b'+', b'0', b'x' | b'X', digits @ ..] => {
                Value::Number(hexadecimal(digits)?)
            }
            [b'-', b'0', b'x' | b'X', digits @ ..] => Value::Number(-hexadecimal(digits)?),
            _ => Value::Number(core::str::from_utf8(word).ok()?.parse().ok()?),
        };
        self.rest = rest;
        Some(value)
    }

    /// Skips white space, and returns the next byte without consuming it.
    fn peek(&mut self) -> Option<u8> {
        while let [b' ' | b'\t' | b'\n' | b'\r', rest @ ..] = self.rest {
            self.rest = rest;
        }
        self.rest.first().copied()
    }

    /// Skips white space, and consumes `byte` if it comes next. Returns whether it did.
    fn take(&mut self, byte: u8) -> bool {
        self.peek() == Some(byte) && self.rest.split_off_first().is_some()
    }

    /// Consumes `byte`, or fails with an error that names `what` as the expected token.
    fn require(&mut self, byte: u8, what: &str) -> Result<()> {
        self.take(byte).ok_or_else(|| self.expected(what))
    }

    /// A syntax error at the current position, in the wording of `cjson`.
    fn expected(&self, what: &str) -> Error {
        let found = if self.rest.is_empty() {
            "T_END"
        } else {
            "invalid token"
        };
        let place = self.len - self.rest.len() + 1;
        Error::runtime(format!(
            "Expected {what} but found {found} at character {place}"
        ))
    }
}

/// Parses one or more hexadecimal digits. Returns `None` if there are none, or any other byte.
fn hexadecimal(digits: &[u8]) -> Option<f64> {
    let add = |sum: f64, digit: &u8| Some(sum * 16.0 + f64::from(char::from(*digit).to_digit(16)?));
    digits
        .iter()
        .try_fold(0.0, add)
        .filter(|_| !digits.is_empty())
}
