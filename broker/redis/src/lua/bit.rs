//! The library `bit`: operations on signed 32-bit integers. The prelude lets `band`, `bor` and `bxor` take any number of arguments.

use mlua::{Lua, Table};

type Binary = fn(i32, i32) -> i32;
type Unary = fn(i32) -> i32;

pub(super) fn library(lua: &Lua) -> mlua::Result<Table> {
    let unary: [(&str, Unary); 3] = [("tobit", |it| it), ("bnot", |it| !it), ("bswap", i32::swap_bytes)];
    let binary: [(&str, Binary); 8] = [
        ("band", |a, b| a & b),
        ("bor", |a, b| a | b),
        ("bxor", |a, b| a ^ b),
        ("lshift", |it, by| it.wrapping_shl(by as u32)),
        ("rshift", |it, by| (it as u32).wrapping_shr(by as u32) as i32),
        ("arshift", |it, by| it.wrapping_shr(by as u32)),
        ("rol", |it, by| it.rotate_left(by as u32)),
        ("ror", |it, by| it.rotate_right(by as u32)),
    ];
    let library = lua.create_table()?;
    for (name, apply) in unary {
        library.raw_set(name, lua.create_function(move |_, it| Ok(apply(to_i32_wrapping(it))))?)?;
    }
    for (name, apply) in binary {
        library.raw_set(
            name,
            lua.create_function(move |_, (it, by)| Ok(apply(to_i32_wrapping(it), to_i32_wrapping(by))))?,
        )?;
    }
    library.raw_set("tohex", lua.create_function(|_, (it, digits)| Ok(to_hex(it, digits)))?)?;
    Ok(library)
}

/// Rounds to an integer and keeps its low 32 bits: the addition moves them to the end of the significand.
fn to_i32_wrapping(number: f64) -> i32 {
    (number + (3_u64 << 51) as f64).to_bits() as i32
}

/// A negative number of digits asks for upper case.
fn to_hex(number: f64, digits: Option<f64>) -> String {
    let digits = digits.map_or(8, to_i32_wrapping);
    let text = format!("{:08x}", to_i32_wrapping(number)).split_off(8 - digits.unsigned_abs().min(8) as usize);
    if digits < 0 { text.to_uppercase() } else { text }
}
