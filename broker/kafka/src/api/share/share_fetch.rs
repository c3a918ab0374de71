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
use kafka_protocol::protocol::StrBytes;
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
use weir_wire::fetch_response::NodeEndpoint;
use weir_wire::{ApiSpec, RequestHeader};

use crate::api::group_response::detached;
use crate::api::response_budget::check_names;
use crate::api::{Context, leader_hints};

/// The longest id of a member: a UUID.
const MAX_MEMBER_ID: usize = 36;
/// The `acquire_mode` of a consumer that takes no more than `max_records`.
const RECORD_LIMIT: i8 = 1;
/// So long acknowledgements may take to be saved.
const SAVED_WITHIN: Duration = Duration::from_secs(5);
/// The longest that a fetch waits, whatever it asks.
const MAX_WAIT: Duration = Duration::from_secs(600);

pub(in crate::api) fn handle(context: &Arc<Context>, request: Request) -> Outcome {
    let header = detached(&request.header);
    let mut body = match share_fetch::decode(&header, &request.body) {
        Ok(body) => body,
        Err(error) => return error.into(),
    };
    if let Err(close) = check_names(&context.limits, body.places.len()) {
        return close;
    }
    let deadline = Instant::now() + MAX_WAIT.min(Duration::from_millis(body.limits.max_wait_ms.max(0) as u64));
    let mut interrupt = context.patience.wait(request.body.len() > SMALL_FRAME);
    let fetches = header.api.is(ApiKey::ShareFetch);
    let (member, places) = match enter(context, &request, &body, fetches) {
        Ok(entered) => entered,
        Err(refused) if refused.error != ResponseError::ShareSessionLimitReached => return refuse(&header, refused),
        Err(refused) => {
            context.limits.reached(Limit::MaxShareSessions);
            // Its client asks again without a pause.
            return Outcome::later(async move {
                _ = timeout_at(deadline, interrupt.over()).await;
                refuse(&header, refused)
            });
        }
    };
    if let Some(client) = context.metered(&request) {
        let most = if client.has_read_too_much() {
            0
        } else {
            client.most_read()
        };
        body.limits.max_bytes = body.limits.max_bytes.min(i32::try_from(most).unwrap_or(i32::MAX));
    }
    let mut exchange = Exchange {
        context: context.clone(),
        connection: request.connection,
        api: header.api,
        rules: context.share_rules(&member.group),
        member,
        answers: BTreeMap::new(),
    };
    let saves = exchange.acknowledge(body.places, fetches);
    if body.epoch == CLOSE {
        manager::release(&**context, &exchange.member);
    }
    Outcome::later(async move {
        exchange.await_saves(saves).await;
        if body.limits.max_records > 0 && body.limits.max_bytes > 0 {
            let fetch = exchange.prepare(&places, body.limits);
            let fetched: Vec<Place> = fetch
                .partitions
                .iter()
                .map(|it| (it.key.topic_id, it.key.partition))
                .collect();
            if !fetched.is_empty() {
                let answers = fetch.run(deadline.into_std(), interrupt.over()).await;
                fetched
                    .into_iter()
                    .zip(answers)
                    .for_each(|(place, it)| exchange.tell(place, it));
            }
        }
        exchange.answer(&header)
    })
}

/// Checks a request, and takes it into its session. Who asks, and the partitions to fetch from.
fn enter(
    context: &Arc<Context>,
    request: &Request,
    body: &ShareRequest,
    fetches: bool,
) -> Result<(Member, Vec<Place>), Refused> {
    let invalid = |why: &str| Refused::new(ResponseError::InvalidRequest, why);
    if context.node.image().feature_level(SHARE_VERSION) < 1 {
        let why = "Share groups are disabled: the feature share.version is 0.";
        return Err(Refused::new(ResponseError::UnsupportedVersion, why));
    }
    if let Some(group) = &body.group {
        context.authorizer(request).group(group)?;
    }
    let id = body
        .member
        .clone()
        .filter(|id| (1..=MAX_MEMBER_ID).contains(&id.chars().count()));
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
    if !(0..=RECORD_LIMIT).contains(&limits.acquire_mode) {
        return Err(invalid(
            "ShareAcquireMode must be 0 (batch-optimized) or 1 (record limit).",
        ));
    }
    let opens = fetches && body.epoch == OPEN;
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
    let places = manager::with_sessions(context, &member, |sessions| {
        if context.access.is_on() {
            // Whose a session is, is known while its connection lasts.
            let opener = sessions.connection_of(&member).and_then(Weak::upgrade);
            match opener.map(|it| it.identity().principal == request.connection.identity().principal) {
                Some(false) if opens => return Err(ResponseError::GroupAuthorizationFailed),
                Some(false) | None if !opens && body.epoch != OPEN => return Err(ResponseError::ShareSessionNotFound),
                _ => {}
            }
        }
        match opens {
            true => sessions.open(&member, Arc::downgrade(&request.connection))?,
            false => sessions.go_on(&member, body.epoch)?,
        }
        let forgotten = if opens { &[] } else { &body.forgotten[..] };
        match fetches {
            true => sessions.update(&member, body.places.iter().map(|(place, _)| *place), forgotten),
            false => Ok(Vec::new()),
        }
    });
    if places == Err(ResponseError::ShareSessionLimitReached) {
        manager::release(&**context, &member);
    }
    Ok((member, places?))
}

fn refuse(header: &RequestHeader, refused: Refused) -> Outcome {
    let response = ShareResponse {
        refused: Some(refused),
        ..ShareResponse::default()
    };
    response.into_response(header).into()
}

/// A request, as far as it is answered.
struct Exchange {
    context: Arc<Context>,
    connection: Arc<ConnectionInfo>,
    api: &'static ApiSpec,
    member: Member,
    rules: Rules,
    answers: BTreeMap<Place, PartitionResponse>,
}

type Save = manager::PendingSave<Context>;

impl Exchange {
    /// Asked at every request, for acknowledgements and for records.
    fn check(&self, (topic_id, _): Place) -> Result<(), ResponseError> {
        self.context
            .authorizer_on(&self.connection, self.api)
            .topic_by(TopicKey::Id(topic_id))
    }

    fn key(&self, (topic_id, partition): Place) -> Key {
        Key {
            group: self.member.group.clone(),
            topic_id,
            partition,
        }
    }

    /// A ShareFetch also names partitions only to fetch from them. A request without any acknowledgement is told of errors alone.
    fn acknowledge(&mut self, places: Vec<(Place, Result<Vec<Acknowledgement>, Refused>)>, fetches: bool) -> Vec<Save> {
        let says_nothing = places.iter().all(|(_, all)| all.as_ref().is_ok_and(Vec::is_empty));
        let mut saves = Vec::new();
        for (place, acknowledgements) in places {
            if fetches && acknowledgements.as_ref().is_ok_and(Vec::is_empty) {
                continue;
            }
            let taken = acknowledgements.and_then(|acknowledgements| {
                if self.answers.contains_key(&place) {
                    return Err(Refused::new(
                        ResponseError::InvalidRequest,
                        "The request acknowledges the same partition twice.",
                    ));
                }
                self.check(place)?;
                let (key, member_id) = (self.key(place), &self.member.id);
                saves.extend(manager::acknowledge(
                    &*self.context,
                    &key,
                    member_id,
                    &acknowledgements,
                    &self.rules,
                )?);
                Ok(())
            });
            if says_nothing && taken.is_ok() {
                continue;
            }
            let answer = self.answers.entry(place).or_default();
            answer.not_acknowledged = answer.not_acknowledged.take().or(taken.err());
        }
        saves
    }

    async fn await_saves(&mut self, saves: Vec<Save>) {
        let until = Instant::now() + SAVED_WITHIN;
        for (share_partition, version) in saves {
            let saved = timeout_at(until, share_partition.until_saved(version)).await;
            if let Err(refused) = saved.unwrap_or_else(|_| Err(ResponseError::CoordinatorNotAvailable.into())) {
                let place = (share_partition.key.topic_id, share_partition.key.partition);
                self.answers.entry(place).or_default().not_acknowledged = Some(refused);
            }
        }
    }

    /// The fetch from those partitions that are led here; the others have their answers.
    fn prepare(&mut self, places: &[Place], limits: Limits) -> ShareFetch<Context> {
        let mut found = Vec::with_capacity(places.len());
        for &place in places {
            let is_new_member = manager::with_sessions(&self.context, &self.member, |sessions| {
                sessions.is_due(&self.member, place)
            });
            match self
                .check(place)
                .and_then(|()| manager::find_or_load(&self.context, &self.key(place), is_new_member))
            {
                Ok(share_partition) => found.push(share_partition),
                Err(error) => self.answers.entry(place).or_default().not_fetched = Some(error.into()),
            }
        }
        let max_bytes = (limits.max_bytes as u64).min(self.context.config.load().network.fetch_max_bytes as u64);
        ShareFetch {
            broker: self.context.clone(),
            partitions: found,
            request: AcquireRequest {
                member: self.member.id.clone(),
                max_records: limits.max_records.into(),
                is_exact: limits.acquire_mode == RECORD_LIMIT,
                lot_size: limits.batch_size.into(),
            },
            rules: self.rules.clone(),
            min_bytes: max_bytes.min(limits.min_bytes.max(0) as u64),
            max_bytes,
        }
    }

    /// Takes what a partition has fetched into the answer, if it is news.
    fn tell(&mut self, place: Place, mut fetched: PartitionResponse) {
        let has_failed = fetched.not_fetched.is_some();
        let is_due = manager::with_sessions(&self.context, &self.member, |sessions| {
            sessions.tells(&self.member, place, has_failed)
        });
        if is_due || !fetched.acquired.is_empty() {
            let answer = self.answers.entry(place).or_default();
            fetched.not_acknowledged = answer.not_acknowledged.take();
            *answer = fetched;
        }
    }

    fn answer(mut self, header: &RequestHeader) -> Outcome {
        for (&(topic_id, index), answer) in &mut self.answers {
            let mut refusals = answer.not_fetched.iter().chain(&answer.not_acknowledged);
            if refusals.any(|refused| leader_hints::is_of_leader(refused.error.code())) {
                let hint = leader_hints::hint(&self.context, &self.connection, TopicKey::Id(topic_id), index);
                answer.leader = Some(hint.map_or((-1, -1), |leader| (leader.node_id, leader.epoch)));
            }
        }
        let named = self.answers.values().filter_map(|answer| Some(answer.leader?.0));
        let listener = &self.connection.listener;
        let endpoints = leader_hints::endpoints(&self.context, listener, named.collect(), |broker, at| NodeEndpoint {
            node_id: broker.id,
            host: StrBytes::from_string(at.host.clone()),
            port: at.port.into(),
            rack: broker.rack.clone().map(StrBytes::from_string),
        });
        let response = ShareResponse {
            refused: None,
            lock_ms: self.rules.lock_ms,
            places: self.answers.into_iter().collect(),
            endpoints,
        };
        response.into_response(header).into()
    }
}
