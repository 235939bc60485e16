//! The Lua library `bit`: bitwise operations on 32-bit integers, as in Redis.
//!
//! Lua 5.1 has only floats, so each argument is first reduced to 32 bits, and each result is a
//! signed 32-bit integer. `lua` installs the library in the sandbox.

use mlua::{Lua, Table, Variadic};

type Operator = fn(i32, i32) -> i32;

/// The binary operators. Each is folded over all its arguments from left to right. Shifts use only
/// the low five bits of their count.
const OPERATORS: [(&str, Operator); 8] = [
    ("band", |left, right| left & right),
    ("bor", |left, right| left | right),
    ("bxor", |left, right| left ^ right),
    ("lshift", |bits, by| bits.wrapping_shl(by as u32)),
    ("arshift", |bits, by| bits.wrapping_shr(by as u32)),
    ("rshift", |bits, by| {
        (bits as u32).wrapping_shr(by as u32) as i32
    }),
    ("rol", |bits, by| bits.rotate_left(by as u32)),
    ("ror", |bits, by| bits.rotate_right(by as u32)),
];

/// Builds the table that scripts see as `bit`.
pub(super) fn library(lua: &Lua) -> mlua::Result<Table> {
    let library = lua.create_table()?;
    for (name, operator) in OPERATORS {
        let function = move |_: &Lua, (first, rest): (f64, Variadic<f64>)| {
            Ok(rest.into_iter().map(bits).fold(bits(first), operator))
        };
        library.set(name, lua.create_function(function)?)?;
    }

    // The unary operators. `tobit` only does the reduction to 32 bits.
    let not: fn(i32) -> i32 = |bits| !bits;
    let identity = core::convert::identity;
    for (name, operator) in [
        ("bnot", not),
        ("tobit", identity),
        ("bswap", i32::swap_bytes),
    ] {
        let function = move |_: &Lua, number: f64| Ok(operator(bits(number)));
        library.set(name, lua.create_function(function)?)?;
    }

    library.set("tohex", lua.create_function(hexadecimal)?)?;
    Ok(library)
}

/// Rounds a Lua number to an integer, and keeps its low 32 bits.
fn bits(number: f64) -> i32 {
    number.round_ties_even() as i64 as i32
}

/// `bit.tohex`: the last `count` hexadecimal digits of a number, at most and by default eight. A
/// negative `count` selects upper case.
fn hexadecimal(_: &Lua, (number, count): (f64, Option<f64>)) -> mlua::Result<String> {
    let count = count.map_or(8, bits);
    let mut digits = format!("{:08x}", bits(number));
    if count < 0 {
        digits.make_ascii_uppercase();
    }
    Ok(digits.split_off(8 - count.unsigned_abs().min(8) as usize))
}
