//! The profiles file, in TOML so that users can edit it.
//!
//! Invariant: the file is replaced atomically, and an unreadable file is never overwritten.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use crate::error::{ToolError, did_you_mean, failed};

/// The contents of `profiles.toml`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Profiles {
    /// The name of the default profile.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub current: Option<String>,
    pub profiles: BTreeMap<String, Profile>,
}

/// The connection settings for one cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Profile {
    /// Bootstrap brokers, as HOST:PORT.
    pub bootstrap_server: Vec<String>,
    /// The timeout of each operation, in seconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timeout: Option<u64>,
    /// The path of a Kafka client properties file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub command_config: Option<PathBuf>,
}

impl Profiles {
    /// Returns a profile, or an error that suggests a similar name.
    pub(crate) fn get(&self, name: &str) -> Result<&Profile, ToolError> {
        self.profiles.get(name).ok_or_else(|| {
            let near = did_you_mean(name, self.profiles.keys().map(String::as_str));
            failed!(
                "profile {name} does not exist{near}\n  list the profiles with `weir profile list`, or create it with `weir profile \
                 add {name} --bootstrap-server HOST:PORT`"
            )
        })
    }

    /// Reads the profiles file. A missing file counts as empty.
    pub(crate) fn read() -> Result<Self, ToolError> {
        match profiles_path(&|name| std::env::var(name).ok()) {
            Some(path) => Profiles::read_from(&path),
            None => Ok(Profiles::default()),
        }
    }

    pub(super) fn write(&self) -> Result<(), ToolError> {
        let path = profiles_path(&|name| std::env::var(name).ok());
        let path = path.ok_or_else(|| {
            ToolError::failed("cannot determine where to store profiles\n  set XDG_CONFIG_HOME or HOME to a directory")
        })?;
        self.write_to(&path)
    }

    fn read_from(path: &Path) -> Result<Self, ToolError> {
        let failed = |problem: &dyn std::fmt::Display| {
            let path = path.display();
            failed!(
                "cannot read the profiles in {path}: {problem}\n  fix the file, or remove it and add the profiles again"
            )
        };
        match std::fs::read_to_string(path) {
            Ok(text) => toml::from_str(&text).map_err(|problem| failed(&problem.to_string().trim_end())),
            Err(problem) if problem.kind() == io::ErrorKind::NotFound => Ok(Profiles::default()),
            Err(problem) => Err(failed(&problem)),
        }
    }

    fn write_to(&self, path: &Path) -> Result<(), ToolError> {
        let failed =
            |problem: &dyn std::fmt::Display| failed!("cannot write the profiles to {}: {problem}", path.display());
        let text = toml::to_string(self).map_err(|problem| failed(&problem))?;
        let temp = path.with_extension(format!("toml.{}", std::process::id()));
        let written = path.parent().map_or(Ok(()), std::fs::create_dir_all);
        let written = written
            .and_then(|()| std::fs::write(&temp, text))
            .and_then(|()| std::fs::rename(&temp, path));
        written.map_err(|problem| failed(&problem))
    }
}

/// Returns `weir/profiles.toml` in the XDG config directory. Variables with relative paths are ignored.
fn profiles_path(variable: &dyn Fn(&str) -> Option<String>) -> Option<PathBuf> {
    let dir = |name| variable(name).map(PathBuf::from).filter(|dir| dir.is_absolute());
    let config = dir("XDG_CONFIG_HOME").or_else(|| Some(dir("HOME")?.join(".config")))?;
    Some(config.join("weir").join("profiles.toml"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn path_follows_xdg_config_home() {
        let of = |xdg: Option<&str>, home: Option<&str>| {
            profiles_path(&|name| match name {
                "HOME" => home.map(str::to_owned),
                _ => xdg.map(str::to_owned),
            })
        };
        let there = |path: &str| Some(PathBuf::from(path));
        assert_eq!(of(Some("/x"), Some("/h")), there("/x/weir/profiles.toml"));
        assert_eq!(of(None, Some("/h")), there("/h/.config/weir/profiles.toml"));
        assert_eq!(of(Some("x"), Some("/h")), there("/h/.config/weir/profiles.toml"));
        assert_eq!(of(Some(""), None), None);
    }

    #[test]
    fn profiles_round_trip_and_invalid_files_are_rejected() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("weir/profiles.toml");
        assert_eq!(Profiles::read_from(&path).unwrap(), Profiles::default());
        let mut profiles = Profiles {
            current: Some("a".to_owned()),
            ..Profiles::default()
        };
        let profile = Profile {
            bootstrap_server: vec!["h:1".to_owned(), "[::1]:2".to_owned()],
            timeout: Some(5),
            command_config: None,
        };
        profiles.profiles.insert("a".to_owned(), profile);
        profiles.write_to(&path).unwrap();
        assert_eq!(Profiles::read_from(&path).unwrap(), profiles);
        let text = std::fs::read_to_string(&path).unwrap();
        assert_eq!(
            text,
            "current = \"a\"\n\n[profiles.a]\nbootstrap_server = [\"h:1\", \"[::1]:2\"]\ntimeout = 5\n"
        );
        for (wrong, said) in [("[profiles.a]\nbootstrap = 'h'\n", "bootstrap"), ("x", "TOML")] {
            std::fs::write(&path, wrong).unwrap();
            let Err(ToolError::Failed(problem)) = Profiles::read_from(&path) else {
                panic!("{wrong} was read")
            };
            assert!(problem.contains(said) && problem.contains("profiles.toml"), "{problem}");
        }
    }
}
