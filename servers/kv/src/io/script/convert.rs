//! Converts between Lua values and RESP requests or replies, by the rules of Redis.
//!
//! The interpreter (`lua`) uses `to_request` and `from_reply` for each `redis.call`, and `to_reply`
//! for the script's return value.
//!
//! A RESP type that Lua lacks is a table with one field, such as `{ok = "OK"}` for a simple string,
//! `{err = "..."}` for an error, or `{map = {...}}` for a map.

use mlua::{Error, Lua, MultiValue, Table, Value};
use resp::Protocol;
use resp::encode::Encoder;

use super::bounds::Bounds;
use crate::base::float::decimal;
use crate::state::command::integer;

/// How deep the tables in a reply may nest. Without a limit, a table that contains itself would
/// overflow the stack.
const DEPTH_MAX: usize = 100;
/// The significant digits with which a float is printed. 17 are enough to parse it back exactly.
const FLOAT_DIGITS: usize = 17;

/// Encodes the arguments of `redis.call` as a RESP request, replacing the contents of `request`.
/// Returns the text of an error reply if they are not a valid request.
pub(super) fn to_request(
    words: &MultiValue,
    bounds: &Bounds,
    request: &mut Vec<u8>,
) -> mlua::Result<Option<&'static str>> {
    if words.is_empty() {
        let text = "ERR Please specify at least one argument for this redis lib call";
        return Ok(Some(text));
    }

    request.clear();
    Encoder::new(request, Protocol::Resp2).array(words.len());
    for word in words {
        let mut encoder = Encoder::new(request, Protocol::Resp2);
        match (word, number(word)) {
            (Value::String(text), _) => encoder.bulk(&text.as_bytes()),
            (_, Some(number)) => encoder.bulk(decimal(number, FLOAT_DIGITS).as_bytes()),
            _ => {
                let text = "ERR Lua redis lib command arguments must be strings or integers";
                return Ok(Some(text));
            }
        }
        bounds.check_size(request.len())?;
    }
    Ok(None)
}

/// Converts the reply at the front of `rest` to a Lua value, and advances `rest` past it. This
/// server has encoded the reply, so it is not validated.
pub(super) fn from_reply(lua: &Lua, bounds: &Bounds, rest: &mut &[u8]) -> mlua::Result<Value> {
    // A reply begins with a type byte, and a line that holds its value or its length.
    let end = memchr::memchr(b'\r', rest).unwrap_or_default();
    let tag = rest.first().copied();
    let line = rest.get(1..end).unwrap_or_default();
    *rest = rest.get(end + 2..).unwrap_or_default();

    // The type bytes: `+` simple string, `-` error, `:` integer, `_` null, `$` bulk string, `*`
    // array, `%` map, `~` set, `,` double.
    let tagged = |field: &str, value| lua.create_table_from([(field, value)]).map(Value::Table);
    let len = integer(line).and_then(|len| usize::try_from(len).ok());
    match (tag, len) {
        (Some(b'+'), _) => tagged("ok", Value::String(lua.create_string(line)?)),
        (Some(b'-'), _) => tagged("err", Value::String(lua.create_string(line)?)),
        (Some(b':'), _) => Ok(Value::Integer(integer(line).unwrap_or_default())),
        (Some(b'_'), _) => Ok(Value::Nil),
        (Some(b'$'), Some(len)) => {
            let text = lua.create_string(rest.get(..len).unwrap_or_default())?;
            *rest = rest.get(len + 2..).unwrap_or_default();
            Ok(Value::String(text))
        }
        (Some(b'*'), Some(len)) => {
            let list = lua.create_table_with_capacity(len, 0)?;
            for index in 1..=len {
                bounds.check_at(index)?;
                list.raw_seti(index, from_reply(lua, bounds, rest)?)?;
            }
            Ok(Value::Table(list))
        }
        (Some(b'%'), Some(len)) => {
            let map = lua.create_table()?;
            for index in 1..=len {
                bounds.check_at(index)?;
                map.raw_set(
                    from_reply(lua, bounds, rest)?,
                    from_reply(lua, bounds, rest)?,
                )?;
            }
            tagged("map", Value::Table(map))
        }
        (Some(b'~'), Some(len)) => {
            let set = lua.create_table()?;
            for index in 1..=len {
                bounds.check_at(index)?;
                set.raw_set(from_reply(lua, bounds, rest)?, true)?;
            }
            tagged("set", Value::Table(set))
        }
        (Some(b','), _) => {
            let number = String::from_utf8_lossy(line).parse();
            tagged("double", Value::Number(number.map_err(Error::runtime)?))
        }
        // The null string and null array of RESP2, whose length is -1, become `false`.
        _ => Ok(Value::Boolean(false)),
    }
}

/// Appends a script's return value to `out` as a reply. `script_protocol` is the version that the
/// script chose with `redis.setresp`, and `protocol` is the client's.
pub(super) fn to_reply(
    value: &Value,
    [script_protocol, protocol]: [Protocol; 2],
    bounds: &Bounds,
    out: &mut Vec<u8>,
) -> mlua::Result<()> {
    let mut writer = Writer {
        has_booleans: script_protocol == Protocol::Resp3,
        protocol,
        bounds,
        out,
    };
    writer.value(value, DEPTH_MAX)
}

/// Encodes Lua values as replies.
struct Writer<'a> {
    /// The script chose RESP3, so `false` is a boolean and not a null.
    has_booleans: bool,
    /// The client's protocol.
    protocol: Protocol,
    bounds: &'a Bounds,
    out: &'a mut Vec<u8>,
}

impl Writer<'_> {
    fn encoder(&mut self) -> Encoder<'_> {
        Encoder::new(self.out, self.protocol)
    }

    /// Encodes a value in which tables may nest `depth` more levels.
    fn value(&mut self, value: &Value, depth: usize) -> mlua::Result<()> {
        match value {
            Value::String(text) => self.encoder().bulk(&text.as_bytes()),
            Value::Integer(number) => self.encoder().integer(*number),
            // Redis truncates the fraction.
            Value::Number(number) => self.encoder().integer(*number as i64),
            Value::Boolean(flag) if self.has_booleans && self.protocol == Protocol::Resp3 => {
                self.out.extend(if *flag { b"#t\r\n" } else { b"#f\r\n" });
            }
            // In RESP2, booleans are 1 and 0. But a RESP2 script's `false` is a null, below.
            Value::Boolean(flag) if self.has_booleans || *flag => {
                self.encoder().integer(i64::from(*flag));
            }
            Value::Table(table) => {
                let depth = depth.checked_sub(1);
                let depth = depth.ok_or_else(|| Error::runtime("reached lua stack limit"))?;
                self.bounds.check()?;
                self.table(table, depth)?;
            }
            _ => self.encoder().null(),
        }
        self.bounds.check_size(self.out.len())
    }

    /// Encodes a table as the type that its field names, or else as an array up to its first `nil`.
    fn table(&mut self, table: &Table, depth: usize) -> mlua::Result<()> {
        if let Value::String(text) = table.raw_get("err")? {
            self.encoder().error(&text.to_string_lossy());
        } else if let Value::String(text) = table.raw_get("ok")? {
            self.encoder().simple(&text.to_string_lossy());
        } else if let Some(number) = number(&table.raw_get("double")?) {
            self.resp3_number(',', &decimal(number, FLOAT_DIGITS));
        } else if let Value::String(text) = table.raw_get("big_number")? {
            self.resp3_number('(', &text.to_string_lossy().replace(['\r', '\n'], " "));
        } else if let Value::Table(map) = table.raw_get("map")? {
            self.encoder().map(map.pairs::<Value, Value>().count());
            map.for_each(|key: Value, value: Value| {
                self.value(&key, depth)?;
                self.value(&value, depth)
            })?;
        } else if let Value::Table(set) = table.raw_get("set")? {
            self.encoder().set(set.pairs::<Value, Value>().count());
            set.for_each(|key: Value, _: Value| self.value(&key, depth))?;
        } else {
            let items = || table.sequence_values::<Value>();
            self.encoder().array(items().count());
            items().try_for_each(|item| self.value(&item?, depth))?;
        }
        Ok(())
    }

    /// Encodes a number of a type that only RESP3 has. A RESP2 client gets a bulk string.
    fn resp3_number(&mut self, tag: char, digits: &str) {
        match self.protocol {
            Protocol::Resp2 => self.encoder().bulk(digits.as_bytes()),
            Protocol::Resp3 => self.out.extend(format!("{tag}{digits}\r\n").bytes()),
        }
    }
}

/// The value as a float, if it is a number. All numbers of Lua 5.1 are floats, but `mlua` presents
/// whole ones as integers.
pub(super) fn number(value: &Value) -> Option<f64> {
    match value {
        Value::Integer(number) => Some(*number as f64),
        Value::Number(number) => Some(*number),
        _ => None,
    }
}
