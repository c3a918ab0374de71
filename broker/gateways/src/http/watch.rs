//! Changes as server-sent events: `/kv/users?watch`. A browser that reconnects goes on where it was, by the id of the last event.

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use axum::body::Body;
use axum::http::{HeaderMap, HeaderValue, header};
use axum::response::Response;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use hyper::body::{Body as HttpBody, Frame};
use model::{AsStored, Change, Condition, Error, From, KeyFields, Result, Revision, Sieve, Values};
use serde_json::json;
use tables::{Topic, Watch};
use tokio::sync::mpsc;

use super::answer::Refusal;
use super::memory::{Client, Room};
use super::request::{query, text};
use super::search::{Places, argument, write};
use super::summary::check_fields;

/// So often something is sent where nothing happens, that proxies keep the connection, and the place stays young.
const HEARTBEAT: Duration = Duration::from_secs(15);

/// What is to be watched.
#[derive(Debug)]
pub(super) struct Asked {
    pub(super) from: From,
    /// The name under which the watcher is remembered.
    pub(super) group: Option<String>,
    prefix: Vec<u8>,
    /// Rows that do not meet it are told as deleted.
    condition: Condition,
    in_key: KeyFields,
}

impl Asked {
    /// Reads the words behind `?`, if `watch` is among them.
    pub(super) fn read(asked: Option<&str>, headers: &HeaderMap) -> Result<Option<Self>> {
        let words = query(asked)?;
        if !words.iter().any(|(name, _)| name == "watch") {
            return Ok(None);
        }
        let mut watched = Asked {
            from: From::Now,
            group: None,
            prefix: Vec::new(),
            condition: Condition::All,
            in_key: KeyFields::default(),
        };
        let (mut condition, mut arguments) = (String::new(), Vec::new());
        for (name, value) in words {
            match name.as_str() {
                "watch" => {}
                "prefix" => watched.prefix = value,
                "current" => watched.from = From::Current,
                "from" => watched.from = place(&text(value)?)?,
                "group" => watched.group = Some(text(value)?),
                "where" => condition = text(value)?,
                "arg" => arguments.push(argument(&text(value)?)?),
                "key" => watched.in_key = text(value)?.parse()?,
                _ => {
                    return Err(Error::invalid(format!(
                        "'{name}' means nothing beside watch: there are where, arg, key, prefix, group, current and from"
                    )));
                }
            }
        }
        watched.condition = Condition::parse(&condition, &arguments)?;
        // A browser sends it when it reconnects.
        if let Some(last) = headers.get("last-event-id") {
            watched.from = place(&String::from_utf8_lossy(last.as_bytes()))?;
        }
        Ok(Some(watched))
    }
}

/// An event's id, or a revision.
fn place(text: &str) -> Result<From> {
    match text.parse::<Revision>() {
        Ok(revision) => Ok(From::Revision(revision)),
        Err(_) => text.parse().map(From::Place),
    }
}

pub(super) async fn run(topic: Topic, asked: Asked, client: Client, places: Arc<Places>) -> Result<Response, Refusal> {
    if !topic.exists().await? {
        return Err(Refusal::no_topic(topic.name()));
    }
    let (values, mut sieve) = (topic.values(), None);
    if asked.condition != Condition::All {
        check_fields(values)?;
        sieve = Some(Sieve::new(
            &asked.condition,
            AsStored::new(values, asked.in_key),
            &asked.from,
        ));
    }
    let watch = topic.watch_existing(&asked.from, &asked.prefix).await?;
    let watch = watch.ok_or_else(|| Refusal::no_topic(topic.name()))?;
    let (send, events) = mpsc::channel(1);
    tokio::spawn(tell(Watcher { watch, values, sieve }, client, places, send));
    let mut response = Response::new(Body::new(Events(events)));
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("text/event-stream"));
    headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-cache"));
    // A proxy of nginx would keep events back.
    headers.insert("x-accel-buffering", HeaderValue::from_static("no"));
    Ok(response)
}

/// Where changes come from, and how they are told.
struct Watcher {
    watch: Watch,
    values: Values,
    sieve: Option<Sieve<AsStored>>,
}

/// Some events, and the room that they take.
type Told = (Bytes, Room);

/// Sends changes until nobody listens, the server stops, the table is gone, or this node is cut off from its leader.
async fn tell(watcher: Watcher, client: Client, places: Arc<Places>, send: mpsc::Sender<Told>) {
    let mut ending = client.ending();
    let gone = send.clone();
    tokio::select! {
        _ = go_on(watcher, client, places, send) => {}
        () = gone.closed() => {}
        _ = ending.wait_for(|ending| *ending) => {}
    }
}

/// `None` once there is nothing more to tell.
async fn go_on(mut watcher: Watcher, client: Client, places: Arc<Places>, send: mpsc::Sender<Told>) -> Option<()> {
    // The head goes out at once.
    let (mut text, mut sent) = (heartbeat(&watcher.watch), Instant::now());
    let mut looked = sent;
    loop {
        if looked.elapsed() >= HEARTBEAT {
            watcher.watch.confirm().await.ok()?;
            looked = Instant::now();
        }
        if !text.is_empty() {
            let mut room = client.room().await;
            // Of one that grew there may be twice as much, for as long as the client does not read.
            text.shrink_to_fit();
            room.count(text.len());
            send.send((std::mem::take(&mut text).into(), room)).await.ok()?;
            sent = Instant::now();
        }
        let quiet = HEARTBEAT.saturating_sub(sent.elapsed());
        match tokio::time::timeout(quiet, watcher.watch.wait()).await {
            Err(_) => text = heartbeat(&watcher.watch),
            Ok(waited) => {
                waited.ok()?;
                // Those who catch up have their turns among searches.
                let place = places.catch_up().await?;
                let read = tokio::task::spawn_blocking(move || {
                    let read = watcher.watch.read().map(|()| events(&mut watcher));
                    (watcher, read)
                });
                let (back, read) = read.await.ok()?;
                drop(place);
                watcher = back;
                text = read.ok()?;
                // Where much is written and nothing is told, the wait above never ends by its time.
                if text.is_empty() && sent.elapsed() >= HEARTBEAT {
                    text = heartbeat(&watcher.watch);
                }
            }
        }
    }
}

/// An event of which only the id matters. It has a name and data, for some clients forget the id of one without.
fn heartbeat(watch: &Watch) -> String {
    format!("event: place\nid: {}\ndata:{{}}\n\n", watch.place())
}

fn events(Watcher { watch, values, sieve }: &mut Watcher) -> String {
    let mut text = String::new();
    while let Some(change) = watch.take() {
        let change = match sieve {
            Some(sieve) => sieve.pass_stored(change),
            None => Some(change),
        };
        let Some(change) = change else { continue };
        let (event, data) = match change {
            Change::Put(row) => {
                let mut data = Vec::new();
                write(&mut data, &row, None, *values);
                // Ends of lines stand between the parts of JSON alone, never in a text.
                ("put", String::from_utf8_lossy(&data).replace(['\n', '\r'], " "))
            }
            Change::Delete { key, revision, expired } => ("delete", deleted(&key, revision, expired)),
            Change::Restart => ("restart", "{}".to_owned()),
        };
        text += &format!("event: {event}\nid: {}\ndata: {data}\n\n", watch.place());
    }
    text
}

fn deleted(key: &[u8], revision: Revision, expired: bool) -> String {
    let mut deleted =
        json!({ "key": String::from_utf8_lossy(key), "revision": revision.to_string(), "expired": expired });
    if std::str::from_utf8(key).is_err() {
        deleted["keyBytes"] = BASE64_STANDARD.encode(key).into();
    }
    deleted.to_string()
}

/// Events on their way to the client.
struct Events(mpsc::Receiver<Told>);

impl HttpBody for Events {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        let told = self.0.poll_recv(cx);
        told.map(|told| told.map(|(events, _)| Ok(Frame::data(events))))
    }
}
