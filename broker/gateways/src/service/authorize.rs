//! ACLs, the mutation quota and the audit log. A request is authorized as a whole, before any of it is executed or forwarded.

use std::collections::BTreeSet;

use axum::body::{Body, HttpBody};
use futures_util::StreamExt;
use model::{Index, Precondition, Values};
use table_api::{ApiError, Change, Operation, Request, Table, Write};
use tables::Topic;
use weir_network::audit::Ending;
use weir_network::authentication::Caller;
use weir_network::authorization::STALE_ACLS;

use super::{Outcome, RequestContext, Result, TableService};
use crate::TableAuthorizer;
use crate::authorizer::{BLIND_WRITE, CREATE_TABLE, MUTATION_QUOTA_EXCEEDED, Permission, READ_WRITE};

/// Writes the audit events of a request when it is dropped, so that they are written even if the client disconnects.
pub(super) struct PendingAudit<'a> {
    authorizer: &'a TableAuthorizer,
    caller: &'a Caller,
    /// Tables that did not exist and that the request may create.
    missing: Vec<&'a str>,
    /// The table whose settings or indexes the request alters, and a description of the changes.
    altered: Option<(&'a str, String)>,
    /// The HTTP status, once it is known.
    pub(super) status: Option<u16>,
}

impl TableService {
    /// Whether ACLs, quotas or the audit log apply to the caller.
    pub(super) fn needs_authorization(&self, RequestContext { caller, connection, .. }: RequestContext<'_>) -> bool {
        let has_quota = || connection.is_some_and(|(_, throttle)| throttle.has_payer());
        self.authorizer.acls_apply_to(caller)
            || self.authorizer.is_audited(caller)
            || caller.has_logged_in()
            || has_quota()
    }

    pub(crate) fn authorize_cluster(&self, caller: &Caller) -> Result<()> {
        self.check_acls_current(caller)?;
        self.authorizer.check_cluster(caller, true).map_err(ApiError::forbidden)
    }

    pub(super) fn authorize<'a>(
        &'a self,
        context: RequestContext<'a>,
        request: &'a Request,
    ) -> Result<PendingAudit<'a>> {
        let (authorizer, caller) = (&*self.authorizer, context.caller);
        self.check_acls_current(caller)?;
        let needs = self.required_permissions(request)?;
        for (topic, need) in &needs {
            authorizer
                .check_table(caller, *need, topic, true)
                .map_err(ApiError::forbidden)?;
        }
        let (mut creates, mut altered) = (self.auto_create, None);
        if let Request::Table(table, operation) = request {
            let group = match operation {
                Operation::Group(group, _) => Some(group),
                Operation::Watch(watch) => watch.group.as_ref(),
                _ => None,
            };
            if let Some(group) = group {
                authorizer.check_group(caller, group).map_err(ApiError::forbidden)?;
            }
            creates &= !matches!(operation, Operation::WriteRow(row) if !matches!(row.change, Change::Put(Some(_))));
            if needs.contains(&(&table.name, Permission::Configure)) {
                altered = Some((&*table.name, describe_changes(table, operation)));
            }
        }
        let missing = needs
            .iter()
            .filter(|(topic, need)| creates && *need == Permission::CreateIfMissing && !authorizer.topic_exists(topic));
        let missing: Vec<_> = missing.map(|(topic, _)| *topic).collect();
        if !missing.is_empty()
            && context
                .connection
                .is_some_and(|(_, throttle)| !throttle.may_make(missing.len()))
        {
            return Err(ApiError::new(429, "unavailable", MUTATION_QUOTA_EXCEEDED));
        }
        Ok(PendingAudit {
            authorizer,
            caller,
            missing,
            altered,
            status: None,
        })
    }

    /// Makes a stream fail as soon as the caller may no longer read the table. SQL streams are exempt: SQL checks the
    /// ACLs and the login for each chunk itself.
    pub(super) fn with_stream_acl_check(
        &self,
        context: RequestContext<'_>,
        request: &Request,
        outcome: Outcome,
    ) -> Outcome {
        let (Request::Table(table, _), Some(_)) = (request, context.connection) else {
            return outcome;
        };
        let guard = || {
            let (authorizer, caller, topic) = (self.authorizer.clone(), context.caller.clone(), table.name.clone());
            move || match !caller.holds() {
                true => Err(ApiError::new(
                    401,
                    "unauthorized",
                    "the login has expired or was revoked: authenticate again",
                )),
                false if authorizer.cannot_authorize(&caller) => Err(ApiError::unavailable(STALE_ACLS)),
                false => authorizer
                    .check_table(&caller, Permission::Read, &topic, true)
                    .map_err(ApiError::forbidden),
            }
        };
        match outcome {
            Outcome::Stream(mut stream) => {
                stream.guard = Some(Box::new(guard()));
                Outcome::Stream(stream)
            }
            Outcome::Relayed(response) if response.body().size_hint().exact().is_none() => {
                let guard = guard();
                let checked = move |piece| guard().map_err(|_| axum::Error::new("permission revoked")).and(piece);
                Outcome::Relayed(response.map(|body| Body::from_stream(body.into_data_stream().map(checked))))
            }
            outcome => outcome,
        }
    }

    pub(super) fn check_acls_current(&self, caller: &Caller) -> Result<()> {
        match self.authorizer.has_stale_acls_for(caller) {
            true => Err(ApiError::unavailable(STALE_ACLS)),
            false => Ok(()),
        }
    }

    fn required_permissions<'r>(&self, request: &'r Request) -> Result<BTreeSet<(&'r str, Permission)>> {
        let to_write = |is_blind| if is_blind { BLIND_WRITE } else { READ_WRITE };
        let (table, operation) = match request {
            Request::Table(table, operation) => (table, operation),
            Request::Commit(transaction) => {
                let read = transaction.reads.iter().map(|read| &*read.topic);
                let read = read.chain(transaction.predicates().map(|search| &*search.topic));
                let written = transaction.written();
                let written = written
                    .flat_map(|(topic, write)| to_write(write.is_blind()).iter().map(move |need| (topic, *need)));
                return Ok(read.map(|topic| (topic, Permission::Read)).chain(written).collect());
            }
        };
        let needs = match operation {
            Operation::GetRow(_)
            | Operation::Get { .. }
            | Operation::Search(_)
            | Operation::Watch(_)
            | Operation::Group(..) => &[Permission::Read],
            Operation::WriteRow(row) => {
                to_write(matches!(row.change, Change::Put(_)) && row.only_if == Precondition::None)
            }
            Operation::Batch(writes) => to_write(writes.iter().all(Write::is_blind)),
            Operation::Define => &[Permission::Describe, Permission::CreateIfMissing],
            Operation::Alter(_) | Operation::DropIndex(_) => &[Permission::Configure],
        };
        let needs = needs.iter().copied().chain(self.index_permission(table)?);
        Ok(needs.map(|need| (&*table.name, need)).collect())
    }

    /// The permission needed for the indexes that a request declares. Even a read creates them, including on a table
    /// that another request is creating.
    fn index_permission(&self, table: &Table) -> Result<Option<Permission>> {
        let wanted = Index::list(&table.indexes)?;
        Ok(
            match self.authorizer.node.image().topic(&table.name).map(|topic| topic.id) {
                _ if wanted.is_empty() => None,
                None => Some(Permission::CreateStrict),
                id if id == table.given.as_ref().and_then(|id| id.parse().ok()) => None,
                Some(_) => {
                    let existing = Topic::new(self.tables.clone(), &table.name, Values::Json, Vec::new()).indexes();
                    wanted
                        .iter()
                        .any(|index| !existing.contains(index))
                        .then_some(Permission::Configure)
                }
            },
        )
    }
}

/// The detail of an `AlterTable` event.
fn describe_changes(table: &Table, operation: &Operation) -> String {
    let mut changes = match operation {
        Operation::Alter(settings) => settings.iter().map(|(name, value)| format!("{name}={value}")).collect(),
        Operation::DropIndex(index) => vec![format!("drop index {index}")],
        _ => Vec::new(),
    };
    changes.extend((!table.indexes.is_empty()).then(|| format!("indexes {}", table.indexes)));
    changes.join(", ")
}

impl Drop for PendingAudit<'_> {
    fn drop(&mut self) {
        let is_unknown = self.status.is_none_or(|status| status >= 500);
        for topic in &self.missing {
            let ending = match self.authorizer.topic_exists(topic) {
                true => Ending::Done,
                false if is_unknown => Ending::Unknown,
                false => continue,
            };
            self.authorizer
                .audit_event(self.caller, CREATE_TABLE, topic, None, ending);
        }
        if let Some((topic, detail)) = &self.altered {
            let ending = match self.status {
                Some(200..300) => Ending::Done,
                Some(status @ 400..500) => Ending::Failed(&status.to_string()),
                _ => Ending::Unknown,
            };
            self.authorizer
                .audit_event(self.caller, "AlterTable", topic, Some(detail), ending);
        }
    }
}
