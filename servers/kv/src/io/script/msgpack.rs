//! The Lua library `cmsgpack`, which converts between Lua values and MessagePack: `pack`, `unpack`,
//! `unpack_one` and `unpack_limit`.
//!
//! `lua` installs the library in the sandbox. The `rmp` crate reads and writes the single items,
//! and this module walks the tables. Each value checks the script's limits (`Bounds`), because
//! Lua's own checks do not cover Rust code.

use std::rc::Rc;

use mlua::{Error, Lua, LuaString, MultiValue, Table, Value};
use rmp::Marker;
use rmp::decode::{read_array_len, read_f32, read_f64, read_int, read_map_len, read_str_len};
use rmp::encode::{
    write_array_len, write_bool, write_f32, write_f64, write_map_len, write_nil, write_sint,
    write_str_len,
};

use super::bounds::Bounds;

/// Tables that nest deeper are packed as nil, as in Redis.
const PACKED_DEPTH_MAX: usize = 16;
/// Input that nests deeper is refused, so that it cannot overflow the stack.
const UNPACKED_DEPTH_MAX: usize = 100;
/// The most results of one call that Lua's stack can hold.
pub(super) const VALUES_MAX: usize = 8000;

/// Builds the table that scripts see as `cmsgpack`.
pub(super) fn library(lua: &Lua, bounds: &Rc<Bounds>) -> mlua::Result<Table> {
    let library = lua.create_table()?;
    let shared = Rc::clone(bounds);
    let pack = move |lua: &Lua, values: MultiValue| {
        let mut out = Vec::new();
        for value in &values {
            write(value, PACKED_DEPTH_MAX, &shared, &mut out)?;
        }
        lua.create_string(out)
    };
    library.set("pack", lua.create_function(pack)?)?;

    let shared = Rc::clone(bounds);
    let unpack = move |lua: &Lua, bytes: LuaString| {
        read_many(lua, &mut &bytes.as_bytes()[..], usize::MAX, &shared)
    };
    library.set("unpack", lua.create_function(unpack)?)?;

    let shared = Rc::clone(bounds);
    let unpack_one = move |lua: &Lua, (bytes, offset)| read_part(lua, (bytes, 1, offset), &shared);
    library.set("unpack_one", lua.create_function(unpack_one)?)?;

    let shared = Rc::clone(bounds);
    let unpack_limit = move |lua: &Lua, arguments| read_part(lua, arguments, &shared);
    library.set("unpack_limit", lua.create_function(unpack_limit)?)?;
    Ok(library)
}

/// `unpack_limit`: decodes up to `limit` values, starting at `offset`. Returns the offset at which
/// to continue, or -1 at the end of the input, followed by the values.
fn read_part(
    lua: &Lua,
    (bytes, limit, offset): (LuaString, usize, Option<usize>),
    bounds: &Bounds,
) -> mlua::Result<MultiValue> {
    let bytes = bytes.as_bytes();
    let offset = offset.unwrap_or(0);
    let len = bytes.len();
    let Some(mut rest) = bytes.get(offset..) else {
        return Err(Error::runtime(format!(
            "Start offset {offset} greater than input length {len}."
        )));
    };

    // Redis treats this case as `unpack`: it returns all values, and no offset.
    if (limit, offset) == (0, 0) {
        return read_many(lua, &mut rest, usize::MAX, bounds);
    }
    let mut values = read_many(lua, &mut rest, limit, bounds)?;
    values.push_front(Value::Number(match rest.len() {
        0 => -1.0,
        left => (len - left) as f64,
    }));
    Ok(values)
}

/// Decodes up to `limit` values from the front of `rest`, and advances it.
fn read_many(
    lua: &Lua,
    rest: &mut &[u8],
    limit: usize,
    bounds: &Bounds,
) -> mlua::Result<MultiValue> {
    let mut values = MultiValue::new();
    while !rest.is_empty() && values.len() < limit {
        if values.len() == VALUES_MAX {
            return Err(Error::runtime(
                "too many return values at once; use unpack_one or unpack_limit instead.",
            ));
        }
        values.push_back(read(lua, rest, UNPACKED_DEPTH_MAX, bounds)?);
    }
    Ok(values)
}

/// Appends `value` as MessagePack, with at most `depth` levels of tables. A value that MessagePack
/// cannot represent, such as a function, becomes nil.
fn write(value: &Value, depth: usize, bounds: &Bounds, out: &mut Vec<u8>) -> mlua::Result<()> {
    bounds.check()?;
    // Writing into a vector cannot fail, and the memory limit keeps every length within 32 bits.
    match value {
        Value::Boolean(flag) => drop(write_bool(out, *flag)),
        Value::Integer(number) => drop(write_sint(out, *number)),
        // Use the shorter float format if it loses nothing.
        Value::Number(number) if f64::from(*number as f32) == *number => {
            drop(write_f32(out, *number as f32));
        }
        Value::Number(number) => drop(write_f64(out, *number)),
        Value::String(text) => {
            drop(write_str_len(out, text.as_bytes().len() as u32));
            out.extend_from_slice(&text.as_bytes());
        }
        Value::Table(table) if depth > 0 => {
            let count = table.pairs::<Value, Value>().count();
            let items = || table.sequence_values::<Value>();
            // A table is an array if its keys are exactly 1 to `count`.
            if items().count() == count {
                drop(write_array_len(out, count as u32));
                items().try_for_each(|item| write(&item?, depth - 1, bounds, out))?;
            } else {
                drop(write_map_len(out, count as u32));
                table.for_each(|key: Value, value: Value| {
                    write(&key, depth - 1, bounds, out)?;
                    write(&value, depth - 1, bounds, out)
                })?;
            }
        }
        _ => drop(write_nil(out)),
    }
    bounds.check_size(out.len())
}

/// Decodes one value from the front of `rest`, and advances it.
fn read(lua: &Lua, rest: &mut &[u8], depth: usize, bounds: &Bounds) -> mlua::Result<Value> {
    bounds.check()?;
    let depth = depth.checked_sub(1).ok_or_else(bad_format)?;
    let marker = Marker::from_u8(*rest.first().ok_or_else(missing_bytes)?);
    Ok(match marker {
        Marker::Null | Marker::True | Marker::False => {
            rest.split_off_first();
            match marker {
                Marker::Null => Value::Nil,
                _ => Value::Boolean(marker == Marker::True),
            }
        }
        Marker::F32 => Value::Number(or_truncated(read_f32(rest))?.into()),
        Marker::F64 => Value::Number(or_truncated(read_f64(rest))?),
        Marker::FixStr(_) | Marker::Str8 | Marker::Str16 | Marker::Str32 => {
            let len = or_truncated(read_str_len(rest))? as usize;
            Value::String(lua.create_string(rest.split_off(..len).ok_or_else(missing_bytes)?)?)
        }
        Marker::FixArray(_) | Marker::Array16 | Marker::Array32 => {
            let list = lua.create_table()?;
            for index in 1..=or_truncated(read_array_len(rest))? {
                list.raw_set(index, read(lua, rest, depth, bounds)?)?;
            }
            Value::Table(list)
        }
        Marker::FixMap(_) | Marker::Map16 | Marker::Map32 => {
            let map = lua.create_table()?;
            for _ in 0..or_truncated(read_map_len(rest))? {
                let key = read(lua, rest, depth, bounds)?;
                map.raw_set(key, read(lua, rest, depth, bounds)?)?;
            }
            Value::Table(map)
        }
        // Only integers are left. Binary and extension types fail here.
        _ => Value::Number(read_int(rest).map_err(|_| bad_format())?),
    })
}

/// Reports a failed read as truncated input. The marker was already checked, so there is no other
/// cause.
fn or_truncated<T, E>(read: Result<T, E>) -> mlua::Result<T> {
    read.map_err(|_| missing_bytes())
}

fn missing_bytes() -> Error {
    Error::runtime("Missing bytes in input.")
}

fn bad_format() -> Error {
    Error::runtime("Bad data format in input.")
}
