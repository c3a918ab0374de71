//! Compares the configuration with the open file limit of the process.

use super::properties::broker_property;

/// Data files may use the open file limit divided by this number. The other descriptors are for connections.
const DATA_FILE_FD_DIVISOR: usize = 2;
/// Linux's default hard limit. Service managers and container runtimes set more.
const DEFAULT_FD_HARD_LIMIT: usize = 4_096;

/// How many data files may stay open, given the open file limit.
pub fn open_files(descriptors: usize) -> usize {
    descriptors / DATA_FILE_FD_DIVISOR
}

/// The startup warning if the open file limit is too low for `weir.max.partitions`. A partition keeps its segment open from a
/// write until its sync; an idle one needs no descriptor.
///
/// The default of `weir.max.partitions` is only a ceiling and says nothing about the expected load. If the setting has
/// its default value, only an unusually low file limit causes the warning.
pub fn too_few_descriptors(max_partitions: usize, descriptors: usize) -> Option<String> {
    let default = broker_property("weir.max.partitions").and_then(|property| property.default?.parse().ok());
    let is_usual = default == Some(max_partitions) && descriptors >= DEFAULT_FD_HARD_LIMIT;
    let served = open_files(descriptors);
    (max_partitions > served && !is_usual).then(|| {
        format!(
            "the open file limit of {descriptors} allows concurrent writes to about {served} partitions, but \
             weir.max.partitions is {max_partitions}: raise the limit (LimitNOFILE= in the systemd unit, `ulimit -Hn` in a \
             shell, --ulimit nofile= for a container), or lower weir.max.partitions"
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn default_max_partitions_does_not_warn_with_usual_file_limit() {
        for descriptors in [4_096, 10_240, 20_000, 65_536, 1 << 20] {
            assert_eq!(too_few_descriptors(100_000, descriptors), None, "{descriptors}");
        }
    }

    #[test]
    fn warns_if_file_limit_is_unusually_low() {
        let warning = too_few_descriptors(100_000, 1_024).expect("the limit is too low");
        assert!(
            warning.contains("100000") && warning.contains("about 512 partitions") && warning.contains("LimitNOFILE")
        );
    }

    #[test]
    fn warns_if_max_partitions_exceeds_file_limit() {
        assert_eq!(too_few_descriptors(512, 1_024), None);
        assert_eq!(too_few_descriptors(10_000, 20_000), None);
        assert!(too_few_descriptors(10_001, 20_000).is_some());
        assert!(too_few_descriptors(200_000, 65_536).is_some());
    }
}
