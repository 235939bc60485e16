//! `string.find`, `match`, `gmatch` and `gsub` of scripts, on [patterns](super::pattern) that are bounded.

use core::ops::Range;
use std::rc::Rc;

use mlua::{Error, IntoLua, Lua, LuaString, MultiValue, Table, Value};

use super::bounds::Bounds;
use super::pattern::{Capture, Matcher};

/// A text, a pattern, and what else a function takes.
type Arguments = (LuaString, LuaString, Value, Value);
type Function = fn(&Lua, &Bounds, Arguments) -> mlua::Result<Vec<Value>>;

pub(super) fn library(lua: &Lua, bounds: &Rc<Bounds>) -> mlua::Result<Table> {
    let library = lua.create_table()?;
    let functions: [(&str, Function); 4] = [
        ("find", find),
        ("match", first_match),
        ("next_match", next_match),
        ("gsub", replace),
    ];
    for (name, function) in functions {
        let bounds = Rc::clone(bounds);
        let call =
            move |lua: &Lua, arguments| function(lua, &bounds, arguments).map(MultiValue::from_vec);
        library.set(name, lua.create_function(call)?)?;
    }
    Ok(library)
}

/// Where the first match begins and ends, and its captures.
fn find(lua: &Lua, bounds: &Bounds, arguments: Arguments) -> mlua::Result<Vec<Value>> {
    let (text, pattern) = (arguments.0.as_bytes(), arguments.1.as_bytes());
    let start = start(lua, arguments.2, text.len())?;
    let mut matcher = Matcher::new(&text, bounds);
    let is_special = |byte: &u8| b"^$*+?.([%-".contains(byte);
    let found = if is_true(&arguments.3) || !pattern.iter().any(is_special) {
        let offset = memchr::memmem::find(&text[start..], &pattern);
        offset.map(|offset| start + offset..start + offset + pattern.len())
    } else {
        search(&mut matcher, &pattern, start)?
    };
    let Some(found) = found else {
        return Ok(vec![Value::Nil]);
    };
    let mut values = vec![(found.start + 1).into_lua(lua)?, found.end.into_lua(lua)?];
    if !matcher.captures.is_empty() {
        values.extend(captures(lua, &matcher, found)?);
    }
    Ok(values)
}

fn first_match(lua: &Lua, bounds: &Bounds, arguments: Arguments) -> mlua::Result<Vec<Value>> {
    let (text, pattern) = (arguments.0.as_bytes(), arguments.1.as_bytes());
    let mut matcher = Matcher::new(&text, bounds);
    match search(&mut matcher, &pattern, start(lua, arguments.2, text.len())?)? {
        Some(found) => captures(lua, &matcher, found),
        None => Ok(vec![Value::Nil]),
    }
}

/// A step of `gmatch` from an offset: where the next one begins, and the captures.
fn next_match(lua: &Lua, bounds: &Bounds, arguments: Arguments) -> mlua::Result<Vec<Value>> {
    let (text, pattern) = (arguments.0.as_bytes(), arguments.1.as_bytes());
    let mut matcher = Matcher::new(&text, bounds);
    let Some(found) = matcher.find(&pattern, lua.unpack(arguments.2)?..text.len() + 1)? else {
        return Ok(Vec::new());
    };
    let mut values = vec![(found.end + usize::from(found.is_empty())).into_lua(lua)?];
    values.extend(captures(lua, &matcher, found)?);
    Ok(values)
}

/// The text with its matches replaced, and how many they were.
fn replace(lua: &Lua, bounds: &Bounds, arguments: Arguments) -> mlua::Result<Vec<Value>> {
    let (text, pattern) = (arguments.0.as_bytes(), arguments.1.as_bytes());
    let count_max = lua.unpack::<Option<i64>>(arguments.3)?.unwrap_or(i64::MAX);
    let template = lua.coerce_string(arguments.2.clone())?;
    let mut matcher = Matcher::new(&text, bounds);
    let (mut out, mut copied, mut start, mut count) = (Vec::new(), 0, 0, 0);
    while count < count_max
        && start <= text.len()
        && (count == 0 || !pattern.starts_with(b"^"))
        && let Some(found) = search(&mut matcher, &pattern, start)?
    {
        out.extend(&text[copied..found.start]);
        (copied, start) = (found.end, found.end + usize::from(found.is_empty()));
        count += 1;
        match &template {
            Some(template) => fill(&template.as_bytes(), &mut matcher, found, bounds, &mut out)?,
            None => bounds.nest(|| look_up(lua, &arguments.2, &mut matcher, found, &mut out))?,
        }
        bounds.check()?;
        bounds.fit(out.len())?;
    }
    out.extend(&text[copied..]);
    let replaced = Value::String(lua.create_string(out)?);
    Ok(vec![replaced, Value::Integer(count)])
}

/// Appends a text in which `%1` stands for the first capture, and `%0` for the match.
fn fill(
    mut template: &[u8],
    matcher: &mut Matcher<'_>,
    found: Range<usize>,
    bounds: &Bounds,
    out: &mut Vec<u8>,
) -> mlua::Result<()> {
    loop {
        matcher.spend(1)?;
        bounds.fit(out.len())?;
        template = match template {
            [] => return Ok(()),
            [b'%', digit @ b'0'..=b'9', rest @ ..] => {
                let index = usize::from(digit.wrapping_sub(b'1'));
                match matcher.captures.get(index) {
                    Some(Capture::Text(part)) => out.extend(&matcher.text[part.clone()]),
                    Some(Capture::Position(at)) => out.extend((at + 1).to_string().bytes()),
                    Some(Capture::Open(_)) => return Err(Error::runtime("unfinished capture")),
                    None if *digit <= b'1' => out.extend(&matcher.text[found.clone()]),
                    None => return Err(Error::runtime("invalid capture index")),
                }
                rest
            }
            [b'%', plain, rest @ ..] | [plain, rest @ ..] => {
                out.push(*plain);
                rest
            }
        };
    }
}

/// Appends what a table or a function has for a match, or the match if it has nothing.
fn look_up(
    lua: &Lua,
    source: &Value,
    matcher: &mut Matcher<'_>,
    found: Range<usize>,
    out: &mut Vec<u8>,
) -> mlua::Result<()> {
    if source.is_table() {
        // The others may be unfinished.
        matcher.captures.truncate(1);
    }
    let captures = captures(lua, matcher, found.clone())?;
    let value: Value = match source {
        Value::Table(table) => table.get(captures.into_iter().next())?,
        Value::Function(function) => function.call(MultiValue::from_vec(captures))?,
        _ => return Err(Error::runtime("string/function/table expected")),
    };
    if !is_true(&value) {
        out.extend(&matcher.text[found]);
        return Ok(());
    }
    let wrong = format!("invalid replacement value (a {})", value.type_name());
    let text = lua.coerce_string(value)?;
    out.extend(text.ok_or_else(|| Error::runtime(wrong))?.as_bytes().iter());
    Ok(())
}

/// The first match from a place on; only at that place if the pattern begins with `^`.
fn search(
    matcher: &mut Matcher<'_>,
    pattern: &[u8],
    start: usize,
) -> mlua::Result<Option<Range<usize>>> {
    match pattern.strip_prefix(b"^") {
        Some(rest) => matcher.find(rest, start..start + 1),
        None => matcher.find(pattern, start..matcher.text.len() + 1),
    }
}

/// The captures of a match, or the match if there are none.
fn captures(lua: &Lua, matcher: &Matcher<'_>, found: Range<usize>) -> mlua::Result<Vec<Value>> {
    let value = |capture: &Capture| match capture {
        Capture::Text(part) => lua
            .create_string(&matcher.text[part.clone()])?
            .into_lua(lua),
        Capture::Position(at) => (at + 1).into_lua(lua),
        Capture::Open(_) => Err(Error::runtime("unfinished capture")),
    };
    match matcher.captures.is_empty() {
        true => Ok(vec![value(&Capture::Text(found))?]),
        false => matcher.captures.iter().map(value).collect(),
    }
}

/// The offset of a position that counts from 1, or from the end if it is negative.
fn start(lua: &Lua, position: Value, len: usize) -> mlua::Result<usize> {
    Ok(match lua.unpack::<Option<isize>>(position)?.unwrap_or(1) {
        position @ ..0 => len.saturating_add_signed(position),
        position => position.unsigned_abs().saturating_sub(1).min(len),
    })
}

fn is_true(value: &Value) -> bool {
    !matches!(value, Value::Nil | Value::Boolean(false))
}
