//! Reads and validates `log.dirs` and `cordoned.log.dirs`.

use std::path::PathBuf;

use node::dirs::{names_dir, whole};
use node::metadata::image::CORDONED;

use super::error::conflict;
use super::settings::Settings;
use super::{BrokerConfig, ConfigError, ConfigSource, Value};

/// Bounded because each log directory has its own threads.
const MAX_DIRS: usize = 256;

/// Returns the first log directory and the remaining directories.
pub(super) fn read(settings: &Settings) -> Result<(PathBuf, Vec<PathBuf>), ConfigError> {
    let name = match settings.list("log.dirs").is_empty() {
        true => "log.dir",
        false => "log.dirs",
    };
    let mut dirs: Vec<PathBuf> = settings.list(name).into_iter().map(PathBuf::from).collect();
    if !(1..=MAX_DIRS).contains(&dirs.len()) {
        let problem = format!("{name} has {} directories: give 1 to {MAX_DIRS}", dirs.len());
        return Err(conflict(settings, name, problem));
    }
    if let Some(problem) = find_overlap(&dirs) {
        return Err(conflict(settings, name, format!("{name} {problem}")));
    }
    // Check only the static value. A dynamic value is validated by the broker that it applies to.
    if let Some(problem) = unknown_cordoned_dir(&dirs, &cordoned_at_start(settings)) {
        return Err(conflict(settings, CORDONED, problem));
    }
    Ok((dirs.remove(0), dirs))
}

fn find_overlap(dirs: &[PathBuf]) -> Option<String> {
    let dirs: Vec<_> = dirs.iter().filter(|_| dirs.len() > 1).map(|dir| whole(dir)).collect();
    for (index, dir) in dirs.iter().enumerate() {
        if dir.to_str().is_none_or(|text| text.contains(char::is_control)) {
            return Some(format!("has {dir:?}: paths must be UTF-8 without control characters"));
        }
        let is_parent = |(other, parent): &(usize, &PathBuf)| *other != index && dir.starts_with(parent);
        match dirs.iter().enumerate().find(is_parent) {
            Some((_, same)) if same == dir => return Some(format!("names {} twice", dir.display())),
            Some((_, parent)) => {
                let (dir, parent) = (dir.display(), parent.display());
                return Some(format!("has {dir} inside {parent}: directories must not be nested"));
            }
            None => {}
        }
    }
    None
}

/// With a single log directory, any name refers to that directory.
fn unknown_cordoned_dir(dirs: &[PathBuf], names: &[String]) -> Option<String> {
    let is_unknown = |name: &&String| dirs.len() > 1 && !dirs.iter().any(|dir| names_dir(name, dir));
    let unknown = names.iter().filter(|name| !name.is_empty()).find(is_unknown)?;
    Some(format!(
        "{CORDONED} has {unknown}, which is not in log.dirs: list directories from log.dirs, or * for all"
    ))
}

fn cordoned_at_start(settings: &Settings) -> Vec<String> {
    match settings.at(ConfigSource::StaticBroker, CORDONED) {
        Some(Value::List(names)) => names,
        _ => Vec::new(),
    }
}

impl BrokerConfig {
    /// The static value of `cordoned.log.dirs`, ignoring dynamic overrides.
    pub fn cordoned_at_start(&self) -> Vec<String> {
        cordoned_at_start(self.settings())
    }

    /// Returns an error message if `value` is not a valid `cordoned.log.dirs` for this broker.
    pub fn refuse_cordon(&self, value: &str) -> Option<String> {
        let dirs: Vec<_> = std::iter::once(&self.data_dir)
            .chain(&self.secondary_dirs)
            .cloned()
            .collect();
        let names: Vec<_> = value.split(',').map(|name| name.trim().to_owned()).collect();
        unknown_cordoned_dir(&dirs, &names)
    }
}
