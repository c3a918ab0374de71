//! Tests of a whole node on failing disks and in leftover data directories.

mod disk_errors;
mod node_zero;
mod stray_directories;

use consensus::Append;

use super::test_node::{TestNode, batch};

/// Appends a record to `t-0`, and returns its offset after the commit.
async fn append(node: &TestNode, value: &[u8]) -> i64 {
    let partition = node
        .context
        .node
        .topics()
        .partition("t", 0)
        .expect("the partition is open");
    partition.writable().await.expect("the partition is writable");
    match node.context.node.append(&partition, &batch(value)).expect("appended") {
        Append::Written(written) => {
            partition.committed(partition.end()).await.expect("told");
            written.header.base_offset
        }
        other => panic!("{other:?}"),
    }
}
