//! Lua's `string.find`, `match`, `gmatch` and `gsub`, reimplemented on the [bounded
//! matcher](super::pattern).
//!
//! Lua's own versions cannot be interrupted, so the sandbox (`prelude.lua`) replaces them with
//! these. Offsets in Rust count from 0, and positions in Lua from 1.

use core::ops::Range;
use std::rc::Rc;

use mlua::{Error, IntoLua, Lua, LuaString, MultiValue, Table, Value};

use super::bounds::Bounds;
use super::pattern::{Capture, Matcher};

/// A string function. It takes a matcher for the text, the pattern, and up to two more arguments,
/// whose meaning depends on the function. It returns all its Lua results.
type Function = fn(&Lua, Matcher<'_>, &[u8], [Value; 2]) -> Results;
type Results = mlua::Result<Vec<Value>>;

/// Builds a table of the four functions, for the prelude.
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
        let call = move |lua: &Lua, arguments: (LuaString, LuaString, Value, Value)| {
            let (text, pattern, third, fourth) = arguments;
            let text = text.as_bytes();
            let matcher = Matcher::new(&text, &bounds);
            function(lua, matcher, &pattern.as_bytes(), [third, fourth]).map(MultiValue::from_vec)
        };
        library.set(name, lua.create_function(call)?)?;
    }
    Ok(library)
}

/// `string.find(text, pattern, init, plain)`: the first and last position of the first match,
/// followed by its captures.
fn find(lua: &Lua, mut matcher: Matcher<'_>, pattern: &[u8], [init, plain]: [Value; 2]) -> Results {
    let start = start_offset(lua, init, matcher.text.len())?;

    // Like Lua, use a plain substring search if asked to, or if the pattern has no special byte.
    let is_special = |byte: &u8| b"^$*+?.([%-".contains(byte);
    let found = if is_true(&plain) || !pattern.iter().any(is_special) {
        let offset = memchr::memmem::find(&matcher.text[start..], pattern);
        offset.map(|offset| start + offset..start + offset + pattern.len())
    } else {
        search(&mut matcher, pattern, start)?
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

/// `string.match(text, pattern, init)`: the captures of the first match.
fn first_match(
    lua: &Lua,
    mut matcher: Matcher<'_>,
    pattern: &[u8],
    [init, _]: [Value; 2],
) -> Results {
    let start = start_offset(lua, init, matcher.text.len())?;
    match search(&mut matcher, pattern, start)? {
        Some(found) => captures(lua, &matcher, found),
        None => Ok(vec![Value::Nil]),
    }
}

/// One step of the prelude's `string.gmatch`, from the offset in the third argument. Returns the
/// offset for the next step followed by the captures, or nothing if there is no further match.
fn next_match(
    lua: &Lua,
    mut matcher: Matcher<'_>,
    pattern: &[u8],
    [start, _]: [Value; 2],
) -> Results {
    let Some(found) = matcher.find(pattern, lua.unpack(start)?..matcher.text.len() + 1)? else {
        return Ok(Vec::new());
    };

    // After an empty match, skip one byte, or the next step would find the same match.
    let mut values = vec![(found.end + usize::from(found.is_empty())).into_lua(lua)?];
    values.extend(captures(lua, &matcher, found)?);
    Ok(values)
}

/// `string.gsub(text, pattern, replacement, count)`: the text with its matches replaced, and the
/// number of matches.
fn replace(
    lua: &Lua,
    mut matcher: Matcher<'_>,
    pattern: &[u8],
    [replacement, limit]: [Value; 2],
) -> Results {
    let Matcher { text, bounds, .. } = matcher;
    let count_max = lua.unpack::<Option<i64>>(limit)?.unwrap_or(i64::MAX);
    // A string or a number is a template. Any other replacement is looked up or called.
    let template = lua.coerce_string(replacement.clone())?;

    let mut out = Vec::new();
    // The text before this offset has been copied to `out`, or replaced.
    let mut copied = 0;
    let mut start = 0;
    let mut count = 0;
    // A pattern that is anchored with `^` matches at most once.
    while count < count_max
        && start <= text.len()
        && (count == 0 || !pattern.starts_with(b"^"))
        && let Some(found) = search(&mut matcher, pattern, start)?
    {
        out.extend(&text[copied..found.start]);
        copied = found.end;
        // After an empty match, skip one byte, or the same match would be found again.
        start = found.end + usize::from(found.is_empty());
        count += 1;
        match &template {
            Some(template) => expand_template(&template.as_bytes(), &mut matcher, found, &mut out)?,
            None => bounds.nest(|| look_up(lua, &replacement, &mut matcher, found, &mut out))?,
        }
        bounds.check()?;
        bounds.check_size(out.len())?;
    }

    out.extend(&text[copied..]);
    let replaced = Value::String(lua.create_string(out)?);
    Ok(vec![replaced, Value::Integer(count)])
}

/// Appends the replacement for one match from a template, in which `%1` to `%9` stand for the
/// captures, and `%0` for the whole match.
fn expand_template(
    mut template: &[u8],
    matcher: &mut Matcher<'_>,
    found: Range<usize>,
    out: &mut Vec<u8>,
) -> mlua::Result<()> {
    loop {
        matcher.spend(1)?;
        matcher.bounds.check_size(out.len())?;
        template = match template {
            [] => return Ok(()),
            [b'%', digit @ b'0'..=b'9', rest @ ..] => {
                let index = usize::from(digit.wrapping_sub(b'1'));
                match matcher.captures.get(index) {
                    Some(Capture::Text(part)) => out.extend(&matcher.text[part.clone()]),
                    Some(Capture::Position(at)) => out.extend((at + 1).to_string().bytes()),
                    Some(Capture::Open(_)) => return Err(Error::runtime("unfinished capture")),
                    // `%0` has wrapped to an index that no capture has. `%1` is the whole match too
                    // if the pattern has no captures.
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

/// Appends the replacement that `source`, a table or a function, gives for one match. If the result
/// is `nil` or `false`, the match is kept.
fn look_up(
    lua: &Lua,
    source: &Value,
    matcher: &mut Matcher<'_>,
    found: Range<usize>,
    out: &mut Vec<u8>,
) -> mlua::Result<()> {
    if source.is_table() {
        // Only the first capture is the key, so it is not an error if a later one is unfinished.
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
    let message = format!("invalid replacement value (a {})", value.type_name());
    let text = lua.coerce_string(value)?;
    out.extend(
        text.ok_or_else(|| Error::runtime(message))?
            .as_bytes()
            .iter(),
    );
    Ok(())
}

/// Finds the first match at or after `start`, or only at `start` if the pattern begins with `^`.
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

/// The captures of a match as Lua values, or the whole match if the pattern has none.
fn captures(lua: &Lua, matcher: &Matcher<'_>, found: Range<usize>) -> Results {
    let value = |capture: &Capture| match capture {
        Capture::Text(part) => lua
            .create_string(&matcher.text[part.clone()])?
            .into_lua(lua),
        Capture::Position(at) => (at + 1).into_lua(lua),
        Capture::Open(_) => Err(Error::runtime("unfinished capture")),
    };
    if matcher.captures.is_empty() {
        Ok(vec![value(&Capture::Text(found))?])
    } else {
        matcher.captures.iter().map(value).collect()
    }
}

/// Converts a Lua position, which counts from 1, or from the end if it is negative, to an offset of
/// at most `len`.
fn start_offset(lua: &Lua, position: Value, len: usize) -> mlua::Result<usize> {
    Ok(match lua.unpack::<Option<isize>>(position)?.unwrap_or(1) {
        position @ ..0 => len.saturating_add_signed(position),
        position => position.unsigned_abs().saturating_sub(1).min(len),
    })
}

/// Whether Lua treats the value as true in a condition.
fn is_true(value: &Value) -> bool {
    !matches!(value, Value::Nil | Value::Boolean(false))
}
