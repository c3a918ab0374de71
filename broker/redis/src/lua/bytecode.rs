//! Decides from a script's bytecode whether it can modify the environment that scripts share.
//!
//! To do so, it must assign to a global or get hold of a shared table. Libraries contain no tables, and only
//! `getmetatable` returns a shared one. So a script is harmless if it uses libraries only as in `redis.call`, where the
//! field replaces the library in its register at once.
//!
//! The input is the output of Lua 5.1's `lua_dump` in this process, so integers have the native size and byte order.

use bytes::Buf;

/// The globals that are shared tables, except `_G`.
pub(super) const LIBRARIES: [&str; 8] = ["bit", "cjson", "cmsgpack", "math", "redis", "string", "struct", "table"];

const HEADER_BYTES: usize = 12;
/// Two line numbers, and one byte each for upvalues, parameters, the vararg flag and the stack size.
const FUNCTION_HEADER_BYTES: usize = 12;

const LOADK: u32 = 1;
const GETGLOBAL: u32 = 5;
const GETTABLE: u32 = 6;
const SETGLOBAL: u32 = 7;

/// Returns false if in doubt.
pub(super) fn only_reads_environment(dump: &[u8]) -> bool {
    let mut rest = dump.get(HEADER_BYTES..).unwrap_or_default();
    check_function(&mut rest).is_some() && rest.is_empty()
}

#[derive(Clone, Copy)]
struct Instruction {
    opcode: u32,
    /// The register that is written.
    target: u32,
    /// For `GETTABLE`, the register of the table.
    table: u32,
    /// For `GETGLOBAL`, the index of the name.
    constant: usize,
}

/// Consumes a function and those nested in it, whose depth the compiler limits to 200. `None` if one may write.
fn check_function(dump: &mut &[u8]) -> Option<()> {
    let _source = string(dump)?;
    dump.split_off(..FUNCTION_HEADER_BYTES)?;
    let (code, constants) = (list(dump, instruction)?, list(dump, constant)?);
    list(dump, check_function)?;
    let _lines = list(dump, |dump| dump.try_get_u32_ne().ok())?;
    let _locals = list(dump, |dump| string(dump).and(dump.try_get_u64_ne().ok()))?;
    let _upvalues = list(dump, string)?;
    let only_reads = code.iter().enumerate().all(|(index, it)| match it.opcode {
        SETGLOBAL => false,
        GETGLOBAL => match constants.get(it.constant).copied() {
            None | Some(b"_G" | b"getmetatable") => false,
            Some(name) if LIBRARIES.iter().any(|library| library.as_bytes() == name) => {
                is_replaced_by_field(it.target, &code[index + 1..])
            }
            Some(_) => true,
        },
        _ => true,
    });
    only_reads.then_some(())
}

fn is_replaced_by_field(register: u32, following: &[Instruction]) -> bool {
    // In a function with more than 256 constants, the field's name is loaded first.
    let next = following.iter().find(|it| it.opcode != LOADK);
    next.is_some_and(|it| it.opcode == GETTABLE && it.table == register && it.target == register)
}

fn list<'d, T>(dump: &mut &'d [u8], item: fn(&mut &'d [u8]) -> Option<T>) -> Option<Vec<T>> {
    (0..dump.try_get_u32_ne().ok()?).map(|_| item(dump)).collect()
}

fn instruction(dump: &mut &[u8]) -> Option<Instruction> {
    dump.try_get_u32_ne().ok().map(|word| Instruction {
        opcode: word & 0x3F,
        target: word >> 6 & 0xFF,
        table: word >> 23,
        constant: (word >> 14) as usize,
    })
}

/// The bytes of a nil, boolean, number or string.
fn constant<'d>(dump: &mut &'d [u8]) -> Option<&'d [u8]> {
    match dump.try_get_u8().ok()? {
        0 => Some(&[]),
        1 => dump.split_off(..1),
        3 => dump.split_off(..size_of::<f64>()),
        4 => string(dump),
        _ => None,
    }
}

/// A string without its terminating NUL byte.
fn string<'d>(dump: &mut &'d [u8]) -> Option<&'d [u8]> {
    let len = dump.try_get_uint_ne(size_of::<usize>()).ok()? as usize;
    dump.split_off(..len)?.get(..len.saturating_sub(1))
}
