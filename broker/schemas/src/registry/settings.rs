//! Config and mode, of the registry and of each subject. What a subject does not say, the registry says.

use serde::Deserialize;
use serde_json::{Value, json};

use super::compatibility::Level;
use super::record::{Key, Kind};
use super::state::Settings;
use super::{ApiError, Code, Context, Outcome, Result, changed, told};

/// Configs and modes together.
const MAX_SETTINGS: usize = 200_000;
const LEVELS: &str = "NONE, BACKWARD, FORWARD or FULL, the last three optionally with _TRANSITIVE";
const MODES: &str = "READWRITE, READONLY, READONLY_OVERRIDE or IMPORT";

#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub(super) enum Mode {
    Readwrite,
    Readonly,
    /// Of the registry: whatever a subject says.
    ReadonlyOverride,
    Import,
}

impl Context<'_> {
    /// What holds for a subject.
    pub(super) fn config(&self, subject: &str, name: &str) -> Option<&Value> {
        [Some(subject), None]
            .into_iter()
            .find_map(|of| self.said(Kind::Config, of, name))
    }

    /// The mode, unless that lets nothing be changed.
    pub(super) fn writable(&self, subject: Option<&str>) -> Result<Mode> {
        // One that is not known here allows nothing.
        let mode = |of| Some(Mode::deserialize(self.said(Kind::Mode, of, "mode")?).unwrap_or(Mode::Readonly));
        let overriding = mode(None).filter(|mode| *mode == Mode::ReadonlyOverride);
        match overriding.or(mode(subject)).or(mode(None)).unwrap_or(Mode::Readwrite) {
            Mode::Readonly | Mode::ReadonlyOverride => Err(Code::NotPermitted.because(match subject {
                Some(subject) => format!("Subject '{subject}' is in read-only mode"),
                None => "The registry is in read-only mode".to_owned(),
            })),
            mode => Ok(mode),
        }
    }

    pub(super) fn settings(&self, kind: Kind, subject: Option<&str>) -> Outcome {
        match self.request.says("defaultToGlobal") {
            true => told(self.in_force(kind, subject)),
            false => told(self.own(kind, subject)?),
        }
    }

    pub(super) fn set_config(&self, subject: Option<&str>) -> Outcome {
        let mut asked: Settings = self.request.body(Code::InvalidLevel)?;
        asked.retain(|_, value| !value.is_null());
        let mut config = self.state.settings(Kind::Config, subject).cloned().unwrap_or_default();
        for (name, value) in &mut asked {
            let kept_as = match name.as_str() {
                "compatibility" | "compatibilityLevel" => {
                    *value = in_capitals(value);
                    Level::deserialize(&*value)
                        .map_err(|_| Code::InvalidLevel.because(format!("The compatibility level must be {LEVELS}")))?;
                    "compatibilityLevel"
                }
                "normalize" | "validateNewSchemas" if value.is_boolean() => name,
                // What is switched off asks for nothing.
                _ if *value == false || *value == "" => continue,
                _ => {
                    return Err(Code::NotPermitted
                        .because("Only the compatibility, normalize and validateNewSchemas settings are supported"));
                }
            };
            config.insert(kept_as.to_owned(), value.clone());
        }
        if asked.is_empty() {
            return Err(Code::InvalidLevel.because(format!("Set compatibility to {LEVELS}")));
        }
        self.writable(subject)?;
        self.set("SetSchemaConfig", (Kind::Config, subject), config.into(), asked.into())
    }

    pub(super) fn set_mode(&self, subject: Option<&str>) -> Outcome {
        let asked: Settings = self.request.body(Code::InvalidMode)?;
        let name = asked.get("mode").map(in_capitals).unwrap_or_default();
        let mode =
            Mode::deserialize(&name).map_err(|_| Code::InvalidMode.because(format!("The mode must be {MODES}")))?;
        let has_schemas = || {
            self.state
                .all()
                .any(|(of, _, it)| !it.is_deleted && subject.is_none_or(|subject| subject == of))
        };
        if mode == Mode::Import && self.writable(subject) != Ok(mode) && !self.request.says("force") && has_schemas() {
            return Err(Code::NotPermitted.because("Schemas already exist: use force=true to import alongside them"));
        }
        let said = json!({"mode": name});
        self.set("SetSchemaMode", (Kind::Mode, subject), said.clone(), said)
    }

    /// Answers those that were there.
    pub(super) fn delete_settings(&self, kind: Kind, subject: Option<&str>) -> Outcome {
        let before = self
            .own(kind, subject)
            .map_err(|_| ApiError::no_subject(subject.unwrap_or_default()))?;
        let what = match kind {
            Kind::Mode => "DeleteSchemaMode",
            _ => self.writable(subject).map(|_| "DeleteSchemaConfig")?,
        };
        let records = self
            .state
            .settings(kind, subject)
            .map(|_| self.state.removal(&Key::new(kind, subject, None)));
        changed(what, subject, records.unwrap_or_default(), before)
    }

    fn set(&self, what: &'static str, (kind, subject): (Kind, Option<&str>), kept: Value, answer: Value) -> Outcome {
        if self.state.settings_count() >= MAX_SETTINGS && self.state.settings(kind, subject).is_none() {
            return Err(Code::NotPermitted.because(format!(
                "The limit of {MAX_SETTINGS} configs and modes is reached: delete some"
            )));
        }
        changed(what, subject, vec![Key::new(kind, subject, None).with(kept)], answer)
    }

    /// What is in force, where a subject has settings of this kind.
    fn own(&self, kind: Kind, subject: Option<&str>) -> Result<Settings> {
        match subject.filter(|_| self.state.settings(kind, subject).is_none()) {
            None => Ok(self.in_force(kind, subject)),
            Some(subject) if kind == Kind::Mode => {
                Err(Code::NoMode.because(format!("Subject '{subject}' has no subject-level mode")))
            }
            Some(subject) => Err(Code::NoConfig.because(format!("Subject '{subject}' has no subject-level config"))),
        }
    }

    fn in_force(&self, kind: Kind, subject: Option<&str>) -> Settings {
        let (name, default) = if kind == Kind::Mode {
            ("mode", "READWRITE")
        } else {
            ("compatibilityLevel", "BACKWARD")
        };
        let said = [None, subject]
            .into_iter()
            .filter_map(|of| self.state.settings(kind, of))
            .flatten();
        let said =
            said.filter(|(name, value)| !value.is_null() && !["subject", "offset", "ts"].contains(&name.as_str()));
        let said = said.map(|(name, value)| (name.clone(), value.clone()));
        std::iter::once((name.to_owned(), default.into())).chain(said).collect()
    }

    fn said(&self, kind: Kind, subject: Option<&str>, name: &str) -> Option<&Value> {
        self.state
            .settings(kind, subject)?
            .get(name)
            .filter(|value| !value.is_null())
    }
}

fn in_capitals(value: &Value) -> Value {
    value.as_str().map(str::to_ascii_uppercase).into()
}
