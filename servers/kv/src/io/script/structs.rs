//! The Lua library `struct`, which converts between Lua values and the bytes of C structures:
//! `pack`, `unpack` and `size`.
//!
//! Formats mean what they do in Redis on a 64-bit little-endian machine, whatever this machine is.

use std::rc::Rc;

use mlua::{Error, Lua, LuaString, MultiValue, Result, Table, Value};

use super::bounds::Bounds;
use super::msgpack::VALUES_MAX;

const INTEGER_BYTES_MAX: usize = 32;

/// Builds the table that scripts see as `struct`.
pub(super) fn library(lua: &Lua, bounds: &Rc<Bounds>) -> Result<Table> {
    let library = lua.create_table()?;
    let shared = Rc::clone(bounds);
    let function = move |lua: &Lua, (format, values): (LuaString, MultiValue)| {
        lua.create_string(pack(
            lua,
            Format::new("pack", &format.as_bytes(), &shared),
            values,
        )?)
    };
    library.set("pack", lua.create_function(function)?)?;

    let shared = Rc::clone(bounds);
    let function = move |lua: &Lua, (format, data, start): (LuaString, LuaString, Option<f64>)| {
        unpack(
            lua,
            Format::new("unpack", &format.as_bytes(), &shared),
            &data.as_bytes(),
            start,
        )
    };
    library.set("unpack", lua.create_function(function)?)?;

    let shared = Rc::clone(bounds);
    let function =
        move |_: &Lua, format: LuaString| size(Format::new("size", &format.as_bytes(), &shared));
    library.set("size", lua.create_function(function)?)?;
    Ok(library)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Signed,
    Unsigned,
    Float,
    Double,
    Padding,
    /// A string of the field's size. With size 0 it has any length, which precedes it.
    Characters,
    /// A string that a zero ends.
    Terminated,
}

struct Field {
    kind: Kind,
    /// The offset after alignment.
    start: usize,
    size: usize,
}

/// The unread part of a format, and the options that the read part has set.
struct Format<'a> {
    /// The name of the called function, for errors.
    function: &'static str,
    rest: &'a [u8],
    bounds: &'a Bounds,
    options_read: usize,
    is_big_endian: bool,
    alignment: usize,
}

impl<'a> Format<'a> {
    fn new(function: &'static str, rest: &'a [u8], bounds: &'a Bounds) -> Self {
        Self {
            function,
            rest,
            bounds,
            options_read: 0,
            is_big_endian: false,
            alignment: 1,
        }
    }

    /// The next field, if the previous one ends at `offset`.
    fn next(&mut self, offset: usize) -> Result<Option<Field>> {
        while let Some(&option @ 1..) = self.rest.split_off_first() {
            self.bounds.check_at(self.options_read)?;
            self.options_read += 1;
            let integer = if option.is_ascii_lowercase() {
                Kind::Signed
            } else {
                Kind::Unsigned
            };
            let (kind, size) = match option {
                b'b' | b'B' => (integer, 1),
                b'h' | b'H' => (integer, 2),
                b'l' | b'L' | b'T' => (integer, 8),
                b'i' | b'I' => (integer, self.number(4)?),
                b'f' => (Kind::Float, 4),
                b'd' => (Kind::Double, 8),
                b'x' => (Kind::Padding, 1),
                b'c' => (Kind::Characters, self.number(1)?),
                b's' => (Kind::Terminated, 0),
                _ => {
                    self.set_option(option)?;
                    continue;
                }
            };
            if kind == integer && size > INTEGER_BYTES_MAX {
                return Err(Error::runtime(format!(
                    "integral size {size} is larger than limit of {INTEGER_BYTES_MAX}"
                )));
            }
            // Redis aligns with a mask, even if the size is no power of two.
            let unit = if kind == Kind::Characters {
                1
            } else {
                size.clamp(1, self.alignment)
            };
            let padding = (unit - (offset & (unit - 1))) & (unit - 1);
            return Ok(Some(Field {
                kind,
                start: offset.saturating_add(padding),
                size,
            }));
        }
        Ok(None)
    }

    fn set_option(&mut self, option: u8) -> Result<()> {
        match option {
            b' ' => {}
            // Redis is this lenient only in `size`.
            _ if self.function == "size" && option.is_ascii_alphanumeric() => {}
            b'<' | b'>' => self.is_big_endian = option == b'>',
            b'!' => match self.number(8)? {
                alignment if alignment.is_power_of_two() => self.alignment = alignment,
                other => {
                    return Err(Error::runtime(format!(
                        "alignment {other} is not a power of 2"
                    )));
                }
            },
            _ => {
                return Err(self.bad_argument(
                    1,
                    &format!("invalid format option '{}'", char::from(option)),
                ));
            }
        }
        Ok(())
    }

    /// The digits that follow an option.
    fn number(&mut self, default: usize) -> Result<usize> {
        let len = self
            .rest
            .iter()
            .take_while(|byte| byte.is_ascii_digit())
            .count();
        let digits = self.rest.split_off(..len).unwrap_or_default();
        match String::from_utf8_lossy(digits).parse::<i32>() {
            _ if digits.is_empty() => Ok(default),
            Ok(number) => Ok(number as usize),
            Err(_) => Err(Error::runtime("integral size overflow")),
        }
    }

    fn bad_argument(&self, position: usize, why: &str) -> Error {
        Error::runtime(format!(
            "bad argument #{position} to '{}' ({why})",
            self.function
        ))
    }

    /// Appends the lowest `size` bytes of a number. Beyond eight they are zero.
    fn put(&self, bits: u64, size: usize, out: &mut Vec<u8>) {
        let start = out.len();
        out.extend(bits.to_le_bytes());
        out.resize(start + size, 0);
        if self.is_big_endian {
            out[start..].reverse();
        }
    }

    /// The lowest 64 bits of a stored number.
    fn bits(&self, bytes: &[u8]) -> u64 {
        let append = |bits: u64, byte: &u8| bits << 8 | u64::from(*byte);
        if self.is_big_endian {
            bytes.iter().fold(0, append)
        } else {
            bytes.iter().rfold(0, append)
        }
    }
}

fn pack(lua: &Lua, mut format: Format<'_>, mut values: MultiValue) -> Result<Vec<u8>> {
    let mut out = Vec::new();
    let mut position = 1;
    while let Some(Field { kind, start, size }) = format.next(out.len())? {
        format.bounds.check_size(start)?;
        out.resize(start, 0);
        if kind == Kind::Padding {
            out.push(0);
            continue;
        }
        position += 1;
        let value = values.pop_front().unwrap_or(Value::Nil);
        let given = value.type_name();
        let expected =
            |wanted| format.bad_argument(position, &format!("{wanted} expected, got {given}"));

        if matches!(kind, Kind::Characters | Kind::Terminated) {
            let string = lua
                .coerce_string(value)?
                .ok_or_else(|| expected("string"))?;
            let string = string.as_bytes();
            let part = string.get(..if size == 0 { string.len() } else { size });
            out.extend_from_slice(
                part.ok_or_else(|| format.bad_argument(position, "string too short"))?,
            );
            out.extend((kind == Kind::Terminated).then_some(0));
        } else {
            let number = lua
                .coerce_number(value)?
                .ok_or_else(|| expected("number"))?;
            let bits = match kind {
                Kind::Float => (number as f32).to_bits().into(),
                Kind::Double => number.to_bits(),
                _ if number < 0.0 => (number as i64).cast_unsigned(),
                _ => number as u64,
            };
            format.put(bits, size, &mut out);
        }
    }
    Ok(out)
}

/// Returns the values, and the position after them. Positions count from 1.
fn unpack(
    lua: &Lua,
    mut format: Format<'_>,
    data: &[u8],
    first: Option<f64>,
) -> Result<MultiValue> {
    let offset = first.map_or(1, |first| first as usize).checked_sub(1);
    let mut offset = offset.ok_or_else(|| format.bad_argument(3, "offset must be 1 or greater"))?;
    let mut values = MultiValue::new();
    while let Some(Field {
        kind,
        start,
        mut size,
    }) = format.next(offset)?
    {
        let too_short = || format.bad_argument(2, "data string too short");
        let rest = data.get(start..).ok_or_else(too_short)?;
        if kind == Kind::Terminated {
            size = 1 + memchr::memchr(0, rest)
                .ok_or_else(|| Error::runtime("unfinished string in data"))?;
        } else if kind == Kind::Characters && size == 0 {
            let len = lua.coerce_number(values.pop_back().unwrap_or(Value::Nil))?;
            let len = len.ok_or_else(|| Error::runtime("format 'c0' needs a previous size"))?;
            size = usize::try_from(len as i64).map_err(|_| too_short())?;
        }
        let bytes = rest.get(..size).ok_or_else(too_short)?;
        offset = start + size;
        values.push_back(match kind {
            Kind::Padding => continue,
            Kind::Characters => Value::String(lua.create_string(bytes)?),
            Kind::Terminated => Value::String(lua.create_string(&bytes[..size - 1])?),
            Kind::Float => Value::Number(f32::from_bits(format.bits(bytes) as u32).into()),
            Kind::Double => Value::Number(f64::from_bits(format.bits(bytes))),
            Kind::Unsigned => Value::Number(format.bits(bytes) as f64),
            Kind::Signed => {
                let unused = 64 - 8 * size.clamp(1, 8);
                Value::Number(((format.bits(bytes) << unused).cast_signed() >> unused) as f64)
            }
        });
        // Each string holds a reference, of which the interpreter has fewer than stack slots.
        if values.len() > VALUES_MAX - 1000 {
            return Err(Error::runtime("stack overflow (too many results)"));
        }
    }
    values.push_back(Value::Number(offset as f64 + 1.0));
    Ok(values)
}

fn size(mut format: Format<'_>) -> Result<usize> {
    let mut offset = 0;
    while let Some(Field { kind, start, size }) = format.next(offset)? {
        match (kind, size) {
            (Kind::Terminated, _) => {
                return Err(format.bad_argument(1, "option 's' has no fixed size"));
            }
            (Kind::Characters, 0) => {
                return Err(format.bad_argument(1, "option 'c0' has no fixed size"));
            }
            _ => offset = start.saturating_add(size),
        }
    }
    Ok(offset)
}
