//! The file of named clusters: TOML that people may write themselves.
//!
//! Invariant: the file is replaced as a whole; one that cannot be read is never written over.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use crate::error::{ToolError, did_you_mean};

/// The named clusters.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Profiles {
    /// The one that is taken where none is named.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub current: Option<String>,
    /// All of them, by name.
    pub profiles: BTreeMap<String, Profile>,
}

/// A cluster and how to talk to it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Profile {
    /// Brokers to ask first, as HOST:PORT.
    pub bootstrap_server: Vec<String>,
    /// How long anything may take, in seconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timeout: Option<u64>,
    /// The file with a client's properties.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub command_config: Option<PathBuf>,
}

impl Profiles {
    /// One of them.
    pub(crate) fn get(&self, name: &str) -> Result<&Profile, ToolError> {
        self.profiles.get(name).ok_or_else(|| {
            let near = did_you_mean(name, self.profiles.keys().map(String::as_str));
            ToolError::Failed(format!(
                "profile {name} does not exist{near}\n  list the profiles with `weir profile list`, or create it with `weir profile \
                 add {name} --bootstrap-server HOST:PORT`"
            ))
        })
    }

    /// Reads the file; none is as good as an empty one.
    pub(crate) fn read() -> Result<Self, ToolError> {
        match path(&|name| std::env::var(name).ok()) {
            Some(path) => Profiles::read_from(&path),
            None => Ok(Profiles::default()),
        }
    }

    /// Replaces the file; says where it is.
    pub(super) fn write(&self) -> Result<PathBuf, ToolError> {
        let path = path(&|name| std::env::var(name).ok());
        let path = path.ok_or_else(|| {
            ToolError::Failed(
                "cannot determine where to store profiles\n  set XDG_CONFIG_HOME or HOME to a directory".to_owned(),
            )
        })?;
        self.write_to(&path)?;
        Ok(path)
    }

    fn read_from(path: &Path) -> Result<Self, ToolError> {
        let failed = |problem: &dyn std::fmt::Display| {
            let path = path.display();
            ToolError::Failed(format!(
                "cannot read the profiles in {path}: {problem}\n  fix the file, or remove it and add the profiles again"
            ))
        };
        match std::fs::read_to_string(path) {
            Ok(text) => toml::from_str(&text).map_err(|problem| failed(&problem.to_string().trim_end())),
            Err(problem) if problem.kind() == io::ErrorKind::NotFound => Ok(Profiles::default()),
            Err(problem) => Err(failed(&problem)),
        }
    }

    fn write_to(&self, path: &Path) -> Result<(), ToolError> {
        let failed = |problem: &dyn std::fmt::Display| {
            ToolError::Failed(format!("cannot write the profiles to {}: {problem}", path.display()))
        };
        let text = toml::to_string(self).map_err(|problem| failed(&problem))?;
        let beside = path.with_extension(format!("toml.{}", std::process::id()));
        let written = path.parent().map_or(Ok(()), std::fs::create_dir_all);
        let written = written
            .and_then(|()| std::fs::write(&beside, text))
            .and_then(|()| std::fs::rename(&beside, path));
        written.map_err(|problem| failed(&problem))
    }
}

/// `weir/profiles.toml` in the user's configuration, as XDG has it. A path that is not absolute does not count.
fn path(variable: &dyn Fn(&str) -> Option<String>) -> Option<PathBuf> {
    let dir = |name| variable(name).map(PathBuf::from).filter(|dir| dir.is_absolute());
    let config = dir("XDG_CONFIG_HOME").or_else(|| Some(dir("HOME")?.join(".config")))?;
    Some(config.join("weir").join("profiles.toml"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_is_where_xdg_has_it() {
        let of = |xdg: Option<&str>, home: Option<&str>| {
            path(&|name| match name {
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
    fn what_is_written_is_read_and_nothing_else_is_guessed() {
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
