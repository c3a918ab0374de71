//! What the host's limits allow, beside what the configuration asks for.

/// The part of the process's descriptors that is for data files; the rest is for connections.
const FILES_SHARE: usize = 2;

/// How many data files may stay open, of so many descriptors.
pub fn open_files(descriptors: usize) -> usize {
    descriptors / FILES_SHARE
}

/// What is to be said at the start where `weir.max.partitions` is more than the descriptors serve. A partition that is
/// written to holds its segment open until that is synced; those that nobody writes to need none.
pub fn too_few_descriptors(max_partitions: usize, descriptors: usize) -> Option<String> {
    let served = open_files(descriptors);
    (max_partitions > served).then(|| {
        format!(
            "weir.max.partitions is {max_partitions}, and this process may open {descriptors} files: that is enough for some \
             {served} partitions that are written to at the same time. Raise the limit of open files (LimitNOFILE= of the \
             systemd unit, `ulimit -Hn` of a shell, --ulimit nofile= of a container), or lower weir.max.partitions"
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_is_said_only_where_the_descriptors_are_too_few() {
        assert_eq!(too_few_descriptors(100_000, 1 << 20), None);
        assert_eq!(too_few_descriptors(512, 1_024), None);
        let said = too_few_descriptors(100_000, 1_024).expect("they are too few");
        assert!(said.contains("100000") && said.contains("some 512 partitions") && said.contains("LimitNOFILE"));
    }
}
