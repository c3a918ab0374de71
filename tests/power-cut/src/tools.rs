//! The system tools that this crate runs, and its error type.

use std::ffi::OsStr;
use std::io;
use std::path::Path;
use std::process::{Command, Stdio};

use crate::write_log::CutPoint;

/// An error in creating, mounting or unmounting a disk or image.
#[derive(Debug, thiserror::Error)]
pub enum PowerCutError {
    /// A program is not installed.
    #[error("{tool} is not installed: install the package {package} (Debian's and Fedora's name)")]
    MissingTool {
        tool: &'static str,
        /// The package that provides the tool.
        package: &'static str,
    },
    /// A program failed.
    #[error("{command} failed ({status}): {output}")]
    Tool {
        command: String,
        status: String,
        /// Its stdout and stderr.
        output: String,
    },
    /// A system call failed.
    #[error("{during}: {source}")]
    Io {
        /// The operation that failed.
        during: &'static str,
        source: io::Error,
    },
    /// The cut point is beyond the end of the write log.
    #[error("there is no {cut:?}, the log ends at {end:?}")]
    NoSuchCut {
        cut: CutPoint,
        /// The last valid cut point.
        end: CutPoint,
    },
}

/// Adds the name of the failed operation to an I/O error.
pub(crate) trait IoContext<T> {
    fn during(self, during: &'static str) -> Result<T, PowerCutError>;
}

impl<T> IoContext<T> for Result<T, io::Error> {
    fn during(self, during: &'static str) -> Result<T, PowerCutError> {
        self.map_err(|source| PowerCutError::Io { during, source })
    }
}

#[derive(Debug, Clone, Copy)]
pub(crate) enum Tool {
    MkfsExt4,
    E2fsck,
    Mount,
    Umount,
}

impl Tool {
    fn name(self) -> &'static str {
        match self {
            Tool::MkfsExt4 => "mkfs.ext4",
            Tool::E2fsck => "e2fsck",
            Tool::Mount => "mount",
            Tool::Umount => "umount",
        }
    }

    fn missing(self) -> PowerCutError {
        let package = match self {
            Tool::MkfsExt4 | Tool::E2fsck => "e2fsprogs",
            Tool::Mount | Tool::Umount => "mount (util-linux on Fedora)",
        };
        PowerCutError::MissingTool {
            tool: self.name(),
            package,
        }
    }

    pub(crate) fn check_installed(self) -> Result<(), PowerCutError> {
        match self
            .command()
            .arg("-V")
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .status()
        {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Err(self.missing()),
            other => other.map(drop).during("starting a program"),
        }
    }

    /// Runs the tool and returns its output.
    pub(crate) fn run<const N: usize>(self, flags: [&OsStr; N], paths: &[&Path]) -> Result<String, PowerCutError> {
        let mut command = self.command();
        command.args(flags).args(paths).stdin(Stdio::null());
        let output = match command.output() {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Err(self.missing()),
            other => other.during("starting a program")?,
        };
        let text = [output.stdout, output.stderr].concat();
        let text = String::from_utf8_lossy(&text).trim().to_owned();
        if output.status.success() {
            return Ok(text);
        }
        Err(PowerCutError::Tool {
            command: format!(
                "{} {}",
                self.name(),
                command
                    .get_args()
                    .map(OsStr::to_string_lossy)
                    .collect::<Vec<_>>()
                    .join(" ")
            ),
            status: output.status.to_string(),
            output: text,
        })
    }

    fn command(self) -> Command {
        let mut command = Command::new(self.name());
        // mkfs is in sbin, which may not be on the user's PATH.
        let path = std::env::var_os("PATH").unwrap_or_default();
        let mut path = std::env::split_paths(&path).collect::<Vec<_>>();
        path.extend(["/usr/sbin", "/sbin"].map(Into::into));
        if let Ok(path) = std::env::join_paths(path) {
            command.env("PATH", path);
        }
        command.env("LC_ALL", "C");
        command
    }
}
