//! JSON to encode. It is parsed one level at a time, so numbers keep all their digits until their type is known.

use std::collections::BTreeMap;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde::Deserialize;
use serde_json::value::RawValue;

use crate::validation_error::{Result, clipped, invalid_json, mismatch};
use crate::{ValidationError, WorkBudget};

/// What it costs to keep a member or an element.
const PART_STEPS: u64 = 8;

/// The text of a JSON value.
#[derive(Debug, Clone, Copy)]
pub(crate) struct JsonInput<'j>(&'j str);

impl<'j> JsonInput<'j> {
    pub(crate) const NULL: JsonInput<'static> = JsonInput("null");

    pub(crate) fn of(json: &'j [u8], budget: &mut WorkBudget) -> Result<Self> {
        budget.spend_on(json.len())?;
        let raw = serde_json::from_slice::<&RawValue>(json);
        raw.map(|raw| JsonInput(raw.get())).map_err(invalid_json)
    }

    pub(crate) fn json(self) -> &'j str {
        self.0
    }

    pub(crate) fn is_null(self) -> bool {
        self.0 == "null"
    }

    pub(crate) fn is_text(self) -> bool {
        self.0.starts_with('"')
    }

    /// Of several members with one name the last counts.
    pub(crate) fn members(self, budget: &mut WorkBudget) -> Result<BTreeMap<String, JsonInput<'j>>> {
        budget.spend_on(self.0.len())?;
        let members: BTreeMap<String, &RawValue> = self.read("an object")?;
        budget.spend(PART_STEPS * members.len() as u64)?;
        Ok(members
            .into_iter()
            .map(|(name, raw)| (name, JsonInput(raw.get())))
            .collect())
    }

    pub(crate) fn elements(self, budget: &mut WorkBudget) -> Result<Vec<JsonInput<'j>>> {
        budget.spend_on(self.0.len())?;
        let elements: Vec<&RawValue> = self.read("an array")?;
        budget.spend(PART_STEPS * elements.len() as u64)?;
        Ok(elements.into_iter().map(|raw| JsonInput(raw.get())).collect())
    }

    pub(crate) fn boolean(self) -> Result<bool> {
        self.read("true or false")
    }

    pub(crate) fn text(self) -> Result<String> {
        self.read("a string")
    }

    pub(crate) fn bytes(self) -> Result<Vec<u8>> {
        let bytes = self.text().ok().and_then(|text| BASE64_STANDARD.decode(text).ok());
        bytes.ok_or_else(|| self.is_not("valid base64"))
    }

    /// Also one that is written as `7.0` or `1e3`.
    pub(crate) fn whole<N: TryFrom<i128>>(self) -> Result<N> {
        let number = self.scaled(0).and_then(|number| N::try_from(number).ok());
        number.ok_or_else(|| self.is_not(&format!("an integer of type {}", std::any::type_name::<N>())))
    }

    /// The number times ten to this power, if that is a whole one.
    pub(crate) fn scaled(self, scale: usize) -> Option<i128> {
        let (digits, power) = self.0.split_once(['e', 'E']).unwrap_or((self.0, "0"));
        let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
        let digits = [whole, fraction].concat();
        let kept = digits.trim_end_matches('0');
        if matches!(kept, "" | "-") {
            return Some(0);
        }
        let zeros = (digits.len() - kept.len()) as i64;
        let power = i64::from(power.parse::<i32>().ok()?) + scale as i64 + zeros - fraction.len() as i64;
        let factor = 10i128.checked_pow(u32::try_from(power).ok()?)?;
        kept.parse::<i128>().ok()?.checked_mul(factor)
    }

    /// Those that are not finite are text.
    pub(crate) fn double(self) -> Result<f64> {
        match self.0 {
            r#""NaN""# => Ok(f64::NAN),
            r#""Infinity""# => Ok(f64::INFINITY),
            r#""-Infinity""# => Ok(f64::NEG_INFINITY),
            number => {
                let number = number.parse().ok().filter(|number: &f64| number.is_finite());
                number.ok_or_else(|| self.is_not("a number"))
            }
        }
    }

    pub(crate) fn float(self) -> Result<f32> {
        let wide = self.double()?;
        // Of the text, so that it is rounded once.
        let narrow = self.0.parse().unwrap_or(wide as f32);
        match narrow.is_finite() == wide.is_finite() {
            true => Ok(narrow),
            false => Err(self.is_not("a number in the range of a float")),
        }
    }

    /// A moment, in nanoseconds since 1970.
    pub(crate) fn moment(self) -> Result<i128> {
        let at = self.text().ok().and_then(|text| text.parse::<jiff::Timestamp>().ok());
        at.map(|at| at.as_nanosecond())
            .ok_or_else(|| self.is_not("a time such as 2030-01-31T12:00:00Z"))
    }

    pub(crate) fn is_not(self, wanted: &str) -> ValidationError {
        mismatch(format!("{} is not {wanted}", clipped(self.0)))
    }

    fn read<T: Deserialize<'j>>(self, wanted: &str) -> Result<T> {
        serde_json::from_str(self.0).map_err(|_| self.is_not(wanted))
    }
}

/// A member that would be lost.
pub(crate) fn no_such_field(name: &str) -> ValidationError {
    mismatch("the schema has no such field").inside(name)
}
