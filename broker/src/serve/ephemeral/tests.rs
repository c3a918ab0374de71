use super::*;

fn entry_names(dir: &Path) -> Vec<String> {
    let names = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().file_name());
    let mut names: Vec<_> = names.map(|name| name.into_string().unwrap()).collect();
    names.sort();
    names
}

#[test]
fn directory_survives_sweep_and_is_removed_on_drop() {
    let dir = tempfile::tempdir().unwrap();
    let folder = EphemeralDir::create(Some(dir.path())).unwrap();
    fs::create_dir(folder.data_dir()).unwrap();
    remove_abandoned_dirs(dir.path());
    assert!(folder.data_dir().exists());
    drop(folder);
    assert!(entry_names(dir.path()).is_empty());
}

#[test]
fn sweep_removes_only_abandoned_directories() {
    let dir = tempfile::tempdir().unwrap();
    let elsewhere = tempfile::tempdir().unwrap();
    let make = |name: &str, locked: bool| {
        let path = dir.path().join(name);
        fs::create_dir_all(path.join("data/orders-0")).unwrap();
        if locked {
            File::create(path.join(LOCK)).unwrap();
        }
    };
    make("weir-ephemeral-left", true);
    make("weir-ephemeral-in-the-making", false);
    make("somebody-elses", true);
    // Another user could create such a symlink in a world-writable directory.
    File::create(elsewhere.path().join(LOCK)).unwrap();
    std::os::unix::fs::symlink(elsewhere.path(), dir.path().join("weir-ephemeral-link")).unwrap();
    remove_abandoned_dirs(dir.path());
    let stay = ["somebody-elses", "weir-ephemeral-in-the-making", "weir-ephemeral-link"];
    assert_eq!(entry_names(dir.path()), stay);
    assert_eq!(entry_names(elsewhere.path()), [LOCK]);
    let long_ago = std::time::SystemTime::now() - 2 * CREATION_GRACE;
    let making = File::open(dir.path().join(stay[1])).unwrap();
    making.set_modified(long_ago).unwrap();
    remove_abandoned_dirs(dir.path());
    assert_eq!(entry_names(dir.path()), [stay[0], stay[2]]);
}

#[test]
fn concurrent_sweeps_keep_live_directories() {
    let dir = tempfile::tempdir().unwrap();
    std::thread::scope(|scope| {
        for _ in 0..4 {
            scope.spawn(|| {
                for _ in 0..100 {
                    let folder = EphemeralDir::create(Some(dir.path())).unwrap();
                    remove_abandoned_dirs(dir.path());
                    assert!(folder.path.join(LOCK).exists());
                }
            });
        }
    });
    assert!(entry_names(dir.path()).is_empty());
}

#[test]
fn error_names_unusable_parent_directory() {
    let error = EphemeralDir::create(Some(Path::new("/no/such/place"))).unwrap_err();
    assert!(error.to_string().contains("/no/such/place"), "{error}");
}
