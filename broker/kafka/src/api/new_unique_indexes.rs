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
use model::Index;
use node::metadata::image::ResourceType;
use tables::{IndexCheck, Tables};
use tokio::time::{Instant, timeout_at};
use weir_network::authorization::{self, Operation};
use weir_network::connection::{Outcome, Request};

use super::{Context, forward, reply};

/// How long a response waits for the builds; well within an admin client's default timeout of 30 s. After that, the request fails,
/// and the tables continue the check.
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
    checks: Vec<Arc<IndexCheck>>,
    /// Whether the client may read the rows.
    may_read: bool,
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
                && let checks = tables.announce_indexes(name, &indexes)
                && !checks.is_empty()
            {
                topics.push(TableChange {
                    topic: name.to_string(),
                    checks,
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

    /// Replaces the request's outcome with an error if an index has duplicates, or its check fails or is not finished.
    pub(super) fn confirm(self, mut outcome: Outcome) -> Outcome {
        Outcome::later(async move {
            while let Outcome::Later(later) | Outcome::Detached(later) = outcome {
                outcome = later.await;
            }
            if matches!(outcome, Outcome::Large(_)) {
                return outcome;
            }
            let (deadline, mut problems) = (Instant::now() + BUILD_WAIT, Vec::new());
            let mut code = ResponseError::OperationNotAttempted;
            for change in &self.topics {
                match timeout_at(deadline, self.tables.confirm_indexes(&change.checks, change.may_read)).await {
                    Ok(Ok(())) => {}
                    Ok(Err(error)) => {
                        code = ResponseError::PolicyViolation;
                        problems.push(error.to_string());
                    }
                    Err(_) => problems.push(format!(
                        "the check of {} for duplicates is not finished: it continues, and drops the unique index if it finds \
                         any; repeat the request to wait for the result",
                        change.topic
                    )),
                }
            }
            match problems.is_empty() {
                true => outcome,
                false => self.reject(code, &problems.join("; ")),
            }
        })
    }

    fn reject(&self, error: ResponseError, problem: &str) -> Outcome {
        let message = Some(StrBytes::from_string(format!(
            "{problem}. The request's other changes were not undone"
        )));
        macro_rules! refusal {
            ($response:ty, $module:ident) => {{
                let each = self.resources.iter().map(|(kind, name)| {
                    $module::AlterConfigsResourceResponse::default()
                        .with_resource_type(*kind)
                        .with_resource_name(name.clone())
                        .with_error_code(error.code())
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
