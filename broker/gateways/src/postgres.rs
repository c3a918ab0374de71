//! The PostgreSQL startup and authentication handshake. [`Sql`] handles the rest of the connection.
//!
//! On a TLS listener, the network layer has already negotiated TLS.

use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;
use weir_network::authentication::{Caller, Credential};
use weir_network::connection::handover::{HandedOver, ProtocolHandler};
use weir_network::connection::postgres::{self, Opening};
use weir_network::connection::{Control, Order};

use super::sql::Sql;

/// At most one SSLRequest and one GSSENCRequest precede the StartupMessage.
const MAX_STARTUP_MESSAGES: usize = 3;
/// Requests a cleartext password, because Kafka's credentials are not stored in PostgreSQL's hash formats.
const AUTH_CLEARTEXT_PASSWORD: [u8; 4] = [0, 0, 0, 3];

/// The PostgreSQL gateway.
pub struct Postgres(pub Arc<Sql>);

impl ProtocolHandler for Postgres {
    fn serve(&self, mut stream: HandedOver, control: Arc<Control>) -> Pin<Box<dyn Future<Output = ()> + Send>> {
        let (sql, order) = (self.0.clone(), control.clone());
        let served = async move {
            match timeout(stream.limits.frame_timeout, handshake(&sql, &mut stream)).await {
                Ok(Ok(Some((caller, settings)))) => sql.serve_postgres(stream, caller, &settings, control).await,
                Ok(Ok(None)) => _ = stream.shutdown().await,
                Ok(Err(error)) => {
                    tracing::debug!(%error, "PostgreSQL connection ended")
                }
                Err(_) => {
                    tracing::debug!("PostgreSQL client did not complete its startup in time")
                }
            }
        };
        // Queries are read-only, so they are safe to abort.
        let stop = poll_fn(move |cx| match order.order(cx) {
            Order::Continue => Poll::Pending,
            Order::Drain | Order::Abort => Poll::Ready(()),
        });
        Box::pin(async move {
            tokio::select! {
                () = served => {}
                () = stop => {}
            }
        })
    }
}

/// Returns the authenticated caller and its startup parameters, or `None` after a cancel request or a rejection.
async fn handshake(sql: &Sql, stream: &mut HandedOver) -> io::Result<Option<(Caller, Vec<(String, String)>)>> {
    for _ in 0..MAX_STARTUP_MESSAGES {
        let (minor, settings) = match Opening::of(&read_length_prefixed(stream).await?) {
            Some(Opening::Start { minor, settings }) => (minor, settings),
            Some(Opening::Tls | Opening::Gss) => {
                send(stream, b"N").await?;
                continue;
            }
            Some(Opening::Cancel(key)) => {
                sql.cancel(key);
                return Ok(None);
            }
            None => break,
        };
        let options: Vec<_> = settings.iter().filter(|(name, _)| name.starts_with("_pq_.")).collect();
        if minor > 0 || !options.is_empty() {
            let mut served = [3 << 16, options.len() as u32].map(u32::to_be_bytes).concat();
            served.extend(options.iter().flat_map(|(name, _)| name.bytes().chain([0])));
            send(stream, &postgres::message(b'v', &served)).await?;
        }
        let user = settings
            .iter()
            .find(|(name, _)| name == "user")
            .map(|(_, user)| user.clone());
        let caller = match stream.incoming_connection.implicit_caller() {
            Some(caller) => Some(caller),
            None => log_in(stream, user.unwrap_or_default()).await?,
        };
        if caller.is_none() {
            send_fatal(
                stream,
                "28P01",
                "password authentication failed: wrong user name or password",
            )
            .await?;
        }
        return Ok(caller.map(|caller| (caller, settings)));
    }
    send_fatal(
        stream,
        "08P01",
        "invalid startup message: expected version 3 of the PostgreSQL protocol",
    )
    .await?;
    Ok(None)
}

async fn log_in(stream: &mut HandedOver, user: String) -> io::Result<Option<Caller>> {
    send(stream, &postgres::message(b'R', &AUTH_CLEARTEXT_PASSWORD)).await?;
    if stream.read_u8().await? != b'p' {
        return Ok(None);
    }
    let message = read_length_prefixed(stream).await?;
    let Some(Ok(password)) = message[4..].strip_suffix(&[0]).map(str::from_utf8) else {
        return Ok(None);
    };
    let (connection, credential) = (
        stream.incoming_connection.clone(),
        Credential::Password(user, password.to_owned()),
    );
    Ok(connection.log_in(credential).await)
}

async fn read_length_prefixed(stream: &mut HandedOver) -> io::Result<Vec<u8>> {
    let length = stream.read_u32().await?;
    if !(4..=postgres::MAX_BYTES).contains(&(length as usize)) {
        return Err(io::Error::other(format!(
            "invalid message length before authentication: {length} bytes"
        )));
    }
    let mut message = length.to_be_bytes().to_vec();
    message.resize(length as usize, 0);
    stream.read_exact(&mut message[4..]).await?;
    Ok(message)
}

/// Sends a FATAL error with the SQLSTATE `code`.
pub(super) async fn send_fatal(stream: &mut HandedOver, code: &str, reason: &str) -> io::Result<()> {
    send(stream, &postgres::fatal(code, reason)).await
}

async fn send(stream: &mut HandedOver, message: &[u8]) -> io::Result<()> {
    stream.write_all(message).await?;
    stream.flush().await
}
