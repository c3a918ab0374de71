//! Tables over HTTP: rows at `/kv/TOPIC/KEY`, searches at `/kv/TOPIC`; and how the [`cluster`] stands.
//!
//! [`guard`] keeps web pages out that nobody has let in, [`login`] finds out who asks and [`permit`] whether they may,
//! [`request`] reads what is asked, [`row`], [`each`], [`search`], [`all`], [`summary`],
//! [`transaction`] and [`watch`] do it, and [`answer`] says how it went. In a cluster [`route`] finds the node that has to, and [`others`]
//! passes it on. By [`once`] a repeat of a write counts once. Calls of [`grpc`] become such requests.

mod all;
mod answer;
mod cluster;
mod deeds;
mod each;
mod groups;
mod grpc;
mod login;
mod memory;
mod once;
mod others;
mod permit;
mod reading;
mod request;
mod route;
mod row;
mod search;
mod searched;
mod sql;
mod summary;
mod transaction;
mod watch;
mod write;

const LOG_TARGET: &str = "broker::doors::http";

#[cfg(test)]
mod tests;

use std::convert::Infallible;
use std::net::SocketAddr;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use axum::http::{HeaderValue, Method, Request, StatusCode, Version, header};
use axum::response::Response;
use bytes::Bytes;
use futures_util::future::{Either, select};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use model::{Error, Result};
use node::Node;
use tables::{Tables, Topic, Values};
use tokio::sync::{oneshot, watch as watch_value};
use weir_network::authentication::Visitor;
use weir_network::connection::handover::{Door, HandedOver};
use weir_network::connection::{Control, Order};
use weir_network::peers::Cluster;
use weir_network::quotas::Toll;

use crate::Rights;
use crate::sql::Sql;
use answer::Refusal;
use memory::{Client, Sent};
use others::Others;
use request::Path;
use route::Whole;

pub use self::grpc::Grpc;
pub(crate) use cluster::standing_as_json;
pub use login::Login;
pub use weir_network::host_check::Guard;

/// How long a request may take once it has arrived. What it has written by then stays.
const TIME_ALLOWED: Duration = Duration::from_secs(30);
/// A body of more is read on a thread of its own.
const LARGE_BODY: usize = 256 << 10;
/// Bytes of a request's head.
const HEAD_BYTES: usize = 128 << 10;

/// The door.
pub struct Http {
    inner: Arc<Inner>,
}

struct Inner {
    node: Arc<Node>,
    tables: Arc<Tables>,
    guard: Guard,
    rights: Arc<Rights>,
    /// Whether a write makes a topic that does not exist.
    creates: bool,
    admin: SocketAddr,
    searches: Arc<search::Places>,
    groups: Arc<groups::Groups>,
    /// Those of the cluster, if there are any.
    others: Option<Others>,
    sql: Arc<Sql>,
}

impl Http {
    /// Serves these tables. `creates`: a write makes a topic that does not exist. `admin`: where metrics and health are. `cluster`: the nodes
    /// that are asked for rows that this one does not have.
    #[expect(clippy::too_many_arguments, reason = "each is a part of the broker")]
    pub fn new(
        node: Arc<Node>,
        tables: Arc<Tables>,
        guard: Guard,
        rights: Arc<Rights>,
        creates: bool,
        admin: SocketAddr,
        cluster: Option<Arc<Cluster>>,
        sql: Arc<Sql>,
    ) -> Self {
        let inner = Inner {
            node,
            tables,
            guard,
            rights,
            creates,
            admin,
            searches: Arc::default(),
            groups: Arc::default(),
            others: cluster.map(Others::new),
            sql,
        };
        Http { inner: Arc::new(inner) }
    }
}

impl Door for Http {
    fn serve(&self, stream: HandedOver, control: Arc<Control>) -> Pin<Box<dyn Future<Output = ()> + Send>> {
        let inner = self.inner.clone();
        Box::pin(async move {
            let ending = watch_value::Sender::new(false);
            let client = Client::new(&stream, ending.subscribe());
            let login = Arc::new(Login::new(stream.guest.clone()));
            let toll = Arc::new((stream.toll.clone(), control.clone()));
            let service = service_fn(|request| {
                let (inner, client, login, toll) = (inner.clone(), client.clone(), login.clone(), toll.clone());
                async move { Ok::<_, Infallible>(inner.answer(request, client, &login, (&toll.0, &toll.1)).await) }
            });
            let mut builder = http1::Builder::new();
            builder.timer(TokioTimer::new()).max_buf_size(HEAD_BYTES);
            // It runs from the end of one request to that of the next one's head.
            builder.header_read_timeout(stream.limits.idle_timeout);
            let mut connection = pin!(builder.serve_connection(TokioIo::new(stream), service));
            let ended = std::future::poll_fn(|cx| {
                match control.order(cx) {
                    Order::GoOn => {}
                    Order::Drain => {
                        // Who watches would never come to his end.
                        ending.send_replace(true);
                        connection.as_mut().graceful_shutdown();
                    }
                    Order::Abort => return Poll::Ready(Ok(())),
                }
                connection.as_mut().poll(cx)
            });
            if let Err(error) = ended.await {
                tracing::debug!(target: LOG_TARGET, %error, "HTTP connection ended");
            }
        })
    }
}

impl Inner {
    async fn answer(
        self: Arc<Self>,
        request: Request<Incoming>,
        client: Client,
        login: &Login,
        (toll, control): (&Toll, &Control),
    ) -> Response {
        if request.version() == Version::HTTP_11 && !request.headers().contains_key(header::HOST) {
            return Refusal::from(Error::invalid("HTTP/1.1 needs the header Host")).into_response();
        }
        let origin = match self.guard.check(request.headers()) {
            Ok(origin) => origin,
            Err(reason) => return Refusal::of_guard(reason).into_response(),
        };
        if request.method() == Method::OPTIONS {
            return weir_network::host_check::preflight(origin.as_ref());
        }
        let mut response = match login.visitor(request.headers()).await {
            Some(visitor) => {
                toll.pay(visitor.info().identity(), "http", control).await;
                let answered = self.clone().answer_visitor(request, client, visitor, toll).await;
                answered.unwrap_or_else(Refusal::into_response)
            }
            None => {
                Login::challenge(Refusal::new(StatusCode::UNAUTHORIZED, "unauthorized", Login::ASKED).into_response())
            }
        };
        once::announce(&mut response, &self.node);
        weir_network::host_check::allow(&mut response, origin);
        response
    }

    async fn answer_visitor(
        self: Arc<Self>,
        request: Request<Incoming>,
        client: Client,
        visitor: Visitor,
        toll: &Toll,
    ) -> Answer {
        if request.uri().path() == "/sql" {
            return self.sql(request, client, visitor).await;
        }
        if self.others.is_none() && !self.is_asked_about(&visitor, toll) {
            return self.dispatch(request, client).await;
        }
        let path = Path::read(request.uri().path())?;
        let (whole, _held) = Whole::read(request, &path, &client, &self.tables).await?;
        self.answer_whole(path, whole, client, visitor, toll).await
    }

    /// Whether rules, quotas or the audit log have to know what a request does.
    fn is_asked_about(&self, visitor: &Visitor, toll: &Toll) -> bool {
        self.rights.restrict(visitor) || self.rights.witness(visitor) || visitor.has_logged_in() || toll.has_payer()
    }

    /// Answers a request whose body is read, and counted.
    async fn answer_whole(
        self: Arc<Self>,
        path: Path,
        whole: Whole,
        client: Client,
        visitor: Visitor,
        toll: &Toll,
    ) -> Answer {
        let (mut watched, mut deeds) = (None, None);
        if self.is_asked_about(&visitor, toll) {
            deeds = Some(self.permit(&path, &whole, &visitor, toll).await?);
            if let Path::Table(topic) = &path {
                watched = Some((self.rights.clone(), topic.clone()));
            }
        }
        let client = client.with_counted_body();
        let response = match self.others.is_some() {
            true => self.answer_in_cluster(path, &whole, client).await,
            false => self.dispatch(whole.request(), client).await,
        };
        let response = response.unwrap_or_else(Refusal::into_response);
        if let Some(mut deeds) = deeds {
            deeds.status = Some(response.status());
            drop(deeds);
        }
        Ok(match watched {
            Some((rights, topic)) => permit::while_allowed(response, rights, visitor, topic),
            None => response,
        })
    }

    async fn dispatch<B: Sent>(self: Arc<Self>, request: Request<B>, client: Client) -> Result<Response, Refusal> {
        let path = Path::read(request.uri().path())?;
        match (path, request.method()) {
            (Path::Elsewhere, _) => Err(self.elsewhere()),
            (Path::Cluster, &Method::GET | &Method::HEAD) => Ok(cluster::get(&self.node)),
            (Path::Cluster, _) => Err(Refusal::method("GET")),
            (Path::Tables, &Method::POST) => {
                reading::check_newest(request.uri().query())?;
                let id = once::id(request.headers(), &self.node)?;
                let (body, held) = client.body(request, transaction::MAX_BYTES).await?;
                let id = id.map(|id| id.saying(&body));
                let asked = parsed(body, transaction::Asked::read).await?;
                let topics = asked.topics()?.into_iter().map(|name| self.topic(&name, Values::Json));
                let topics: Vec<_> = match self.tables.lie_apart(asked.rows()) {
                    true => topics.map(Topic::apart).collect(),
                    false => topics.map(|topic| asked.scoped(topic)).collect(),
                };
                for topic in &topics {
                    self.check_exists(topic).await?;
                }
                off_thread(async move {
                    let _held = held;
                    once::transaction(topics, asked, id).await
                })
                .await
            }
            (Path::Tables, _) => Err(Refusal::new(
                StatusCode::NOT_FOUND,
                "not_found",
                "name a table: /kv/NAME, or a row of it: /kv/NAME/KEY; a transaction comes by POST",
            )),
            (Path::Table(topic), &Method::GET | &Method::HEAD) => {
                let topic = self.topic(&topic, Values::Json);
                if let Some(mut asked) = watch::Asked::read(request.uri().query(), request.headers())? {
                    in_time(self.groups.resume(&topic, &mut asked)).await?;
                    return in_time(watch::run(topic, asked, client, self.searches.clone())).await;
                }
                let (reading, words) = reading::take(request.uri().query())?;
                let asked = search::Asked::read(Some(&words))?;
                asked.check_reading(reading)?;
                self.search(topic.reading(reading), asked, client).await
            }
            (Path::Table(name), &Method::POST) => {
                reading::check_unsaid(request.uri().query())?;
                let id = once::id(request.headers(), &self.node);
                let (body, held) = client.body(request, each::MAX_BYTES).await?;
                let asked = parsed(body, each::Asked::read).await?;
                let topic = Topic::new(self.tables.clone(), &name, asked.values()?, asked.indexes()?);
                let given = asked.given();
                let mut topic = topic.with_given(given.clone()).reading(asked.reading()?);
                if let Some(keys) = asked.keys()? {
                    topic = topic.with_keys(keys);
                }
                if let each::Touched::Keys(keys) | each::Touched::Written(keys) = asked.touches() {
                    topic = topic.for_keys(keys);
                }
                let work = asked.work()?;
                if matches!(work, each::Work::Define | each::Work::Write(_)) {
                    self.check_exists(&topic).await?;
                }
                let answer = match work {
                    each::Work::Find(asked) => self.search(topic, *asked, client).await,
                    each::Work::Group(group, place) => in_time(self.groups.answer(&topic, &group, place)).await,
                    each::Work::Define => in_time(each::define(&topic)).await,
                    each::Work::Alter(settings) => in_time(each::alter(&topic, &settings)).await,
                    each::Work::DropIndex(index) => in_time(each::drop_index(&topic, &index)).await,
                    each::Work::Get { keys, written } => {
                        in_time(async { Ok(topic.exists().await?) }).await?;
                        let room = in_time(async { Ok(client.room().await) }).await?;
                        off_thread(async move { each::get(&topic, &keys, written, room).await }).await
                    }
                    each::Work::Write(writes) => {
                        off_thread(async move {
                            let _held = held;
                            once::each(&topic, &writes, id?).await
                        })
                        .await
                    }
                };
                answer.map(|mut answer| {
                    // Then it is not asked for its indexes again.
                    let topic = given.id().and_then(|id| HeaderValue::try_from(id.to_string()).ok());
                    topic.map(|topic| answer.headers_mut().insert("weir-topic", topic));
                    answer
                })
            }
            (Path::Row(topic, key), &Method::GET | &Method::HEAD) => {
                let reading = reading::of_row(request.uri().query())?;
                let headers = request.into_parts().0.headers;
                let topic = self.row_topic(&topic, &key, Values::Json).reading(reading);
                let room = in_time(async { Ok(client.room().await) }).await?;
                in_time(async { Ok(topic.exists().await?) }).await?;
                off_thread(async move { row::get(&topic, &key, &headers, room).await }).await
            }
            (Path::Row(topic, key), &Method::PUT) => {
                let end = request::end(&request)?;
                let only_if = request::precondition(request.headers())?;
                let is_bytes = request.headers().get(header::CONTENT_TYPE);
                let is_bytes = is_bytes.is_some_and(|kind| kind.as_bytes().starts_with(b"application/octet-stream"));
                let values = if is_bytes { Values::Bytes } else { Values::Json };
                let topic = self.row_topic(&topic, &key, values);
                self.check_exists(&topic).await?;
                let id = once::id(request.headers(), &self.node)?;
                let (value, _held) = client.body(request, topic.most_bytes()).await?;
                let topic = once::for_row(topic, id, "put", (only_if, end), &value);
                let put = row::put(&topic, &key, value, only_if, end);
                in_time(once::row(&topic, &key, answer::written, put)).await
            }
            (Path::Row(topic, key), &Method::PATCH) => {
                let end = request::end(&request)?;
                let only_if = request::precondition(request.headers())?;
                let topic = self.row_topic(&topic, &key, Values::Json);
                in_time(async { Ok(topic.exists().await?) }).await?;
                let id = once::id(request.headers(), &self.node)?;
                let (change, held) = client.body(request, topic.most_bytes()).await?;
                let topic = once::for_row(topic, id, "merge", (only_if, end), &change);
                off_thread(async move {
                    let _held = held;
                    let merge = row::merge(&topic, &key, &change, only_if, end);
                    once::row(&topic, &key, answer::written, merge).await
                })
                .await
            }
            (Path::Row(topic, key), &Method::DELETE) => {
                request::no_query(&request)?;
                let only_if = request::precondition(request.headers())?;
                let id = once::id(request.headers(), &self.node)?;
                let topic = self.row_topic(&topic, &key, Values::Json);
                let topic = once::for_row(topic, id, "delete", (only_if, None), &[]);
                in_time(once::row(
                    &topic,
                    &key,
                    once::deleted,
                    row::delete(&topic, &key, only_if),
                ))
                .await
            }
            (Path::Table(_), _) => Err(Refusal::method("GET, HEAD, POST")),
            (Path::Row(..), _) => Err(Refusal::method("GET, HEAD, PUT, PATCH, DELETE")),
        }
    }

    async fn search(&self, topic: Topic, asked: search::Asked, client: Client) -> Answer {
        // Who waits until a table is open needs no thread for that.
        in_time(async { Ok(topic.exists().await?) }).await?;
        // Who holds a place does not wait for anything that a client alone decides on.
        let room = in_time(async { Ok(client.room().await) }).await?;
        let place = in_time(async { Ok(self.searches.take(&asked).await?) }).await?;
        let (asked_of, places) = (topic.clone(), self.searches.clone());
        let answer = off_thread(async move {
            let _place = place;
            search::run(topic, asked, client, places, room).await
        });
        answer.await.map_err(|refusal| match asked_of.is_building() {
            true => refusal.while_building(),
            false => refusal,
        })
    }

    fn topic(&self, name: &str, values: Values) -> Topic {
        Topic::new(self.tables.clone(), name, values, Vec::new())
    }

    /// The table for a request that uses one key.
    fn row_topic(&self, name: &str, key: &[u8], values: Values) -> Topic {
        self.topic(name, values).for_keys([Bytes::copy_from_slice(key)])
    }

    /// Refuses a write that would make a topic where topics are not to be made so.
    async fn check_exists(&self, topic: &Topic) -> Result<(), Refusal> {
        // What its values are is known when it has been looked for.
        if in_time(async { Ok(topic.exists().await?) }).await? || self.creates {
            return Ok(());
        }
        let message = format!(
            "there is no topic '{}', and auto.create.topics.enable=false: make it with `weir topic create {0} --config \
             cleanup.policy=compact --config kv.enable=true`",
            topic.name()
        );
        Err(Refusal::new(StatusCode::NOT_FOUND, "not_found", &message))
    }

    fn elsewhere(&self) -> Refusal {
        let admin = match self.admin.ip().is_unspecified() {
            true => format!("port {}", self.admin.port()),
            false => self.admin.to_string(),
        };
        let message = format!(
            "here are tables, at /kv/NAME, and Kafka's protocol: metrics and health are served over HTTP at {admin}"
        );
        Refusal::new(StatusCode::NOT_FOUND, "not_found", &message)
    }
}

type Answer = Result<Response, Refusal>;

/// Reads what a body says: a large one on a thread that may take its time.
async fn parsed<T: Send + 'static>(body: Bytes, read: fn(&[u8]) -> Result<T>) -> Result<T, Refusal> {
    if body.len() < LARGE_BODY {
        return Ok(read(&body)?);
    }
    let read = tokio::task::spawn_blocking(move || read(&body)).await;
    let failed = || Error::Unavailable("the request could not be read: see the log".to_owned());
    Ok(read.unwrap_or_else(|_| Err(failed()))?)
}

async fn in_time<T>(work: impl Future<Output = Result<T, Refusal>>) -> Result<T, Refusal> {
    let done = tokio::time::timeout(TIME_ALLOWED, work).await;
    done.unwrap_or(Err(Error::Timeout.into()))
}

/// Does what may have to wait for the disk on a thread where it may. It ends at its next pause when nobody waits any more.
async fn off_thread(work: impl Future<Output = Answer> + Send + 'static) -> Answer {
    let (waits, gone) = oneshot::channel::<()>();
    let done = tokio::task::spawn_blocking(move || {
        tables::block_on(async {
            match select(pin!(work), gone).await {
                Either::Left((answer, _)) => answer,
                Either::Right(_) => Err(Error::Timeout.into()),
            }
        })
    });
    let failed = || Error::Unavailable("the request could not be handled: see the log".to_owned());
    let answer = in_time(async { done.await.unwrap_or_else(|_| Err(failed().into())) }).await;
    drop(waits);
    answer
}
