//! Brings the audit log's lines where they belong. What cannot be written waits, and is tried again; into a topic it may then come twice.

use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::{ApiKey, CreateTopicsRequest, CreateTopicsResponse};
use kafka_protocol::protocol::StrBytes;
use storage::compression::Codec;
use storage::record_batch::BatchBuilder;
use weir_config::AuditTarget;
use weir_network::audit::file;

use super::Context;
use super::share::produce_letters;
use super::transactions::remote::{Question, ask_here};

const LOG_TARGET: &str = "broker::api::audit_writer";

/// Between two looks for lines.
const PAUSE: Duration = Duration::from_millis(100);
/// Before lines are written again that were refused.
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// So long a stop waits for the last lines; then they go into the broker's log.
const LAST_WITHIN: Duration = Duration::from_secs(1);
const CREATE_VERSION: i16 = 7;
const CREATE_TIMEOUT_MS: i32 = 5_000;

impl Context {
    /// Writes the audit log, for ever.
    pub async fn write_audit(self: Arc<Self>) {
        while self.audit.target().is_some() {
            let written = self.write_waiting(false).await;
            if let Err(error) = &written {
                self.audit.not_written();
                if let Some(repeated) = self.node.may_say("the audit log", error) {
                    tracing::error!(target: LOG_TARGET, %error, repeated, "cannot write the audit log; check weir.audit.to");
                }
            }
            tokio::time::sleep(if written.is_ok() { PAUSE } else { RETRY_PAUSE }).await;
        }
    }

    /// Writes its last lines. Call it when the connections are closed, and before the node stops.
    pub async fn end_audit(self: &Arc<Self>) {
        if !matches!(
            tokio::time::timeout(LAST_WITHIN, self.write_waiting(true)).await,
            Ok(Ok(()))
        ) {
            while let Some(lines) = Some(self.audit.waiting(true)).filter(|lines| !lines.is_empty()) {
                log(&lines);
                self.audit.written(lines.len());
            }
        }
    }

    pub(super) async fn write_waiting(self: &Arc<Self>, is_last: bool) -> Result<(), String> {
        let _turn = self.audit_turn.acquire().await;
        while let Some(target) = self.audit.target().cloned()
            && let Some(lines) = Some(self.audit.waiting(is_last)).filter(|lines| !lines.is_empty())
        {
            let count = lines.len();
            match target {
                AuditTarget::Topic(topic) => self.produce_lines(&topic, &lines).await?,
                AuditTarget::Log => apart(move || log(&lines)).await?,
                AuditTarget::File(path) => {
                    let append = move || file::append(&path, &lines).map_err(|it| format!("{}: {it}", path.display()));
                    apart(append).await??;
                }
            }
            self.audit.written(count);
        }
        Ok(())
    }

    /// A node's lines stay together in one partition, with its id as their key.
    async fn produce_lines(self: &Arc<Self>, topic: &str, lines: &[Arc<str>]) -> Result<(), String> {
        if self.node.image().topic(topic).is_none() {
            self.make_audit_topic(topic).await?;
        }
        let (node_id, now_ms) = (self.config.load().node_id, self.node.clock().wall_ms());
        let (key, mut batch) = (node_id.to_string(), BatchBuilder::new(Codec::None));
        for line in lines {
            batch.push(now_ms, Some(key.as_bytes()), Some(line.as_bytes()), &[]);
        }
        let produced = produce_letters(self, topic, node_id, batch.build()).await;
        produced.map_err(|refused| format!("topic {topic}: {}", refused.error))
    }

    /// With the broker's defaults, whatever `auto.create.topics.enable` says.
    async fn make_audit_topic(self: &Arc<Self>, name: &str) -> Result<(), String> {
        let topic = CreatableTopic::default()
            .with_name(StrBytes::from_string(name.to_owned()).into())
            .with_num_partitions(-1)
            .with_replication_factor(-1);
        let request = CreateTopicsRequest::default()
            .with_topics(vec![topic])
            .with_timeout_ms(CREATE_TIMEOUT_MS);
        let question = Question::of(ApiKey::CreateTopics, CREATE_VERSION, &request);
        let answer = ask_here(self, &question).await;
        let answer = answer.and_then(|answer| question.read::<CreateTopicsResponse>(answer, CREATE_VERSION));
        match answer.and_then(|mut answer| answer.topics.pop()?.error_message) {
            Some(why) if self.node.image().topic(name).is_none() => Err(format!("topic {name}: {}", why.as_str())),
            _ => Ok(()),
        }
    }
}

fn log(lines: &[Arc<str>]) {
    lines
        .iter()
        .for_each(|line| tracing::info!(target: LOG_TARGET, "audit {line}"));
}

/// On a thread that may wait.
async fn apart<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, String> {
    tokio::task::spawn_blocking(work)
        .await
        .map_err(|error| error.to_string())
}
