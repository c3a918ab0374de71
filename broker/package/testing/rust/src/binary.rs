//! Finds the broker's binary.

use std::env;
use std::path::{Path, PathBuf};

use crate::StartError;

/// Tries the given path, `WEIR_BIN`, the bundled binary and `PATH`, in that order.
pub(crate) fn find(binary: Option<&Path>) -> Result<PathBuf, StartError> {
    if let Some(path) = binary {
        return existing("the given path", path);
    }
    if let Some(path) = env::var_os("WEIR_BIN").filter(|path| !path.is_empty()) {
        return existing("WEIR_BIN", Path::new(&path));
    }
    #[cfg(carries_broker)]
    return carried::unpack().map_err(|error| {
        let text = format!("cannot unpack the broker's binary: {error}: set WEIR_BIN to a weir binary");
        StartError::NoBinary(text)
    });
    #[cfg(not(carries_broker))]
    on_path().ok_or_else(|| {
        let text = "the broker's binary `weir` is not on PATH, and this package was built without it: install Weir, or \
                    set WEIR_BIN to the path of the binary";
        StartError::NoBinary(text.to_owned())
    })
}

fn existing(source: &str, path: &Path) -> Result<PathBuf, StartError> {
    if path.is_file() {
        return Ok(path.to_owned());
    }
    let text = format!("{source} is {}, which does not exist", path.display());
    Err(StartError::NoBinary(text))
}

#[cfg(not(carries_broker))]
fn on_path() -> Option<PathBuf> {
    let path = env::var_os("PATH")?;
    env::split_paths(&path)
        .map(|folder| folder.join("weir"))
        .find(|path| path.is_file())
}

#[cfg(carries_broker)]
mod carried {
    use std::fs::{DirBuilder, File, create_dir_all, metadata, rename};
    use std::io::{self, Write as _};
    use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, OpenOptionsExt as _};
    use std::path::{Path, PathBuf};
    use std::{env, process};

    static CONTENT: &[u8] = include_bytes!("../binary/weir");
    /// File name of the unpacked binary, unique to its content.
    static NAME: &str = include_str!("../binary/name");

    /// Writes the bundled binary to the user's cache directory, or to a temporary directory if that fails. The caller
    /// must serialize calls.
    pub(super) fn unpack() -> io::Result<PathBuf> {
        let unpacked = cache().and_then(|folder| {
            create_dir_all(&folder)?;
            unpack_to(&folder)
        });
        unpacked.or_else(|problem| {
            let folder = own_temporary_folder(&env::temp_dir()).map_err(|_| problem)?;
            unpack_to(&folder)
        })
    }

    fn cache() -> io::Result<PathBuf> {
        let set = |name| env::var_os(name).filter(|path| !path.is_empty()).map(PathBuf::from);
        let cache = set("XDG_CACHE_HOME").or_else(|| Some(set("HOME")?.join(".cache")));
        let cache = cache.ok_or_else(|| io::Error::other("neither XDG_CACHE_HOME nor HOME is set"))?;
        Ok(cache.join("weir"))
    }

    /// Returns a directory in `parent` that no other user can write to.
    fn own_temporary_folder(parent: &Path) -> io::Result<PathBuf> {
        let user = metadata("/proc/self")?.uid();
        let folder = parent.join(format!("weir-{user}"));
        // The directory may already exist.
        let _ = DirBuilder::new().mode(0o700).create(&folder);
        let about = folder.symlink_metadata()?;
        if about.uid() != user || about.mode() & 0o022 != 0 {
            let text = format!("{} belongs to another user", folder.display());
            return Err(io::Error::other(text));
        }
        Ok(folder)
    }

    fn unpack_to(folder: &Path) -> io::Result<PathBuf> {
        let path = folder.join(NAME.trim());
        if !path.is_file() {
            let part = folder.join(format!("weir-{}.part", process::id()));
            let mut file = File::options()
                .write(true)
                .create(true)
                .truncate(true)
                .mode(0o755)
                .open(&part)?;
            file.write_all(CONTENT)?;
            drop(file);
            // Rename atomically, because other processes may look for the binary concurrently.
            rename(part, &path)?;
        }
        Ok(path)
    }

    #[test]
    fn rejects_symlink_as_temporary_folder() {
        let parent = env::temp_dir().join(format!("weir-symlink-test-{}", process::id()));
        create_dir_all(&parent).unwrap();
        let (folder, target) = (own_temporary_folder(&parent).unwrap(), parent.join("target"));
        rename(&folder, &target).unwrap();
        std::os::unix::fs::symlink(&target, &folder).unwrap();
        let result = own_temporary_folder(&parent);
        std::fs::remove_dir_all(&parent).unwrap();
        assert!(result.is_err());
    }
}
