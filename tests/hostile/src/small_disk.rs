//! Private filesystems that a test can fill or break without affecting anything else.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::Command;

use tempfile::TempDir;

/// A loop-mounted ext4 filesystem, unmounted on drop. Requires root, `mkfs.ext4`, `mount` and `umount`.
#[derive(Debug)]
pub struct SmallDisk {
    dir: TempDir,
    is_mounted: bool,
}

impl SmallDisk {
    /// Creates and mounts a filesystem of `bytes` bytes that becomes read-only on errors.
    pub fn new(bytes: u64) -> Result<Self, String> {
        let dir = tempfile::Builder::new().prefix("weir-disk-").tempdir();
        let dir = dir.map_err(|problem| problem.to_string())?;
        let disk = SmallDisk { dir, is_mounted: false };
        let make = || -> std::io::Result<()> {
            std::fs::create_dir(disk.mount_point())?;
            File::create(disk.image())?.set_len(bytes)
        };
        make().map_err(|problem| problem.to_string())?;
        run_command("mkfs.ext4", &["-q", "-m", "0", &path_string(&disk.image())])?;
        disk.mount()
    }

    pub fn mount_point(&self) -> PathBuf {
        self.dir.path().join("mount")
    }

    fn image(&self) -> PathBuf {
        self.dir.path().join("image")
    }

    fn mount(mut self) -> Result<Self, String> {
        let (image, at) = (path_string(&self.image()), path_string(&self.mount_point()));
        run_command("mount", &["-o", "loop,errors=remount-ro", &image, &at])?;
        self.is_mounted = true;
        Ok(self)
    }

    /// Uses up all free space until the returned guard is dropped.
    pub fn fill(&self) -> Result<Filler, String> {
        let path = self.mount_point().join("filler");
        let mut file = File::create(&path).map_err(|problem| problem.to_string())?;
        let chunk = vec![1; 1 << 20];
        for size in [1 << 20, 4 << 10] {
            while std::io::Write::write(&mut file, &chunk[..size]).is_ok_and(|written| written > 0) {}
        }
        Ok(Filler(path))
    }

    /// Triggers an ext4 error, as a failing device would. The filesystem becomes read-only.
    pub fn trigger_error(&self) -> Result<(), String> {
        let mounts = std::fs::read_to_string("/proc/mounts").map_err(|problem| problem.to_string())?;
        let at = path_string(&self.mount_point());
        let device = mounts
            .lines()
            .map(|line| line.split(' ').collect::<Vec<_>>())
            .find(|words| words.get(1) == Some(&at.as_str()))
            .and_then(|words| words[0].strip_prefix("/dev/"))
            .ok_or("the disk is not mounted")?;
        let trigger = format!("/sys/fs/ext4/{device}/trigger_fs_error");
        std::fs::write(&trigger, "1").map_err(|problem| format!("{trigger}: {problem}"))
    }

    /// Unmounts the filesystem, runs e2fsck and mounts it again.
    pub fn repair(mut self) -> Result<Self, String> {
        run_command("umount", &[&path_string(&self.mount_point())])?;
        self.is_mounted = false;
        // Exit codes 1 and 2 mean that e2fsck corrected errors.
        let checked = Command::new("e2fsck")
            .args(["-fy", &path_string(&self.image())])
            .output();
        let checked = checked.map_err(|problem| format!("e2fsck: {problem}"))?;
        match checked.status.code() {
            Some(0..=2) => self.mount(),
            _ => Err(String::from_utf8_lossy(&checked.stdout).into_owned()),
        }
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        if self.is_mounted {
            let _ = run_command("umount", &["-l", &path_string(&self.mount_point())]);
        }
    }
}

/// A writable filesystem mounted inside a read-only one, as in a container.
#[derive(Debug)]
pub struct ReadOnlyRoot {
    dir: TempDir,
}

impl ReadOnlyRoot {
    /// Mounts both filesystems. Requires root.
    pub fn new() -> Result<Self, String> {
        let dir = tempfile::Builder::new().prefix("weir-root-").tempdir();
        let root = ReadOnlyRoot {
            dir: dir.map_err(|problem| problem.to_string())?,
        };
        let (outer, inner) = (path_string(root.dir.path()), path_string(&root.data()));
        run_command("mount", &["-t", "tmpfs", "weir-test", &outer])?;
        std::fs::create_dir(root.data()).map_err(|problem| problem.to_string())?;
        run_command("mount", &["-t", "tmpfs", "weir-test", &inner])?;
        run_command("mount", &["-o", "remount,ro", &outer])?;
        Ok(root)
    }

    /// The writable directory.
    pub fn data(&self) -> PathBuf {
        self.dir.path().join("data")
    }
}

impl Drop for ReadOnlyRoot {
    fn drop(&mut self) {
        for at in [self.data(), self.dir.path().to_path_buf()] {
            let _ = run_command("umount", &["-l", &path_string(&at)]);
        }
    }
}

/// An overlay filesystem, like a container's writable layer over its image. Requires root.
#[derive(Debug)]
pub struct Overlay {
    dir: TempDir,
    is_mounted: bool,
}

impl Overlay {
    /// Creates an overlay with an empty lower layer. Populate it, then call [`Overlay::mount`].
    pub fn new() -> Result<Self, String> {
        let dir = tempfile::Builder::new().prefix("weir-overlay-").tempdir();
        let overlay = Overlay {
            dir: dir.map_err(|problem| problem.to_string())?,
            is_mounted: false,
        };
        for name in ["lower", "upper", "work", "merged"] {
            std::fs::create_dir(overlay.dir.path().join(name)).map_err(|problem| problem.to_string())?;
        }
        Ok(overlay)
    }

    /// The lower layer, which must not change after mounting.
    pub fn lower(&self) -> PathBuf {
        self.dir.path().join("lower")
    }

    /// The mount point of the merged view.
    pub fn merged(&self) -> PathBuf {
        self.dir.path().join("merged")
    }

    pub fn mount(&mut self) -> Result<(), String> {
        let at = |name: &str| path_string(&self.dir.path().join(name));
        let layers = format!(
            "lowerdir={},upperdir={},workdir={}",
            at("lower"),
            at("upper"),
            at("work")
        );
        run_command("mount", &["-t", "overlay", "-o", &layers, "weir-test", &at("merged")])?;
        self.is_mounted = true;
        Ok(())
    }
}

impl Drop for Overlay {
    fn drop(&mut self) {
        if self.is_mounted {
            let _ = run_command("umount", &["-l", &path_string(&self.merged())]);
        }
    }
}

/// A file that fills the disk, deleted on drop.
#[derive(Debug)]
pub struct Filler(PathBuf);

impl Drop for Filler {
    fn drop(&mut self) {
        let _ = std::fs::remove_file(&self.0);
    }
}

fn path_string(path: &Path) -> String {
    path.display().to_string()
}

fn run_command(name: &str, arguments: &[&str]) -> Result<(), String> {
    let output = Command::new(name).args(arguments).output();
    let output = output.map_err(|problem| format!("{name}: {problem}"))?;
    match output.status.success() {
        true => Ok(()),
        false => Err(format!(
            "{name} {arguments:?}: {}",
            String::from_utf8_lossy(&output.stderr)
        )),
    }
}
