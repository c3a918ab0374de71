//! Nodes with their handlers on disks that refuse, and in data directories that others have left.

mod node_zero;
mod refused;
mod strays;

use consensus::Append;

use super::test_node::{TestNode, batch};

/// Appends a record to the first partition of the topic `t`, and answers its offset once it is committed.
async fn append(node: &TestNode, value: &[u8]) -> i64 {
    let partition = node.context.node.topics().partition("t", 0).expect("it is open");
    partition.writable().await.expect("it takes batches");
    match node.context.node.append(&partition, &batch(value)).expect("appended") {
        Append::Written(written) => {
            partition.committed(partition.end()).await.expect("told");
            written.header.base_offset
        }
        other => panic!("{other:?}"),
    }
}
