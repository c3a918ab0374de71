use super::*;
use crate::disk::{DirLock, LockError, read_exact_at, read_file, write_all_at};
use std::os::fd::AsRawFd;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

fn create_synced(disk: &RealDisk, path: &Path, content: &[u8]) -> Arc<dyn DiskFile> {
    let file = disk.create(path).unwrap();
    write_all_at(&*file, &[content], 0).unwrap();
    file.sync_data().unwrap();
    file
}

fn first_byte(file: &dyn DiskFile) -> io::Result<u8> {
    let mut byte = [0];
    read_exact_at(file, &mut byte, 0)?;
    Ok(byte[0])
}

#[test]
fn idle_descriptors_are_closed_and_opened_again() {
    let dir = tempfile::tempdir().unwrap();
    let disk = RealDisk::new(4);
    let files: Vec<_> = (0..20u8)
        .map(|n| create_synced(&disk, &dir.path().join(format!("{n}")), &[n]))
        .collect();
    assert!(disk.open_descriptors() <= 4);
    for _ in 0..3 {
        for (n, file) in files.iter().enumerate() {
            assert_eq!(first_byte(&**file).unwrap(), n as u8);
            assert!(disk.open_descriptors() <= 4);
        }
    }
    drop(files);
    assert_eq!(disk.open_descriptors(), 0);
}

#[test]
#[cfg_attr(any(weir_portable, not(target_os = "linux")), ignore = "needs Linux")]
fn a_dirty_file_stays_open_until_it_is_synced() {
    let dir = tempfile::tempdir_in("/dev/shm").unwrap();
    let disk = RealDisk::new(2);
    let dirty: Vec<_> = (0..5)
        .map(|n| {
            let file = disk.create(&dir.path().join(format!("dirty{n}"))).unwrap();
            write_all_at(&*file, &[b"x"], 0).unwrap();
            file
        })
        .collect();
    assert_eq!(disk.open_descriptors(), 5);
    let clean: Vec<_> = (0..5)
        .map(|n| create_synced(&disk, &dir.path().join(format!("clean{n}")), b"x"))
        .collect();
    for file in clean.iter().chain(&clean) {
        first_byte(&**file).unwrap();
    }
    assert!(
        (5..=7).contains(&disk.open_descriptors()),
        "{}",
        disk.open_descriptors()
    );
    dirty[0].sync_data().unwrap();
    disk.sync_filesystem(dir.path()).unwrap();
    for file in clean.iter().chain(&clean) {
        first_byte(&**file).unwrap();
    }
    assert!(disk.open_descriptors() <= 2);
    dirty[3].set_len(10).unwrap();
    for file in clean.iter().chain(&clean) {
        first_byte(&**file).unwrap();
    }
    let slot_is_open = |name: &str| {
        std::fs::read_dir("/proc/self/fd")
            .unwrap()
            .any(|fd| std::fs::read_link(fd.unwrap().path()).is_ok_and(|target| target == dir.path().join(name)))
    };
    assert!(slot_is_open("dirty3") && !slot_is_open("dirty1"));
}

#[test]
#[cfg_attr(any(weir_portable, not(target_os = "linux")), ignore = "needs Linux")]
fn no_op_sync_still_makes_descriptor_evictable() {
    let dir = tempfile::tempdir_in("/dev/shm").unwrap();
    let disk = RealDisk::without_syncs(2);
    let files: Vec<_> = (0..5u8)
        .map(|n| create_synced(&disk, &dir.path().join(format!("{n}")), &[n]))
        .collect();
    assert!(disk.open_descriptors() <= 2);
    for file in &files {
        file.set_len(1).unwrap();
    }
    assert_eq!(disk.open_descriptors(), 5);
    disk.sync_filesystem(dir.path()).unwrap();
    disk.sync_dir(dir.path()).unwrap();
    assert_eq!(first_byte(&*files[4]).unwrap(), 4);
    assert!(disk.open_descriptors() <= 2);
}

#[test]
fn sync_does_not_cover_concurrent_write() {
    let slot = Slot::new(1, 0);
    let descriptors = DescriptorCache::new(1);
    let slot = Arc::new(slot);
    let open = || Ok(OwnedFd::from(std::fs::File::open("/dev/null")?));
    slot.begin_write();
    descriptors.open(&slot, open).unwrap();
    let covered = slot.begin_sync();
    slot.end_write();
    slot.mark_synced(covered);
    assert_eq!(descriptors.dirty_slots_on(0).len(), 1);
    slot.mark_syncfs_failed();
    slot.mark_synced_by_syncfs(slot.begin_sync());
    assert_eq!(
        descriptors.dirty_slots_on(0).len(),
        1,
        "after a failed sync of the filesystem the file's own sync decides"
    );
    slot.mark_synced(slot.begin_sync());
    assert_eq!(descriptors.dirty_slots_on(0).len(), 0);
    slot.mark_sync_failed();
    slot.mark_synced(slot.begin_sync());
    assert_eq!(
        descriptors.dirty_slots_on(0).len(),
        1,
        "a failed sync is never forgotten"
    );
}

#[test]
fn borrowed_descriptor_stays_valid_after_eviction() {
    let dir = tempfile::tempdir().unwrap();
    let disk = RealDisk::new(1);
    let first = create_synced(&disk, &dir.path().join("first"), b"1");
    let descriptor = first.descriptor().unwrap().unwrap();
    let second = create_synced(&disk, &dir.path().join("second"), b"2");
    for _ in 0..3 {
        first_byte(&*second).unwrap();
    }
    let mut byte = [0];
    rustix::io::pread(&descriptor, &mut byte, 0).unwrap();
    assert_eq!(byte[0], b'1');
    assert_eq!(first_byte(&*first).unwrap(), b'1');
    assert_ne!(first.descriptor().unwrap().unwrap().as_raw_fd(), descriptor.as_raw_fd());
}

#[test]
fn evicted_handle_follows_renames_and_never_reopens_another_file() {
    let dir = tempfile::tempdir().unwrap();
    let at = |name: &str| dir.path().join(name);
    let disk = RealDisk::new(1);
    disk.create_dir_all(&at("d/sub")).unwrap();
    disk.create_dir_all(&at("d.2")).unwrap();
    let file = create_synced(&disk, &at("d/sub/a"), b"1");
    let neighbour = create_synced(&disk, &at("d.2/a"), b"2");
    let replaced = create_synced(&disk, &at("b"), b"3");
    let removed = create_synced(&disk, &at("c"), b"4");
    let other = create_synced(&disk, &at("other"), b"5");
    let close_the_rest = || (0..3).for_each(|_| assert_eq!(first_byte(&*other).unwrap(), b'5'));
    close_the_rest();
    assert_eq!(disk.open_descriptors(), 1);
    disk.rename(&at("d"), &at("e")).unwrap();
    assert_eq!(first_byte(&*file).unwrap(), b'1');
    assert_eq!(first_byte(&*neighbour).unwrap(), b'2');
    close_the_rest();
    disk.rename(&at("e/sub/a"), &at("b")).unwrap();
    assert_eq!(first_byte(&*file).unwrap(), b'1');
    assert_eq!(first_byte(&*replaced).unwrap_err().kind(), io::ErrorKind::NotFound);
    close_the_rest();
    disk.remove_file(&at("c")).unwrap();
    create_synced(&disk, &at("c"), b"6");
    assert_eq!(first_byte(&*removed).unwrap_err().kind(), io::ErrorKind::NotFound);
    // A removal that fails leaves the handle as it was.
    disk.remove_file(&at("e")).unwrap_err();
    close_the_rest();
    assert_eq!(first_byte(&*file).unwrap(), b'1');
    assert_eq!(read_file(&disk, &at("b")).unwrap(), b"1");
}

#[test]
fn handles_survive_concurrent_eviction_and_renames() {
    let dir = tempfile::tempdir().unwrap();
    let disk = RealDisk::new(2);
    let files: Vec<_> = (0..6u8)
        .map(|n| create_synced(&disk, &dir.path().join(format!("{n}.0")), &[n; 8]))
        .collect();
    let stop = AtomicBool::new(false);
    std::thread::scope(|scope| {
        for thread in 0..3u64 {
            let (files, stop) = (&files, &stop);
            scope.spawn(move || {
                for round in 0..1500u64 {
                    let n = ((round * 7 + thread * 3) % 6) as usize;
                    assert_eq!(first_byte(&*files[n]).unwrap(), n as u8);
                    if round % 5 == thread {
                        write_all_at(&*files[n], &[&[n as u8; 8]], 8 * thread).unwrap();
                    }
                    if round % 300 == 299 {
                        files.iter().for_each(|file| file.sync_data().unwrap());
                    }
                }
                stop.store(true, Ordering::Relaxed);
            });
        }
        let mut generation = 0;
        while !stop.load(Ordering::Relaxed) {
            for n in 0..6 {
                let (from, to) = (format!("{n}.{generation}"), format!("{n}.{}", generation + 1));
                disk.rename(&dir.path().join(from), &dir.path().join(to)).unwrap();
            }
            generation += 1;
            std::thread::yield_now();
        }
    });
    for file in &files {
        file.sync_data().unwrap();
    }
    for file in files.iter().chain(&files) {
        first_byte(&**file).unwrap();
    }
    assert!(disk.open_descriptors() <= 2, "{}", disk.open_descriptors());
}

#[test]
#[cfg(target_os = "linux")]
fn is_resident_reflects_page_cache() {
    let dir = tempfile::tempdir_in(env!("CARGO_MANIFEST_DIR")).unwrap();
    let disk = RealDisk::new(4);
    let file = create_synced(&disk, &dir.path().join("a"), &vec![7; 1 << 20]);
    assert!(file.is_resident(0, 1 << 20).unwrap());
    assert!(file.is_resident(1 << 20, 10).unwrap());
    let descriptor = file.descriptor().unwrap().unwrap();
    // The kernel keeps busy pages, so retry until they are dropped.
    let is_dropped = (0..1_000).any(|_| {
        rustix::fs::fadvise(&descriptor, 0, None, rustix::fs::Advice::DontNeed).unwrap();
        std::thread::sleep(Duration::from_millis(10));
        !file.is_resident(0, 1 << 20).unwrap()
    });
    assert!(is_dropped);
}

#[test]
#[cfg_attr(any(weir_portable, not(target_os = "linux")), ignore = "needs Linux")]
fn tmpfs_file_is_always_resident() {
    let dir = tempfile::tempdir_in("/dev/shm").unwrap();
    let file = create_synced(&RealDisk::new(4), &dir.path().join("a"), &[7; 100_000]);
    assert!(file.is_resident(0, 100_000).unwrap());
}

#[test]
#[cfg_attr(any(weir_portable, not(target_os = "linux")), ignore = "needs Linux")]
fn syncfs_is_unsupported_on_multiple_or_unknown_filesystems() {
    let (dir, memory) = (
        tempfile::tempdir_in(env!("CARGO_MANIFEST_DIR")).unwrap(),
        tempfile::tempdir_in("/dev/shm").unwrap(),
    );
    let syncfs = |disk: &RealDisk, dir: &Path| disk.sync_filesystem(dir).map_err(|error| error.kind());
    let disk = RealDisk::new(4);
    assert_eq!(syncfs(&disk, memory.path()), Ok(()));
    // A partition's directory that is a link to another filesystem.
    std::os::unix::fs::symlink(dir.path(), memory.path().join("t-0")).unwrap();
    create_synced(&disk, &memory.path().join("t-0/a"), b"1");
    assert_eq!(syncfs(&disk, memory.path()), Err(io::ErrorKind::Unsupported));
    // procfs is not among the filesystems with a reliable `syncfs`.
    assert_eq!(
        syncfs(&RealDisk::new(4), Path::new("/proc")),
        Err(io::ErrorKind::Unsupported)
    );
}

#[test]
#[cfg_attr(any(weir_portable, not(target_os = "linux")), ignore = "needs Linux")]
fn direct_read_handles_unaligned_range() {
    let dir = tempfile::tempdir_in(env!("CARGO_MANIFEST_DIR")).unwrap();
    let shared = RealDisk::new(4);
    let path = dir.path().join("a");
    create_synced(&shared, &path, b"0123456789");
    let slot = Arc::new(Slot::new(99, 0));
    let file = RealFile::new(slot.clone(), shared.shared.clone());
    shared.shared.paths.write().insert(path, slot);
    let mut buf = [0; 4];
    assert_eq!(
        file.read_direct(&mut buf, 3).unwrap(),
        Some(4),
        "the build directory's filesystem has direct reads"
    );
    assert_eq!(&buf, b"3456");
}

#[test]
#[cfg_attr(any(weir_portable, not(target_os = "linux")), ignore = "needs Linux")]
fn boot_id_combines_boot_file_and_filesystem() {
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("boot"), "abc\n").unwrap();
    let disk = RealDisk::with_boot_id_path(1, dir.path().join("boot"));
    let here = disk.boot_id(dir.path()).unwrap();
    assert!(here.starts_with("abc"), "{here}");
    // Older kernels have no unique mount ids.
    if here != "abc" {
        assert_ne!(disk.boot_id(Path::new("/proc")).unwrap(), here);
    }
    assert!(RealDisk::new(1).boot_id(dir.path()).unwrap().len() >= 36);
}

#[test]
fn data_directory_lock_is_exclusive() {
    let dir = tempfile::tempdir().unwrap();
    let lock = DirLock::acquire(dir.path()).unwrap();
    let refused = DirLock::acquire(dir.path()).unwrap_err();
    let expected = format!("process {}", std::process::id());
    assert!(
        matches!(&refused, LockError::Held { holder, .. } if *holder == expected),
        "{refused}"
    );
    assert!(lock.path().exists());
    drop(lock);
    DirLock::acquire(dir.path()).unwrap();
    assert!(matches!(
        DirLock::acquire(&dir.path().join("no")),
        Err(LockError::Io { .. })
    ));
}

#[test]
fn read_only_disk_rejects_writes() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("file");
    std::fs::write(&path, b"as it is").unwrap();
    let disk = RealDisk::to_read(1);
    assert_eq!(read_file(&disk, &path).unwrap(), b"as it is");
    let file = disk.open(&path).unwrap();
    assert!(write_all_at(&*file, &[b"other"], 0).is_err() && file.set_len(0).is_err());
    assert_eq!(std::fs::read(&path).unwrap(), b"as it is");
}

#[cfg(all(target_os = "linux", not(weir_portable)))]
#[test]
fn write_ahead_ring_uses_dsync_and_reads_back() {
    use crate::ring::{MIN_BYTES, Ring, RingContents};

    // The temporary directory may be on a filesystem without direct writes.
    let dir = tempfile::tempdir_in(std::env::current_exe().unwrap().parent().unwrap()).unwrap();
    let disk = RealDisk::new(4);
    let ring = Ring::create(&disk, dir.path(), uuid::Uuid::new_v4(), MIN_BYTES, || false).unwrap();
    for _ in 0..20 {
        ring.write(ring.reserve(5_000).unwrap(), |_| {}).unwrap();
        ring.free_below(ring.head()).unwrap();
    }
    // Without `O_DSYNC` nothing is durable, and `O_SYNC` takes a second flush.
    let flags = fs::read_dir("/proc/self/fd").unwrap().flatten().filter_map(|fd| {
        fs::read_link(fd.path()).ok().filter(|it| it.starts_with(dir.path()))?;
        let info = fs::read_to_string(Path::new("/proc/self/fdinfo").join(fd.file_name())).ok()?;
        i32::from_str_radix(info.lines().find_map(|it| it.strip_prefix("flags:"))?.trim(), 8).ok()
    });
    assert_eq!(flags.map(|it| it & libc::O_SYNC).max(), Some(libc::O_DSYNC));
    let stored = fs::read(ring.name().path(dir.path())).unwrap();
    assert_eq!(stored.len() as u64, MIN_BYTES);
    assert!(stored.starts_with(ring.name().id.as_bytes()));
    assert_eq!(
        RingContents::read(&disk, dir.path(), ring.name()).unwrap().corrupt_at,
        None
    );
}

#[test]
fn a_range_is_read_into_the_cache_unless_the_file_is_shorter() {
    const LEN: u64 = 3 << 20;
    let dir = tempfile::tempdir_in(std::env::current_exe().unwrap().parent().unwrap()).unwrap();
    let file = create_synced(&RealDisk::new(4), &dir.path().join("file"), &vec![7; LEN as usize]);
    system::drop_cached(file.descriptor().unwrap().unwrap().as_fd(), 0, LEN).unwrap();
    crate::disk::read_into_cache(&*file, 5..LEN).unwrap();
    assert!(file.is_resident(0, LEN as usize).unwrap());
    let error = crate::disk::read_into_cache(&*file, 5..LEN + 1).unwrap_err();
    assert_eq!(error.kind(), io::ErrorKind::UnexpectedEof);
}

#[test]
fn uncached_writes_of_any_alignment_agree_with_cached_reads() {
    let dir = tempfile::tempdir().unwrap();
    let (disk, path) = (RealDisk::new(4), dir.path().join("file"));
    let content = Vec::from_iter((0..5_000_000u32).map(|it| (it % 251) as u8));
    let file = disk.create(&path).unwrap();
    let ends = [0, 100, 70_001, 131_072, 131_073, 4_500_000, 4_718_592, 5_000_000];
    for [from, to] in ends.array_windows().copied() {
        let parts = Vec::from_iter(content[from..to].chunks(16_001));
        crate::disk::write_all_with(&parts, from as u64, |parts, at| file.write_uncached_at(parts, at)).unwrap();
        assert!(read_file(&disk, &path).unwrap() == content[..to], "{from}..{to}");
    }
    file.sync_data().unwrap();
}
