//! Aborts the ongoing transactions that include a recovered partition. The recovery aborts or loses their records there, so a later
//! commit would succeed without them.

use std::collections::BTreeSet;

use client::admin::TopicPartition;
use client::{ClientError, Cluster};
use futures_util::future::join_all;

const ONGOING: &str = "Ongoing";

/// The transactional ids with an ongoing transaction in one of the `partitions`, and their timeouts.
pub(super) async fn ongoing_in(
    cluster: &Cluster,
    partitions: &BTreeSet<TopicPartition>,
) -> Result<Vec<(String, i32)>, ClientError> {
    let mut ongoing = Vec::new();
    if partitions.is_empty() {
        return Ok(ongoing);
    }
    let listed = cluster.transactions(&[]).await?.into_iter();
    for listed in listed.filter(|it| it.state == ONGOING) {
        let found = cluster.transaction(&listed.id).await?;
        if found.state == ONGOING && found.partitions.iter().any(|it| partitions.contains(it)) {
            ongoing.push((listed.id, found.timeout_ms));
        }
    }
    Ok(ongoing)
}

/// Aborts the transactions and fences their producers.
pub(super) async fn abort(cluster: &Cluster, ongoing: Vec<(String, i32)>) -> Result<(), ClientError> {
    let aborts = ongoing.iter().map(async |(id, timeout_ms)| {
        cluster.fence(id, *timeout_ms).await?;
        eprintln!("weir: aborted the open transaction of {id}");
        Ok(())
    });
    join_all(aborts).await.into_iter().collect()
}
