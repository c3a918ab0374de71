//! PostgreSQL's protocol, version 3.0, from the end of the login on.
//!
//! `wire` reads and writes messages, `session` runs queries, `commands` runs the other statements, and `extended` keeps those that are
//! prepared and bound.

mod commands;
mod extended;
mod session;
mod startup;
mod transaction;
mod wire;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::watch;

use crate::settings::Settings;
use crate::{Engine, Fault, Source};
use session::Session;

/// What a client calls off its query with: its session's number, and a secret.
pub type Key = [u8; 8];

/// The sessions, to be told that their queries are called off.
pub(crate) type Sessions = Mutex<HashMap<Key, watch::Sender<()>>>;

/// Serves a client that is let in, and has begun with these settings, until it leaves or is silent for `idle`.
pub async fn serve<S: AsyncRead + AsyncWrite + Unpin + Send>(
    engine: &Engine,
    stream: S,
    source: Arc<dyn Source>,
    asked: &[(String, String)],
    idle: Option<Duration>,
) {
    let (number, (sender, cancelled)) = (rand::random::<u64>() >> 1, watch::channel(()));
    let known = SessionGuard(engine, number.to_be_bytes());
    engine.sessions.lock().insert(known.1, sender);
    let mut settings = Settings::default();
    settings.session = (number >> 32) as i32;
    settings.user = source.user();
    let warnings = startup::apply(&mut settings, asked);
    let mut session = Session::new(engine, stream, source, settings, cancelled);
    if let Err(error) = session.run(known.1, &warnings, idle).await
        && error.fault != Fault::Ended
    {
        session.line.refuse("FATAL", &error);
        let _ = session.line.flush().await;
    }
}

/// Calls off what the session with this key waits for, if there is one.
pub fn cancel(engine: &Engine, key: Key) {
    if let Some(session) = engine.sessions.lock().get(&key) {
        session.send_replace(());
    }
}

/// Keeps a session registered until it is dropped.
struct SessionGuard<'e>(&'e Engine, Key);

impl Drop for SessionGuard<'_> {
    fn drop(&mut self) {
        self.0.sessions.lock().remove(&self.1);
    }
}
