//! When rows end, as commands say it: in seconds or milliseconds, from now on or since 1970.

use bytes::Bytes;

use super::number::whole;
use super::rows::Halt;

pub(super) const NO_NUMBER: &str = "ERR value is not an integer or out of range";

/// How a time is told.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Unit {
    /// Else milliseconds.
    pub(super) is_seconds: bool,
    /// Since 1970; else from now on.
    pub(super) is_absolute: bool,
}

impl Unit {
    pub(super) const EX: Unit = Unit::new(true, false);
    pub(super) const PX: Unit = Unit::new(false, false);
    pub(super) const EXAT: Unit = Unit::new(true, true);
    pub(super) const PXAT: Unit = Unit::new(false, true);

    const fn new(is_seconds: bool, is_absolute: bool) -> Unit {
        Unit {
            is_seconds,
            is_absolute,
        }
    }

    /// The unit of an option of `SET` and `GETEX`.
    pub(super) fn of_option(option: &[u8]) -> Option<Unit> {
        let known = [
            (&b"EX"[..], Unit::EX),
            (b"PX", Unit::PX),
            (b"EXAT", Unit::EXAT),
            (b"PXAT", Unit::PXAT),
        ];
        let found = known.iter().find(|(name, _)| option.eq_ignore_ascii_case(name));
        found.map(|(_, unit)| *unit)
    }

    /// The end that a number says, in milliseconds since 1970. It can have passed.
    pub(super) fn end(self, number: &[u8], now_ms: i64, command: &str) -> Result<i64, Halt> {
        let number = whole(number).ok_or(NO_NUMBER)?;
        let ms = match self.is_seconds {
            true => number.checked_mul(1_000),
            false => Some(number),
        };
        let end = match self.is_absolute {
            true => ms,
            false => ms.and_then(|ms| ms.checked_add(now_ms)),
        };
        end.ok_or_else(|| invalid(command))
    }

    /// The same where the number has to be more than nothing.
    pub(super) fn end_of_new(self, number: &[u8], now_ms: i64, command: &str) -> Result<i64, Halt> {
        let end = self.end(number, now_ms, command)?;
        match whole(number) {
            Some(1..) => Ok(end),
            _ => Err(invalid(command)),
        }
    }
}

fn invalid(command: &str) -> Halt {
    Halt::Error(format!("ERR invalid expire time in '{command}' command").into())
}

/// What `EXPIRE` and its like ask of the end that a row has.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct OnlyIf {
    has_none: bool,
    has_one: bool,
    later: bool,
    earlier: bool,
}

impl OnlyIf {
    pub(super) fn read(options: &[Bytes]) -> Result<Self, Halt> {
        let mut only_if = OnlyIf::default();
        for option in options {
            let field = match option.to_ascii_uppercase().as_slice() {
                b"NX" => &mut only_if.has_none,
                b"XX" => &mut only_if.has_one,
                b"GT" => &mut only_if.later,
                b"LT" => &mut only_if.earlier,
                _ => {
                    let option = String::from_utf8_lossy(&option[..option.len().min(128)]);
                    return Err(Halt::Error(format!("ERR Unsupported option {option}").into()));
                }
            };
            *field = true;
        }
        if only_if.has_none && (only_if.has_one || only_if.later || only_if.earlier) {
            return Err("ERR NX and XX, GT or LT options at the same time are not compatible".into());
        }
        if only_if.later && only_if.earlier {
            return Err("ERR GT and LT options at the same time are not compatible".into());
        }
        Ok(only_if)
    }

    /// Whether a row that ends then, or never, may get this end. Never is later than any end.
    pub(super) fn allows(self, current: Option<i64>, end: i64) -> bool {
        !(self.has_none && current.is_some()
            || self.has_one && current.is_none()
            || self.later && current.is_none_or(|current| end <= current)
            || self.earlier && current.is_some_and(|current| end >= current))
    }
}
