//! Fails an AlterConfigs or IncrementalAlterConfigs request that adds a unique index over duplicates. The receiving broker holds back
//! the response until the index is built, and the tables drop a failed one again.

use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::{
    AlterConfigsRequest, AlterConfigsResponse, ApiKey, IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse,
    alter_configs_response, incremental_alter_configs_response,
};
use kafka_protocol::protocol::StrBytes;
use model::{Error, Index};
use node::metadata::image::ResourceType;
use tables::Tables;
use tokio::time::{Instant, timeout_at};
use weir_network::authorization::{self, Operation};
use weir_network::connection::{Outcome, Request};

use super::{Context, forward, reply};

/// How long a response waits for the builds; well within an admin client's default timeout of 30 s. After that, the change counts as
/// made, and an index over duplicates stays `failed`.
const BUILD_WAIT: Duration = Duration::from_secs(15);

/// The unique indexes that a request adds.
pub(super) struct NewUniqueIndexes {
    tables: Arc<Tables>,
    /// The request without its body, for the response.
    request: Request,
    /// The type and name of all its resources.
    resources: Vec<(i8, StrBytes)>,
    topics: Vec<TableChange>,
}

struct TableChange {
    topic: String,
    before: Vec<Index>,
    after: Vec<Index>,
    /// Whether the client may read the rows.
    may_read: bool,
}

impl TableChange {
    /// Drops the new unique indexes, which could not be checked because of `cause`. Returns the error for the client.
    async fn withdraw(&self, tables: &Tables, cause: &Error) -> String {
        let mut kept = tables.indexes(&self.topic);
        let listed = kept.len();
        kept.retain(|it| !it.is_unique() || self.before.contains(it) || !self.after.contains(it));
        if kept.len() == listed {
            return cause.to_string();
        }
        let change = [("kv.indexes".to_owned(), Index::text(&kept))];
        match tables.alter_checked(&self.topic, change.into()).await {
            Ok(()) => {
                format!("the unique index was not added, because the rows could not be checked for duplicates: {cause}")
            }
            Err(_) => cause.to_string(),
        }
    }
}

impl NewUniqueIndexes {
    /// To be called before the request is handled.
    pub(super) fn announce(context: &Context, request: &Request) -> Option<Self> {
        // The two request types have the same fields but no common trait.
        macro_rules! index_lists {
            ($request:ty) => {{
                let body = request.decode::<$request>().ok().filter(|it| !it.validate_only)?;
                Vec::from_iter(body.resources.into_iter().map(|resource| {
                    let setting = resource
                        .configs
                        .into_iter()
                        .rfind(|it| it.name.as_str() == "kv.indexes");
                    (
                        resource.resource_type,
                        resource.resource_name,
                        setting.and_then(|it| it.value),
                    )
                }))
            }};
        }
        let lists = if request.header.api.is(ApiKey::IncrementalAlterConfigs) {
            index_lists!(IncrementalAlterConfigsRequest)
        } else if request.header.api.is(ApiKey::AlterConfigs) {
            index_lists!(AlterConfigsRequest)
        } else {
            return None;
        };
        // A cluster link copies the settings of a table, whatever its rows.
        if forward::is_forwarded(request) || request.header.client_id.as_deref() == Some("weir-link") {
            return None;
        }
        let tables = context.tables.get().and_then(Weak::upgrade)?;
        let mut topics = Vec::new();
        for (kind, name, list) in &lists {
            let may = |operation| {
                (context.access).may(&request.connection, operation, authorization::ResourceType::Topic, name)
            };
            if *kind == ResourceType::Topic.code()
                && let Some(Ok(indexes)) = list.as_deref().map(Index::list)
                && may(Operation::AlterConfigs)
                && tables.announce_indexes(name, &indexes)
            {
                topics.push(TableChange {
                    topic: name.to_string(),
                    before: tables.indexes(name),
                    after: indexes,
                    may_read: may(Operation::Read),
                });
            }
        }
        (!topics.is_empty()).then(|| NewUniqueIndexes {
            tables,
            request: Request {
                header: request.header.clone(),
                body: Bytes::new(),
                connection: request.connection.clone(),
                received_at: request.received_at,
            },
            resources: lists.into_iter().map(|(kind, name, _)| (kind, name)).collect(),
            topics,
        })
    }

    /// Replaces the request's outcome with an error if an index has duplicates, or its check fails.
    pub(super) fn confirm(self, mut outcome: Outcome) -> Outcome {
        Outcome::later(async move {
            while let Outcome::Later(later) | Outcome::Detached(later) = outcome {
                outcome = later.await;
            }
            if matches!(outcome, Outcome::Large(_)) {
                return outcome;
            }
            let (deadline, mut problems) = (Instant::now() + BUILD_WAIT, Vec::new());
            for change in &self.topics {
                let confirmed = self
                    .tables
                    .confirm_indexes(&change.topic, &change.after, change.may_read);
                let confirmed = timeout_at(deadline, confirmed).await;
                match confirmed {
                    Ok(Err(error @ Error::Invalid { .. })) => problems.push(error.to_string()),
                    Ok(Err(error)) => problems.push(change.withdraw(&self.tables, &error).await),
                    Ok(Ok(())) | Err(_) => {}
                }
            }
            match problems.is_empty() {
                true => outcome,
                false => self.reject(&problems.join("; ")),
            }
        })
    }

    fn reject(&self, problem: &str) -> Outcome {
        let message = Some(StrBytes::from_string(format!(
            "{problem}. The request's other changes were not undone"
        )));
        macro_rules! refusal {
            ($response:ty, $module:ident) => {{
                let each = self.resources.iter().map(|(kind, name)| {
                    $module::AlterConfigsResourceResponse::default()
                        .with_resource_type(*kind)
                        .with_resource_name(name.clone())
                        .with_error_code(ResponseError::PolicyViolation.code())
                        .with_error_message(message.clone())
                });
                reply(
                    &self.request,
                    &<$response>::default().with_responses(each.collect()),
                    true,
                )
            }};
        }
        match self.request.header.api.is(ApiKey::IncrementalAlterConfigs) {
            true => refusal!(IncrementalAlterConfigsResponse, incremental_alter_configs_response),
            false => refusal!(AlterConfigsResponse, alter_configs_response),
        }
    }
}
