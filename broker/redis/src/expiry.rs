//! Parses expiry arguments: seconds or milliseconds, relative to now or to the Unix epoch.

use bytes::Bytes;

use super::number::whole;
use super::rows::Halt;

pub(super) const NOT_AN_INTEGER: &str = "ERR value is not an integer or out of range";

/// The unit and origin of an expiry argument.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Unit {
    /// Seconds if true, otherwise milliseconds.
    pub(super) is_seconds: bool,
    /// Relative to the Unix epoch if true, otherwise to now.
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
    pub(super) fn from_option(option: &[u8]) -> Option<Unit> {
        let known = [
            (&b"EX"[..], Unit::EX),
            (b"PX", Unit::PX),
            (b"EXAT", Unit::EXAT),
            (b"PXAT", Unit::PXAT),
        ];
        let found = known.iter().find(|(name, _)| option.eq_ignore_ascii_case(name));
        found.map(|(_, unit)| *unit)
    }

    /// Parses an expiry argument into Unix milliseconds. The result may be in the past.
    pub(super) fn parse_expiry(self, number: &[u8], now_ms: i64, command: &str) -> Result<i64, Halt> {
        let number = whole(number).ok_or(NOT_AN_INTEGER)?;
        let ms = match self.is_seconds {
            true => number.checked_mul(1_000),
            false => Some(number),
        };
        let end = match self.is_absolute {
            true => ms,
            false => ms.and_then(|ms| ms.checked_add(now_ms)),
        };
        end.ok_or_else(|| invalid_expiry_error(command))
    }

    /// Like [`Self::parse_expiry`], but the argument must be positive.
    pub(super) fn parse_positive_expiry(self, number: &[u8], now_ms: i64, command: &str) -> Result<i64, Halt> {
        let end = self.parse_expiry(number, now_ms, command)?;
        match whole(number) {
            Some(1..) => Ok(end),
            _ => Err(invalid_expiry_error(command)),
        }
    }
}

fn invalid_expiry_error(command: &str) -> Halt {
    format!("ERR invalid expire time in '{command}' command").into()
}

/// The `NX`, `XX`, `GT` and `LT` options of the `EXPIRE` commands.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct ExpireCondition {
    nx: bool,
    xx: bool,
    gt: bool,
    lt: bool,
}

impl ExpireCondition {
    pub(super) fn parse(options: &[Bytes]) -> Result<Self, Halt> {
        let mut only_if = ExpireCondition::default();
        for option in options {
            let field = match option.to_ascii_uppercase().as_slice() {
                b"NX" => &mut only_if.nx,
                b"XX" => &mut only_if.xx,
                b"GT" => &mut only_if.gt,
                b"LT" => &mut only_if.lt,
                _ => {
                    let option = String::from_utf8_lossy(&option[..option.len().min(128)]);
                    return Err(format!("ERR Unsupported option {option}").into());
                }
            };
            *field = true;
        }
        if only_if.nx && (only_if.xx || only_if.gt || only_if.lt) {
            return Err("ERR NX and XX, GT or LT options at the same time are not compatible".into());
        }
        if only_if.gt && only_if.lt {
            return Err("ERR GT and LT options at the same time are not compatible".into());
        }
        Ok(only_if)
    }

    /// Whether the expiry may change from `current` to `new`. No expiry counts as infinitely late.
    pub(super) fn allows(self, current: Option<i64>, new: i64) -> bool {
        !(self.nx && current.is_some()
            || self.xx && current.is_none()
            || self.gt && current.is_none_or(|current| new <= current)
            || self.lt && current.is_some_and(|current| new >= current))
    }
}
