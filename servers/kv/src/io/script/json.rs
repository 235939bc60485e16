//! The library `cjson` of scripts: `encode`, `decode` and `null`.

use std::rc::Rc;

use mlua::{Error, Lua, LuaString, Table, Value};
use serde_json::Value as Json;

use super::bounds::Bounds;
use super::convert::{decimal, number};

/// How deep tables may nest; one may contain itself.
const DEPTH_MAX: usize = 100;

/// A text that is being decoded takes up to so many times its length.
const GROWTH_MAX: usize = 16;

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
    let decode = move |lua: &Lua, text: LuaString| {
        let text = text.as_bytes();
        shared.fit(text.len() * GROWTH_MAX)?;
        let json = serde_json::from_slice(&text).map_err(Error::runtime)?;
        read(lua, json, &shared)
    };
    library.set("decode", lua.create_function(decode)?)?;
    Ok(library)
}

fn read(lua: &Lua, json: Json, bounds: &Bounds) -> mlua::Result<Value> {
    bounds.check()?;
    Ok(match json {
        Json::Null => Value::NULL,
        Json::Bool(is) => Value::Boolean(is),
        Json::Number(number) => Value::Number(number.as_f64().unwrap_or_default()),
        Json::String(text) => Value::String(lua.create_string(text)?),
        Json::Array(items) => {
            let list = lua.create_table_with_capacity(items.len(), 0)?;
            for (item, index) in items.into_iter().zip(1..) {
                list.raw_seti(index, read(lua, item, bounds)?)?;
            }
            Value::Table(list)
        }
        Json::Object(fields) => {
            let map = lua.create_table()?;
            for (name, value) in fields {
                map.raw_set(name, read(lua, value, bounds)?)?;
            }
            Value::Table(map)
        }
    })
}

/// Strings of Lua are bytes, which pass as they are: so no writer of JSON for Rust's strings will do.
fn write(value: &Value, depth: usize, bounds: &Bounds, out: &mut Vec<u8>) -> mlua::Result<()> {
    bounds.check()?;
    match (value, number(value)) {
        (_, Some(number)) if number.is_finite() => out.extend(decimal(number, 14).bytes()),
        (_, Some(_)) => return Err(unfit("number: must not be NaN or Inf")),
        (Value::Nil | Value::LightUserData(_), _) => out.extend(b"null"),
        (Value::Boolean(is), _) => out.extend(is.to_string().bytes()),
        (Value::String(text), _) => quote(&text.as_bytes(), out),
        (Value::Table(table), _) => {
            let depth = depth.checked_sub(1);
            let depth = depth.ok_or_else(|| unfit("table: excessive nesting"))?;
            write_table(table, depth, bounds, out)?;
        }
        (other, _) => return Err(unfit(&format!("{}: type not supported", other.type_name()))),
    }
    bounds.fit(out.len())
}

/// A table is an array if all its keys are positive whole numbers.
fn write_table(
    table: &Table,
    depth: usize,
    bounds: &Bounds,
    out: &mut Vec<u8>,
) -> mlua::Result<()> {
    let (mut len, mut count) = (Some(0), 0);
    table.for_each(|key: Value, _: Value| {
        let index = key.as_integer().filter(|index| *index > 0);
        len = len.zip(index).map(|(len, index)| index.max(len));
        count += 1;
        bounds.check()
    })?;
    if let Some(len) = len.filter(|len| *len > 0) {
        if len > 10 && len > 2 * count {
            return Err(unfit("table: excessively sparse array"));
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
            (Value::String(name), _) => quote(&name.as_bytes(), out),
            (_, Some(number)) => quote(decimal(number, 14).as_bytes(), out),
            _ => return Err(unfit("table: key must be a number or string")),
        }
        out.push(b':');
        write(&value, depth, bounds, out)
    })?;
    out.push(b'}');
    Ok(())
}

fn quote(text: &[u8], out: &mut Vec<u8>) {
    const DIGITS: &[u8; 16] = b"0123456789abcdef";
    out.push(b'"');
    for byte in text {
        match *byte {
            b'"' | b'\\' | b'/' => out.extend([b'\\', *byte]),
            0x08 => out.extend(b"\\b"),
            b'\t' => out.extend(b"\\t"),
            b'\n' => out.extend(b"\\n"),
            0x0c => out.extend(b"\\f"),
            b'\r' => out.extend(b"\\r"),
            ..0x20 | 0x7f => {
                out.extend(b"\\u00");
                out.extend([byte >> 4, byte & 15].map(|half| DIGITS[usize::from(half)]));
            }
            plain => out.push(plain),
        }
    }
    out.push(b'"');
}

fn unfit(what: &str) -> Error {
    Error::runtime(format!("Cannot serialise {what}"))
}
