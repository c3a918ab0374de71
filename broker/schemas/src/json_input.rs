//! JSON to encode. It is parsed one level at a time, so numbers keep all their digits until their type is known.

use std::collections::BTreeMap;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde::Deserialize;
use serde_json::value::RawValue;

use crate::calendar::parse_timestamp;
use crate::validation_error::{Result, invalid_json, mismatch, truncate_for_error};
use crate::{ValidationError, WorkBudget};

/// Budget cost of storing one object member or array element.
const ELEMENT_COST: u64 = 8;

/// An exponent adds at most this many zeros to an integer.
const MAX_ZEROS: usize = 1000;

/// The text of a JSON value.
#[derive(Debug, Clone, Copy)]
pub(crate) struct JsonInput<'j>(&'j str);

impl<'j> JsonInput<'j> {
    pub(crate) const NULL: JsonInput<'static> = JsonInput("null");

    pub(crate) fn parse(json: &'j [u8], budget: &mut WorkBudget) -> Result<Self> {
        budget.spend_bytes(json.len())?;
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

    /// If a name is duplicated, the last member wins.
    pub(crate) fn members(self, budget: &mut WorkBudget) -> Result<BTreeMap<String, JsonInput<'j>>> {
        budget.spend_bytes(self.0.len())?;
        let members: BTreeMap<String, &RawValue> = self.read("an object")?;
        budget.spend(ELEMENT_COST * members.len() as u64)?;
        Ok(members
            .into_iter()
            .map(|(name, raw)| (name, JsonInput(raw.get())))
            .collect())
    }

    pub(crate) fn elements(self, budget: &mut WorkBudget) -> Result<Vec<JsonInput<'j>>> {
        budget.spend_bytes(self.0.len())?;
        let elements: Vec<&RawValue> = self.read("an array")?;
        budget.spend(ELEMENT_COST * elements.len() as u64)?;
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
        bytes.ok_or_else(|| self.type_mismatch("valid base64"))
    }

    /// Also accepts forms such as `7.0` and `1e3`.
    pub(crate) fn integer<N: TryFrom<i128>>(self) -> Result<N> {
        let number = self
            .scaled_integer(0)
            .and_then(|digits| N::try_from(digits.parse::<i128>().ok()?).ok());
        number.ok_or_else(|| self.type_mismatch(&format!("an integer of type {}", std::any::type_name::<N>())))
    }

    /// Returns the sign and digits of the number multiplied by 10^`scale`, if the result is an integer.
    pub(crate) fn scaled_integer(self, scale: usize) -> Option<String> {
        if !self.0.starts_with(|first: char| first == '-' || first.is_ascii_digit()) {
            return None;
        }
        let (digits, power) = self.0.split_once(['e', 'E']).unwrap_or((self.0, "0"));
        let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
        let digits = [whole, fraction].concat();
        let kept = digits.trim_end_matches('0');
        if matches!(kept, "" | "-") {
            return Some("0".to_owned());
        }
        let zeros = (digits.len() - kept.len()) as i64;
        let power = i64::from(power.parse::<i32>().ok()?) + scale as i64 + zeros - fraction.len() as i64;
        let zeros = usize::try_from(power).ok().filter(|zeros| *zeros <= MAX_ZEROS)?;
        Some(kept.to_owned() + &"0".repeat(zeros))
    }

    /// NaN and the infinities are given as strings.
    pub(crate) fn double(self) -> Result<f64> {
        match self.0 {
            r#""NaN""# => Ok(f64::NAN),
            r#""Infinity""# => Ok(f64::INFINITY),
            r#""-Infinity""# => Ok(f64::NEG_INFINITY),
            number => {
                let number = number.parse().ok().filter(|number: &f64| number.is_finite());
                number.ok_or_else(|| self.type_mismatch("a number"))
            }
        }
    }

    pub(crate) fn float(self) -> Result<f32> {
        let wide = self.double()?;
        // Parse the text again to avoid double rounding.
        let narrow = self.0.parse().unwrap_or(wide as f32);
        match narrow.is_finite() == wide.is_finite() {
            true => Ok(narrow),
            false => Err(self.type_mismatch("a number in the range of a float")),
        }
    }

    /// Parses a timestamp into nanoseconds since the Unix epoch.
    pub(crate) fn timestamp_nanos(self) -> Result<i128> {
        let at = self.text().ok().and_then(|text| parse_timestamp(&text));
        at.ok_or_else(|| self.type_mismatch("a time such as 2030-01-31T12:00:00Z"))
    }

    pub(crate) fn type_mismatch(self, wanted: &str) -> ValidationError {
        mismatch(format!("{} is not {wanted}", truncate_for_error(self.0)))
    }

    fn read<T: Deserialize<'j>>(self, wanted: &str) -> Result<T> {
        serde_json::from_str(self.0).map_err(|_| self.type_mismatch(wanted))
    }
}

/// The error for a JSON member that has no field in the schema and would be lost.
pub(crate) fn no_such_field(name: &str) -> ValidationError {
    mismatch("the schema has no such field; omit it, or set it to null in a merge").in_field(name)
}
