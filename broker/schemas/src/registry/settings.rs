//! Global and per-subject config and mode. A subject inherits the global value of any setting that it does not
//! override.

use serde::Deserialize;
use serde_json::{Value, json};

use super::compatibility::Level;
use super::record::{Key, KeyType};
use super::state::Settings;
use super::{ApiError, Code, Outcome, RequestContext, Result, respond, respond_with_records};

/// Limit on the total number of configs and modes.
const MAX_SETTINGS: usize = 200_000;
const VALID_LEVELS_HINT: &str = "NONE, BACKWARD, FORWARD or FULL, the last three optionally with _TRANSITIVE";
const VALID_MODES_HINT: &str = "READWRITE, READONLY, READONLY_OVERRIDE or IMPORT";

#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub(super) enum Mode {
    Readwrite,
    Readonly,
    /// If set globally, overrides the mode of every subject.
    ReadonlyOverride,
    Import,
}

impl RequestContext<'_> {
    /// Returns a subject's config value, falling back to the global value.
    pub(super) fn config_value(&self, subject: &str, name: &str) -> Option<&Value> {
        [Some(subject), None]
            .into_iter()
            .find_map(|of| self.stored_setting(KeyType::Config, of, name))
    }

    /// Returns the effective mode, or an error if it is read-only.
    pub(super) fn check_writable(&self, subject: Option<&str>) -> Result<Mode> {
        let mode = |of| self.stored_mode(of);
        let overriding = mode(None).filter(|mode| *mode == Mode::ReadonlyOverride);
        match overriding.or(mode(subject)).or(mode(None)).unwrap_or(Mode::Readwrite) {
            Mode::Readonly | Mode::ReadonlyOverride => Err(Code::NotPermitted.because(match subject {
                Some(subject) => format!("Subject '{subject}' is in read-only mode"),
                None => "The registry is in read-only mode".to_owned(),
            })),
            mode => Ok(mode),
        }
    }

    pub(super) fn get_settings(&self, kind: KeyType, subject: Option<&str>) -> Outcome {
        let is_overridden = kind == KeyType::Mode && self.stored_mode(None) == Some(Mode::ReadonlyOverride);
        let subject = subject.filter(|_| !is_overridden);
        match self.request.query_flag("defaultToGlobal") {
            true => respond(self.effective_settings(kind, subject)),
            false => respond(self.subject_settings(kind, subject)?),
        }
    }

    pub(super) fn set_config(&self, subject: Option<&str>) -> Outcome {
        let mut requested: Settings = self.request.body(Code::InvalidLevel)?;
        requested.retain(|_, value| !value.is_null());
        let mut config = self
            .state
            .settings(KeyType::Config, subject)
            .cloned()
            .unwrap_or_default();
        for (name, value) in &mut requested {
            let stored_name = match name.as_str() {
                "compatibility" | "compatibilityLevel" => {
                    *value = uppercase(value);
                    Level::deserialize(&*value).map_err(|_| {
                        Code::InvalidLevel.because(format!("The compatibility level must be {VALID_LEVELS_HINT}"))
                    })?;
                    "compatibilityLevel"
                }
                "normalize" | "validateNewSchemas" if value.is_boolean() => name,
                // An unsupported setting is accepted if it is disabled.
                _ if *value == false || *value == "" => continue,
                _ => {
                    return Err(Code::NotPermitted
                        .because("Only the compatibility, normalize and validateNewSchemas settings are supported"));
                }
            };
            config.insert(stored_name.to_owned(), value.clone());
        }
        if requested.is_empty() {
            return Err(Code::InvalidLevel.because(format!("Set compatibility to {VALID_LEVELS_HINT}")));
        }
        self.check_writable(subject)?;
        self.store_settings(
            "SetSchemaConfig",
            (KeyType::Config, subject),
            config.into(),
            requested.into(),
        )
    }

    pub(super) fn set_mode(&self, subject: Option<&str>) -> Outcome {
        let requested: Settings = self.request.body(Code::InvalidMode)?;
        let name = requested.get("mode").map(uppercase).unwrap_or_default();
        let mode = Mode::deserialize(&name)
            .map_err(|_| Code::InvalidMode.because(format!("The mode must be {VALID_MODES_HINT}")))?;
        let has_schemas = || {
            self.state
                .all_versions()
                .any(|(of, _, it)| !it.is_deleted && subject.is_none_or(|subject| subject == of))
        };
        if mode == Mode::Import
            && self.check_writable(subject) != Ok(mode)
            && !self.request.query_flag("force")
            && has_schemas()
        {
            return Err(Code::NotPermitted.because("Schemas already exist: use force=true to import alongside them"));
        }
        let value = json!({"mode": name});
        self.store_settings("SetSchemaMode", (KeyType::Mode, subject), value.clone(), value)
    }

    /// Responds with the previous settings.
    pub(super) fn delete_settings(&self, kind: KeyType, subject: Option<&str>) -> Outcome {
        let before = self
            .subject_settings(kind, subject)
            .map_err(|_| ApiError::no_subject(subject.unwrap_or_default()))?;
        let what = match kind {
            KeyType::Mode => "DeleteSchemaMode",
            _ => self.check_writable(subject).map(|_| "DeleteSchemaConfig")?,
        };
        let records = self
            .state
            .settings(kind, subject)
            .map(|_| self.state.tombstones(&Key::new(kind, subject, None)));
        respond_with_records(what, subject, records.unwrap_or_default(), before)
    }

    fn store_settings(
        &self,
        op: &'static str,
        (kind, subject): (KeyType, Option<&str>),
        value: Value,
        body: Value,
    ) -> Outcome {
        if self.state.settings_count() >= MAX_SETTINGS && self.state.settings(kind, subject).is_none() {
            return Err(Code::NotPermitted.because(format!(
                "The limit of {MAX_SETTINGS} configs and modes is reached: delete some"
            )));
        }
        respond_with_records(op, subject, vec![Key::new(kind, subject, None).with_value(value)], body)
    }

    /// Returns the effective settings, or an error if the subject has no overrides of this kind.
    fn subject_settings(&self, kind: KeyType, subject: Option<&str>) -> Result<Settings> {
        match subject.filter(|_| self.state.settings(kind, subject).is_none()) {
            None => Ok(self.effective_settings(kind, subject)),
            Some(subject) if kind == KeyType::Mode => {
                Err(Code::NoMode.because(format!("Subject '{subject}' has no subject-level mode")))
            }
            Some(subject) => Err(Code::NoConfig.because(format!("Subject '{subject}' has no subject-level config"))),
        }
    }

    fn effective_settings(&self, kind: KeyType, subject: Option<&str>) -> Settings {
        let (name, default) = if kind == KeyType::Mode {
            ("mode", "READWRITE")
        } else {
            ("compatibilityLevel", "BACKWARD")
        };
        let stored = [None, subject]
            .into_iter()
            .filter_map(|of| self.state.settings(kind, of))
            .flatten();
        let stored =
            stored.filter(|(name, value)| !value.is_null() && !["subject", "offset", "ts"].contains(&name.as_str()));
        let stored = stored.map(|(name, value)| (name.clone(), value.clone()));
        std::iter::once((name.to_owned(), default.into()))
            .chain(stored)
            .collect()
    }

    /// An unknown mode is treated as read-only.
    fn stored_mode(&self, subject: Option<&str>) -> Option<Mode> {
        let name = self.stored_setting(KeyType::Mode, subject, "mode")?;
        Some(Mode::deserialize(name).unwrap_or(Mode::Readonly))
    }

    fn stored_setting(&self, kind: KeyType, subject: Option<&str>, name: &str) -> Option<&Value> {
        self.state
            .settings(kind, subject)?
            .get(name)
            .filter(|value| !value.is_null())
    }
}

fn uppercase(value: &Value) -> Value {
    value.as_str().map(str::to_ascii_uppercase).into()
}
