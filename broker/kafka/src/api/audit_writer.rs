//! Writes audit log lines to the configured target. Failed writes are retried, so a topic may receive a line twice.

use std::sync::Arc;
use std::time::Duration;

use storage::compression::Codec;
use storage::record_batch::BatchBuilder;
use weir_config::AuditTarget;
use weir_coordinator::service::{Broker, share};
use weir_network::audit::file;

use super::{Context, own_topics};

const POLL_INTERVAL: Duration = Duration::from_millis(100);
const RETRY_BACKOFF: Duration = Duration::from_secs(1);
/// How long shutdown waits for pending lines before it writes them to the broker's log instead.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(1);
const CREATE_TIMEOUT_MS: i32 = 5_000;

impl Context {
    /// Writes pending audit lines in a loop, for as long as a target is configured.
    pub async fn write_audit(self: Arc<Self>) {
        while self.audit.target().is_some() {
            let written = self.flush_audit(false).await;
            if let Err(error) = &written {
                self.audit.not_written();
                if let Some(repeated) = self.node.allow_log("the audit log", error) {
                    tracing::error!(%error, repeated, "cannot write the audit log; check weir.audit.to");
                }
            }
            tokio::time::sleep(if written.is_ok() { POLL_INTERVAL } else { RETRY_BACKOFF }).await;
        }
    }

    /// Flushes the audit log. Call it after closing the connections and before stopping the node.
    pub async fn end_audit(self: &Arc<Self>) {
        if !matches!(
            tokio::time::timeout(SHUTDOWN_TIMEOUT, self.flush_audit(true)).await,
            Ok(Ok(()))
        ) {
            while let Some(lines) = Some(self.audit.waiting(true)).filter(|lines| !lines.is_empty()) {
                write_to_broker_log(&lines);
                self.audit.written(lines.len());
            }
        }
    }

    pub(super) async fn flush_audit(self: &Arc<Self>, is_last: bool) -> Result<(), String> {
        let _guard = self.audit_lock.acquire().await;
        while let Some(target) = self.audit.target().cloned()
            && let Some(lines) = Some(self.audit.waiting(is_last)).filter(|lines| !lines.is_empty())
        {
            let count = lines.len();
            match target {
                AuditTarget::Topic(topic) => self.produce_lines(&topic, &lines).await?,
                AuditTarget::Log => self.run_blocking(move || write_to_broker_log(&lines)).await?,
                AuditTarget::File(path) => {
                    let append = move || file::append(&path, &lines).map_err(|it| format!("{}: {it}", path.display()));
                    self.run_blocking(append).await??;
                }
            }
            self.audit.written(count);
        }
        Ok(())
    }

    /// All lines of a node go to one partition, keyed by the node id.
    async fn produce_lines(self: &Arc<Self>, topic: &str, lines: &[Arc<str>]) -> Result<(), String> {
        if self.node.image().topic(topic).is_none() {
            self.create_audit_topic(topic).await?;
        }
        let (node_id, now_ms) = (self.config.load().node_id, self.node.clock().wall_ms());
        let (key, mut batch) = (node_id.to_string(), BatchBuilder::new(Codec::None));
        for line in lines {
            batch.push(now_ms, Some(key.as_bytes()), Some(line.as_bytes()), &[]);
        }
        let produced = share::produce(self, topic, node_id, batch.build()).await;
        produced.map_err(|refused| format!("topic {topic}: {}", refused.error))
    }

    async fn create_audit_topic(self: &Arc<Self>, name: &str) -> Result<(), String> {
        let result = own_topics::create(self, name, Vec::new(), CREATE_TIMEOUT_MS).await;
        match result.and_then(|result| result.error_message) {
            Some(message) if self.node.image().topic(name).is_none() => {
                Err(format!("topic {name}: {}", message.as_str()))
            }
            _ => Ok(()),
        }
    }
}

fn write_to_broker_log(lines: &[Arc<str>]) {
    lines.iter().for_each(|line| tracing::info!("audit {line}"));
}
