//! Repairs of the remote store, which travel in a tagged field of an ElectLeaders request for no partitions. Kafka ignores that field.

use std::time::Duration;

use kafka_protocol::messages::ElectLeadersRequest;
use weir_metadata::remote_repair::{Reply, Request, decode, encode};

use crate::cluster::{Cluster, Effect};
use crate::error::{ClientError, check_code};

/// The tagged field with a [`Request`], and in the response with a [`Reply`].
pub const REMOTE_REPAIR_TAG: i32 = 10_070;

/// Initial and maximum interval for polling a running repair. The interval doubles after each poll.
const POLL_BACKOFF: (Duration, Duration) = (Duration::from_millis(50), Duration::from_secs(5));

impl Cluster {
    /// Sends a repair to the partition leader or the controller and waits for it to finish. Returns `None` for Kafka.
    pub async fn repair_remote(&self, request: &Request) -> Result<Option<Reply>, ClientError> {
        let message = ElectLeadersRequest::default()
            .with_topic_partitions(Some(Vec::new()))
            .with_unknown_tagged_field(REMOTE_REPAIR_TAG, encode(request).into());
        let partition = match request {
            Request::Partition(topic, index, _) | Request::Pointer(topic, index) => Some((topic.clone(), *index)),
            _ => None,
        };
        let subject = || match &partition {
            Some((topic, index)) => format!("{topic}-{index}"),
            None => "the remote store".to_owned(),
        };
        // A repair is idempotent.
        let attempt = async || {
            let broker = match &partition {
                Some(partition) => self.leader_of(partition).await?,
                None => self.controller().await?,
            };
            let response = broker.call(&message).await?;
            check_code(response.error_code, subject())?;
            match response
                .unknown_tagged_fields
                .get(&REMOTE_REPAIR_TAG)
                .and_then(|it| decode(it))
            {
                Some(Reply::NotLeader) => Err(ClientError::NoLeader { subject: subject() }),
                reply => Ok(reply),
            }
        };
        let mut pause = POLL_BACKOFF.0;
        loop {
            match self.retry(Effect::None, &attempt).await? {
                Some(Reply::Running) => tokio::time::sleep(pause).await,
                reply => return Ok(reply),
            }
            pause = POLL_BACKOFF.1.min(2 * pause);
        }
    }
}
