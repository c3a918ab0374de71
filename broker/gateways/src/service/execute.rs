//! Executes a request on this node.

use std::sync::Arc;

use model::{Error, Index, Values};
use node::metadata::image::{Overrides, ResourceType};
use serde_json::json;
use table_api::{ApiError, Change, Operation, Reply, Request, Table, Transaction};
use tables::{ACCEPT_LOSS, DeclaredIndexes, Topic, WriteId};
use weir_network::loss_check::{self, CheckError, Passed};

use super::columns::needs_registry_columns;
use super::forward::LazyHttpRequest;
use super::{CallOutput, Outcome, RequestContext, Result, TableService, idempotency, row, stream};

impl TableService {
    pub(super) async fn execute(
        &self,
        context: RequestContext<'_>,
        request: &Request,
        form: &LazyHttpRequest,
    ) -> Result<CallOutput> {
        let (table, operation) = match request {
            Request::Table(table, operation) => (table, operation),
            Request::Commit(transaction) => {
                // The digest covers the HTTP body, so that a retry is recognized on every node, also after an upgrade.
                let id = match self.idempotency_key(context)? {
                    Some(id) => Some(id.with_content(&form.get(context, request).await?.body)),
                    None => None,
                };
                return Ok((Outcome::Reply(self.commit(context, transaction, id).await?), None));
            }
        };
        let (mut topic, declared) = self.open_table(table, operation)?;
        if needs_registry_columns(context, operation) {
            self.use_registry_columns(&mut topic, false).await?;
        }
        let reply = match operation {
            Operation::Search(search) => return Ok((self.search(context, topic, search, None).await?, declared)),
            Operation::Watch(watch) => {
                let from = self
                    .with_timeout(self.groups.start_position(&topic, None, watch))
                    .await?;
                let source = self
                    .with_timeout(stream::open_watch_source(&topic, watch, &from))
                    .await?;
                return Ok((stream::stream_outcome(source, context, self.slots.clone()), None));
            }
            Operation::GetRow(key) => {
                context.wait_for_memory().await?;
                // Waiting for a table to open needs no thread.
                let exists = self.with_timeout(topic.exists()).await?;
                let row = self
                    .read_by_key(context, 1, |_| row::get(topic.clone(), key.clone()))
                    .await;
                row.map_err(|error| row::with_missing_table_hint(error, &table.name, exists))?
            }
            Operation::Get { keys, written } => {
                if !self.with_timeout(topic.exists()).await? && requires_existing_table(context) {
                    return Err(ApiError::no_table(&table.name));
                }
                context.wait_for_memory().await?;
                let read = |max_bytes| row::get_many(topic.clone(), keys.clone(), *written, max_bytes);
                match self.is_for_sql() && !written && topic.are_cached(keys) {
                    true => read(table_api::PAGE_BYTES).await?,
                    false => self.read_by_key(context, keys.len(), read).await?,
                }
            }
            Operation::WriteRow(write) => {
                match write.change {
                    Change::Put(Some(_)) => self.check_writable(&topic).await?,
                    Change::Put(None) => {}
                    _ => _ = self.with_timeout(topic.exists()).await?,
                }
                let once = idempotency::write_row_once(topic, write.clone(), self.idempotency_key(context)?);
                let written = match write.change {
                    Change::Put(_) => self.with_timeout(once).await,
                    _ => self.run_blocking(context, once).await,
                };
                written.map_err(|error| {
                    row::with_missing_table_hint(error, &table.name, self.authorizer.topic_exists(&table.name))
                })?
            }
            Operation::Batch(writes) => {
                self.check_writable(&topic).await?;
                self.run_blocking(
                    context,
                    idempotency::write_batch_once(topic, writes.clone(), self.idempotency_key(context)?),
                )
                .await?
            }
            Operation::Group(group, cursor) => {
                self.with_timeout(self.groups.position(&topic, None, group, cursor.clone()))
                    .await?
            }
            Operation::Define => {
                self.check_writable(&topic).await?;
                self.with_timeout(topic.make()).await?;
                if Index::list(&table.indexes)?.iter().any(Index::is_unique) {
                    // The index may have been added through another node, or before a restart.
                    let checks = self.tables.announce_indexes(&table.name, &topic.indexes());
                    self.with_timeout(self.tables.confirm_indexes(&checks, false)).await?;
                }
                Reply::Defined(
                    topic.values(),
                    topic.indexes().iter().map(ToString::to_string).collect(),
                )
            }
            Operation::Alter(settings) => {
                let changes = settings
                    .iter()
                    .map(|(name, value)| (name.clone(), value.clone()))
                    .collect();
                self.alter(&topic, changes).await?;
                Reply::Document(json!({ "settings": settings.len() }))
            }
            Operation::DropIndex(index) => {
                Reply::Document(json!({ "dropped": self.with_timeout(topic.drop_index(&index.parse()?)).await? }))
            }
        };
        Ok((Outcome::Reply(reply), declared))
    }

    /// Sets topic settings, unless that would hide or delete rows and they do not accept it.
    async fn alter(&self, topic: &Topic, mut changes: Overrides) -> Result<()> {
        let node = &self.authorizer.node;
        let mut settings = node.image().overrides(ResourceType::Topic, topic.name()).clone();
        settings.extend(changes.clone());
        changes.remove(ACCEPT_LOSS);
        let client = self.groups.client.get();
        let refusal = |error: CheckError| match error {
            CheckError::Loss(_) => Error::invalid(error.to_string()),
            CheckError::Unfinished { .. } => Error::Unavailable(error.to_string()),
        };
        let passed = loss_check::check((node, client), topic.name(), settings, loss_check::deadline());
        let Passed { added, tail } = passed.await.map_err(refusal)?;
        changes.extend(added.map(|(name, value)| (name.to_owned(), value)));
        let topic = topic.clone();
        // The tail is checked even if the client stops waiting.
        let altered = tokio::spawn(async move {
            let changes: Vec<_> = changes.iter().map(|(name, value)| (&**name, &**value)).collect();
            let altered = topic.alter(&changes).await;
            if let Some(tail) = tail {
                tail.check().await.map_err(refusal)?;
            }
            altered
        });
        let failed = |error: tokio::task::JoinError| Err(Error::Unavailable(error.to_string()));
        self.with_timeout(async { altered.await.unwrap_or_else(failed) }).await
    }

    /// The table, limited to the partitions of the keys that the operation uses.
    pub(super) fn open_table(
        &self,
        table: &Table,
        operation: &Operation,
    ) -> Result<(Topic, Option<Arc<DeclaredIndexes>>)> {
        let indexes = Index::list(&table.indexes)?;
        let mut topic = Topic::new(self.tables.clone(), &table.name, table.values, indexes).reading(table.reading);
        if let Some(keys) = &table.keys {
            topic = topic.with_keys(
                keys.parse()
                    .map_err(|error| Error::invalid(format!("'keys': {error}")))?,
            );
        }
        topic = match operation {
            Operation::GetRow(key) => return Ok((topic.for_keys([key.clone()]), None)),
            Operation::WriteRow(write) => return Ok((topic.for_keys([write.key.clone()]), None)),
            Operation::Get { keys, .. } => topic.for_keys(keys.iter().cloned()),
            Operation::Batch(writes) if !writes.is_empty() => {
                topic.for_keys(writes.iter().map(|write| write.key.0.clone()))
            }
            _ => topic,
        };
        let declared = Arc::new(DeclaredIndexes::new(
            table.given.as_ref().and_then(|id| id.parse().ok()),
        ));
        Ok((topic.with_declared_indexes(declared.clone()), Some(declared)))
    }

    async fn commit(
        &self,
        context: RequestContext<'_>,
        transaction: &Arc<Transaction>,
        id: Option<WriteId>,
    ) -> Result<Reply> {
        let mut names: Vec<_> = transaction.rows().map(|(name, _)| name).collect();
        names.sort_unstable();
        names.dedup();
        if names.is_empty() {
            return Err(Error::invalid("the transaction has no reads, searches or writes").into());
        }
        let (is_distributed, mut topics) = (self.tables.spans_partitions(transaction.rows()), Vec::new());
        for name in names {
            let topic = Topic::new(self.tables.clone(), name, Values::Json, Vec::new());
            let keys = transaction.rows().filter(|(topic, _)| *topic == name);
            let topic = match keys
                .map(|(_, key)| key.map(bytes::Bytes::copy_from_slice))
                .collect::<Option<Vec<_>>>()
            {
                _ if is_distributed => topic.apart(),
                Some(keys) => topic.for_keys(keys),
                None => topic,
            };
            self.check_writable(&topic).await?;
            topics.push(topic);
        }
        self.run_blocking(context, idempotency::commit_once(topics, transaction.clone(), id))
            .await
    }

    fn idempotency_key(&self, context: RequestContext<'_>) -> model::Result<Option<WriteId>> {
        idempotency::parse_key(context.headers)
    }

    /// Rejects a write that would create a topic while that is disabled. Afterwards the table's value format is known.
    async fn check_writable(&self, topic: &Topic) -> Result<()> {
        if self.with_timeout(topic.exists()).await? || self.auto_create {
            return Ok(());
        }
        let message = format!(
            "table '{}' does not exist, and auto.create.topics.enable=false: create it with `weir topic create {0} --config \
             cleanup.policy=compact --config kv.enable=true`",
            topic.name()
        );
        Err(ApiError::new(404, "not_found", message))
    }
}

/// Whether a multi-get fails on a missing table. The client libraries read a table as empty until their first write creates it: they use
/// gRPC, or declare the table with `values`.
fn requires_existing_table(context: RequestContext<'_>) -> bool {
    #[derive(serde::Deserialize)]
    struct Body {
        values: Option<serde::de::IgnoredAny>,
    }
    let body = context
        .original
        .and_then(|(_, body)| serde_json::from_slice::<Body>(body).ok());
    body.is_some_and(|body| body.values.is_none())
}
