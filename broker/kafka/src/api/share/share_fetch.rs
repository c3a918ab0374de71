//! ShareFetch and ShareAcknowledge, versions 1 and 2. UNSUPPORTED_VERSION while `share.version` is 0.
//!
//! Acknowledgements take effect immediately, in request order, and are confirmed after the coordinator has committed them. Records are
//! acquired after that, so that their locks do not run down meanwhile.
//!
//! Deviations: an acknowledgement that is not saved in time gets an error but may still take effect, whereas Kafka rolls it back. A
//! response has only batches with acquired records. Nothing is acquired for a consumer that exceeds its quota, whereas Kafka acquires
//! records and omits them.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::ApiKey;
use node::TopicKey;
use node::metadata::features::SHARE_VERSION;
use tokio::time::{Instant, timeout_at};
use weir_coordinator::codec::share_fetch::{self, Limits, PartitionResponse, ShareRequest, ShareResponse};
use weir_coordinator::group::MAX_NAME_BYTES;
use weir_coordinator::service::Broker;
use weir_coordinator::service::share::{ShareFetch, manager};
use weir_coordinator::share::queue::{Acknowledgement, AcquireRequest};
use weir_coordinator::share::sessions::{CLOSE, Member, OPEN, Place};
use weir_coordinator::share::{Key, Refused, Rules};
use weir_metrics::Limit;
use weir_network::connection::limits::SMALL_FRAME;
use weir_network::connection::{ConnectionInfo, Outcome, Request};
use weir_wire::{ApiSpec, RequestHeader};

use crate::api::group_response::without_client_id;
use crate::api::response_budget::check_count;
use crate::api::{Context, leader_hints};

/// The length of a UUID in text form.
const MAX_MEMBER_ID_LEN: usize = 36;
/// The `acquire_mode` that makes `max_records` a strict limit.
const ACQUIRE_MODE_RECORD_LIMIT: i8 = 1;
/// How long to wait for acknowledgements to be persisted.
const SAVE_TIMEOUT: Duration = Duration::from_secs(5);
/// Caps `max_wait_ms`.
const MAX_WAIT: Duration = Duration::from_secs(600);

pub(in crate::api) fn handle(context: &Arc<Context>, request: Request) -> Outcome {
    let header = without_client_id(&request.header);
    let mut body = or_close!(share_fetch::decode(&header, &request.body));
    or_close!(check_count(&context.limits, body.places.len()));
    let deadline = Instant::now() + MAX_WAIT.min(Duration::from_millis(body.limits.max_wait_ms.max(0) as u64));
    let mut interrupt = context.fetch_interrupter.subscribe(request.body.len() > SMALL_FRAME);
    let is_fetch = header.api.is(ApiKey::ShareFetch);
    let (member, partitions) = match update_session(context, &request, &body, is_fetch) {
        Ok(entered) => entered,
        Err(refused) if refused.error != ResponseError::ShareSessionLimitReached => return reject(&header, refused),
        Err(refused) => {
            context.limits.reached(Limit::MaxShareSessions);
            // Delay the error, because the client retries without backoff.
            return Outcome::later(async move {
                _ = timeout_at(deadline, interrupt.triggered()).await;
                reject(&header, refused)
            });
        }
    };
    if let Some(client) = context.quota_client(&request) {
        let quota_cap = if client.has_read_too_much() {
            0
        } else {
            client.max_fetch_bytes()
        };
        body.limits.max_bytes = body.limits.max_bytes.min(i32::try_from(quota_cap).unwrap_or(i32::MAX));
    }
    let mut exchange = ShareCall {
        context: context.clone(),
        connection: request.connection,
        api: header.api,
        rules: context.share_rules(&member.group),
        member,
        results: BTreeMap::new(),
    };
    let saves = exchange.acknowledge(body.places, is_fetch);
    if body.epoch == CLOSE {
        manager::release(&**context, &exchange.member);
    }
    Outcome::later(async move {
        exchange.await_saves(saves).await;
        if body.limits.max_records > 0 && body.limits.max_bytes > 0 {
            let fetch = exchange.prepare_fetch(&partitions, body.limits);
            let fetched: Vec<Place> = fetch
                .partitions
                .iter()
                .map(|it| (it.key.topic_id, it.key.partition))
                .collect();
            if !fetched.is_empty() {
                let results = fetch.run(deadline.into_std(), interrupt.triggered()).await;
                fetched
                    .into_iter()
                    .zip(results)
                    .for_each(|(id, it)| exchange.add_fetched(id, it));
            }
        }
        exchange.respond(&header)
    })
}

/// Validates a request and applies it to its share session. Returns the member and the partitions to fetch.
fn update_session(
    context: &Arc<Context>,
    request: &Request,
    body: &ShareRequest,
    is_fetch: bool,
) -> Result<(Member, Vec<Place>), Refused> {
    let invalid = |message: &str| Refused::new(ResponseError::InvalidRequest, message);
    if context.node.image().feature_level(SHARE_VERSION) < 1 {
        let message = "Share groups are disabled: the feature share.version is 0.";
        return Err(Refused::new(ResponseError::UnsupportedVersion, message));
    }
    if let Some(group) = &body.group {
        context.authorizer(request).check_group(group)?;
    }
    let id = body
        .member
        .clone()
        .filter(|id| (1..=MAX_MEMBER_ID_LEN).contains(&id.chars().count()));
    let member = Member {
        group: body.group.clone().ok_or_else(|| invalid("The group id is missing."))?,
        id: id.ok_or_else(|| invalid("The member id must have 1 to 36 characters."))?,
    };
    if member.group.len() > MAX_NAME_BYTES {
        return Err(invalid("The group id is longer than 32,767 bytes."));
    }
    let limits = body.limits;
    if body.renews
        && [
            limits.max_wait_ms,
            limits.min_bytes,
            limits.max_bytes,
            limits.max_records,
        ] != [0; 4]
    {
        return Err(invalid(
            "With IsRenewAck, MaxWaitMs, MinBytes, MaxBytes and MaxRecords must be 0.",
        ));
    }
    if limits.max_records < 0 {
        return Err(invalid("MaxRecords must not be negative."));
    }
    if !(0..=ACQUIRE_MODE_RECORD_LIMIT).contains(&limits.acquire_mode) {
        return Err(invalid(
            "ShareAcquireMode must be 0 (batch-optimized) or 1 (record limit).",
        ));
    }
    let opens = is_fetch && body.epoch == OPEN;
    if opens
        && body
            .places
            .iter()
            .any(|(_, acknowledgements)| !acknowledgements.as_ref().is_ok_and(Vec::is_empty))
    {
        return Err(invalid("A request that opens a session cannot acknowledge records."));
    }
    if opens {
        manager::release_if_disconnected(&**context, &member);
    }
    let partitions = manager::with_sessions(context, &member, |sessions| {
        if context.access.is_on() {
            // A session's principal is known only while its connection is open.
            let opener = sessions.connection_of(&member).and_then(Weak::upgrade);
            match opener.map(|it| it.identity().principal == request.connection.identity().principal) {
                Some(false) if opens => return Err(ResponseError::GroupAuthorizationFailed),
                Some(false) | None if !opens && body.epoch != OPEN => return Err(ResponseError::ShareSessionNotFound),
                _ => {}
            }
        }
        match opens {
            true => sessions.open(&member, Arc::downgrade(&request.connection))?,
            false => sessions.advance(&member, body.epoch)?,
        }
        let forgotten = if opens { &[] } else { &body.forgotten[..] };
        match is_fetch {
            true => sessions.update(&member, body.places.iter().map(|(key, _)| *key), forgotten),
            false => Ok(Vec::new()),
        }
    });
    if partitions == Err(ResponseError::ShareSessionLimitReached) {
        manager::release(&**context, &member);
    }
    Ok((member, partitions?))
}

fn reject(header: &RequestHeader, refused: Refused) -> Outcome {
    let response = ShareResponse {
        refused: Some(refused),
        ..ShareResponse::default()
    };
    response.into_response(header).into()
}

/// A ShareFetch or ShareAcknowledge in progress.
struct ShareCall {
    context: Arc<Context>,
    connection: Arc<ConnectionInfo>,
    api: &'static ApiSpec,
    member: Member,
    rules: Rules,
    results: BTreeMap<Place, PartitionResponse>,
}

type PendingStateSave = manager::PendingSave<Context>;

impl ShareCall {
    /// Checked on every request, both for acknowledging and for fetching.
    fn authorize(&self, (topic_id, _): Place) -> Result<(), ResponseError> {
        self.context
            .authorizer_for(&self.connection, self.api)
            .check_topic_by_key(TopicKey::Id(topic_id))
    }

    fn share_partition_key(&self, (topic_id, partition): Place) -> Key {
        Key {
            group: self.member.group.clone(),
            topic_id,
            partition,
        }
    }

    /// Applies the acknowledgements, skipping partitions that a ShareFetch names only to fetch. If the request has no
    /// acknowledgements at all, only the partitions that fail get a result.
    fn acknowledge(
        &mut self,
        partitions: Vec<(Place, Result<Vec<Acknowledgement>, Refused>)>,
        is_fetch: bool,
    ) -> Vec<PendingStateSave> {
        let no_acks = partitions.iter().all(|(_, all)| all.as_ref().is_ok_and(Vec::is_empty));
        let mut saves = Vec::new();
        for (id, acknowledgements) in partitions {
            if is_fetch && acknowledgements.as_ref().is_ok_and(Vec::is_empty) {
                continue;
            }
            let applied = acknowledgements.and_then(|acknowledgements| {
                if self.results.contains_key(&id) {
                    return Err(Refused::new(
                        ResponseError::InvalidRequest,
                        "The request acknowledges the same partition twice.",
                    ));
                }
                self.authorize(id)?;
                let (key, member_id) = (self.share_partition_key(id), &self.member.id);
                saves.extend(manager::acknowledge(
                    &*self.context,
                    &key,
                    member_id,
                    &acknowledgements,
                    &self.rules,
                )?);
                Ok(())
            });
            if no_acks && applied.is_ok() {
                continue;
            }
            let result = self.results.entry(id).or_default();
            result.not_acknowledged = result.not_acknowledged.take().or(applied.err());
        }
        saves
    }

    async fn await_saves(&mut self, saves: Vec<PendingStateSave>) {
        let deadline = Instant::now() + SAVE_TIMEOUT;
        for (share_partition, version) in saves {
            let saved = timeout_at(deadline, share_partition.until_saved(version)).await;
            if let Err(refused) = saved.unwrap_or_else(|_| Err(ResponseError::CoordinatorNotAvailable.into())) {
                let id = (share_partition.key.topic_id, share_partition.key.partition);
                self.results.entry(id).or_default().not_acknowledged = Some(refused);
            }
        }
    }

    /// Builds the fetch for the partitions that this node leads, and records errors for the others.
    fn prepare_fetch(&mut self, partitions: &[Place], limits: Limits) -> ShareFetch<Context> {
        let mut found = Vec::with_capacity(partitions.len());
        for &id in partitions {
            let is_new_member = manager::with_sessions(&self.context, &self.member, |sessions| {
                sessions.is_due(&self.member, id)
            });
            match self
                .authorize(id)
                .and_then(|()| manager::find_or_load(&self.context, &self.share_partition_key(id), is_new_member))
            {
                Ok(share_partition) => found.push(share_partition),
                Err(error) => self.results.entry(id).or_default().not_fetched = Some(error.into()),
            }
        }
        let max_bytes = (limits.max_bytes as u64).min(self.context.config.load().network.fetch_max_bytes as u64);
        ShareFetch {
            broker: self.context.clone(),
            partitions: found,
            request: AcquireRequest {
                member: self.member.id.clone(),
                max_records: limits.max_records.into(),
                is_exact: limits.acquire_mode == ACQUIRE_MODE_RECORD_LIMIT,
                batch_size: limits.batch_size.into(),
            },
            rules: self.rules.clone(),
            min_bytes: max_bytes.min(limits.min_bytes.max(0) as u64),
            max_bytes,
        }
    }

    /// Adds a partition's fetch result to the response, if it has records or the session must report it.
    fn add_fetched(&mut self, id: Place, mut fetched: PartitionResponse) {
        let has_failed = fetched.not_fetched.is_some();
        let is_due = manager::with_sessions(&self.context, &self.member, |sessions| {
            sessions.must_report(&self.member, id, has_failed)
        });
        if is_due || !fetched.acquired.is_empty() {
            let result = self.results.entry(id).or_default();
            fetched.not_acknowledged = result.not_acknowledged.take();
            *result = fetched;
        }
    }

    fn respond(mut self, header: &RequestHeader) -> Outcome {
        for (&(topic_id, index), result) in &mut self.results {
            let mut refusals = result.not_fetched.iter().chain(&result.not_acknowledged);
            if refusals.any(|refused| leader_hints::is_leader_error(refused.error.code())) {
                let hint = leader_hints::hint(&self.context, &self.connection, TopicKey::Id(topic_id), index);
                result.leader = Some(hint.map_or((-1, -1), |leader| (leader.node_id, leader.epoch)));
            }
        }
        let leaders = self.results.values().filter_map(|result| Some(result.leader?.0));
        let listener = &self.connection.listener;
        let endpoints = leader_hints::endpoints(&self.context, listener, leaders.collect()).collect();
        let response = ShareResponse {
            refused: None,
            lock_ms: self.rules.lock_ms,
            places: self.results.into_iter().collect(),
            endpoints,
        };
        response.into_response(header).into()
    }
}
