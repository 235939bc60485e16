//! The Lua library `cjson`: `encode`, `decode` and `null`. This module has the encoder.
//!
//! `lua` installs the library in the sandbox. Its output and error messages follow those of Redis.
//! Each loop checks the script's limits on time and memory (`Bounds`), because Lua's own checks do
//! not cover Rust code.

mod decode;

use std::rc::Rc;

use mlua::{Error, Lua, LuaString, Table, Value};

use super::bounds::Bounds;
use super::convert::number;
use crate::base::float::decimal;

/// How deep tables may nest. Without a limit, a table that contains itself would overflow the
/// stack.
const DEPTH_MAX: usize = 100;
/// The significant digits with which a number is printed, as in `cjson`.
const FLOAT_DIGITS: usize = 14;

/// Builds the table that scripts see as `cjson`.
pub(super) fn library(lua: &Lua, bounds: &Rc<Bounds>) -> mlua::Result<Table> {
    let library = lua.create_table()?;
    library.set("null", Value::NULL)?;

    let shared = Rc::clone(bounds);
    let encode = move |lua: &Lua, value: Value| {
        let mut out = Vec::new();
        write(&value, DEPTH_MAX, &shared, &mut out)?;
        lua.create_string(out)
    };
    library.set("encode", lua.create_function(encode)?)?;

    let shared = Rc::clone(bounds);
    let decode = move |lua: &Lua, text: LuaString| decode::decode(lua, &text.as_bytes(), &shared);
    library.set("decode", lua.create_function(decode)?)?;
    Ok(library)
}

/// Appends `value` as JSON, with at most `depth` levels of tables.
///
/// Lua strings are arbitrary bytes, which must pass through unchanged. So a JSON library for Rust's
/// UTF-8 strings cannot be used.
fn write(value: &Value, depth: usize, bounds: &Bounds, out: &mut Vec<u8>) -> mlua::Result<()> {
    bounds.check()?;
    match (value, number(value)) {
        (_, Some(number)) if number.is_finite() => {
            out.extend(decimal(number, FLOAT_DIGITS).bytes())
        }
        (_, Some(_)) => return Err(cannot_serialise("number: must not be NaN or Inf")),
        // `cjson.null` is a light userdata.
        (Value::Nil | Value::LightUserData(_), _) => out.extend(b"null"),
        (Value::Boolean(flag), _) => out.extend(flag.to_string().bytes()),
        (Value::String(text), _) => quote(&text.as_bytes(), bounds, out)?,
        (Value::Table(table), _) => {
            let depth = depth.checked_sub(1);
            let depth = depth.ok_or_else(|| cannot_serialise("table: excessive nesting"))?;
            write_table(table, depth, bounds, out)?;
        }
        (other, _) => {
            let what = format!("{}: type not supported", other.type_name());
            return Err(cannot_serialise(&what));
        }
    }
    bounds.check_size(out.len())
}

/// Appends a table as an array if all its keys are positive integers, or else as an object. An
/// empty table is an object.
fn write_table(
    table: &Table,
    depth: usize,
    bounds: &Bounds,
    out: &mut Vec<u8>,
) -> mlua::Result<()> {
    // `len` is the highest index, or `None` once a key is not an index.
    let mut len = Some(0);
    let mut count = 0;
    table.for_each(|key: Value, _: Value| {
        let index = key.as_integer().filter(|index| *index > 0);
        len = len.zip(index).map(|(len, index)| index.max(len));
        count += 1;
        bounds.check()
    })?;

    if let Some(len) = len.filter(|len| *len > 0) {
        // Holes become nulls. As in Redis, a long array that is mostly holes is refused.
        if len > 10 && len > 2 * count {
            return Err(cannot_serialise("table: excessively sparse array"));
        }
        for index in 1..=len {
            out.push(if index == 1 { b'[' } else { b',' });
            write(&table.raw_get(index)?, depth, bounds, out)?;
        }
        out.push(b']');
        return Ok(());
    }

    out.push(b'{');
    let start = out.len();
    table.for_each(|key: Value, value: Value| {
        if out.len() > start {
            out.push(b',');
        }
        match (&key, number(&key)) {
            (Value::String(name), _) => quote(&name.as_bytes(), bounds, out)?,
            (_, Some(number)) => quote(decimal(number, FLOAT_DIGITS).as_bytes(), bounds, out)?,
            _ => return Err(cannot_serialise("table: key must be a number or string")),
        }
        out.push(b':');
        write(&value, depth, bounds, out)
    })?;
    out.push(b'}');
    Ok(())
}

/// Appends `text` as a JSON string. Bytes above ASCII are copied as they are.
fn quote(text: &[u8], bounds: &Bounds, out: &mut Vec<u8>) -> mlua::Result<()> {
    const DIGITS: &[u8; 16] = b"0123456789abcdef";
    out.push(b'"');
    for (index, byte) in text.iter().enumerate() {
        // Escaping can make a string six times as long, so the limits are checked along the way.
        if index % 4096 == 4095 {
            bounds.check()?;
            bounds.check_size(out.len())?;
        }
        match *byte {
            b'"' | b'\\' | b'/' => out.extend([b'\\', *byte]),
            0x08 => out.extend(b"\\b"),
            b'\t' => out.extend(b"\\t"),
            b'\n' => out.extend(b"\\n"),
            0x0c => out.extend(b"\\f"),
            b'\r' => out.extend(b"\\r"),
            ..0x20 | 0x7f => {
                out.extend(b"\\u00");
                out.extend([byte >> 4, byte & 15].map(|nibble| DIGITS[usize::from(nibble)]));
            }
            plain => out.push(plain),
        }
    }
    out.push(b'"');
    Ok(())
}

fn cannot_serialise(what: &str) -> Error {
    Error::runtime(format!("Cannot serialise {what}"))
}
