//! The PostgreSQL wire protocol, version 3.0, after authentication.
//!
//! `wire` reads and writes messages, `session` runs queries, `commands` runs utility statements, and `extended` manages
//! prepared statements and portals.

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

/// The key of a `CancelRequest`: the session's process id and a secret.
pub type Key = [u8; 8];

/// The cancellation channel of each open session.
pub(crate) type Sessions = Mutex<HashMap<Key, watch::Sender<()>>>;

/// Serves an authenticated client with these startup `parameters`, until it disconnects or is idle for `idle`.
pub async fn serve<S: AsyncRead + AsyncWrite + Unpin + Send>(
    engine: &Engine,
    stream: S,
    source: Arc<dyn Source>,
    parameters: &[(String, String)],
    idle: Option<Duration>,
) {
    let (number, (sender, cancelled)) = (rand::random::<u64>() >> 1, watch::channel(()));
    let guard = SessionGuard(engine, number.to_be_bytes());
    engine.sessions.lock().insert(guard.1, sender);
    let mut settings = Settings::default();
    settings.backend_pid = (number >> 32) as i32;
    settings.user = source.user();
    let warnings = startup::apply(&mut settings, parameters);
    let mut session = Session::new(engine, stream, source, settings, cancelled);
    if let Err(error) = session.run(guard.1, &warnings, idle).await
        && error.fault != Fault::Ended
    {
        session.conn.write_error("FATAL", &error);
        let _ = session.conn.flush().await;
    }
}

/// Cancels the running query of the session with this key, if any.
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
