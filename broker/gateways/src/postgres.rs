//! PostgreSQL's protocol, up to the end of the login. From there on it is [`Sql`]'s.
//!
//! Where the listener has TLS, the entrance has agreed to it before the connection comes here.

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

const LOG_TARGET: &str = "broker::doors::postgres";

/// A client asks for each of two ways to encrypt at most, and then begins.
const MAX_OPENINGS: usize = 3;
/// What asks for the password as it is: the users are Kafka's, whose passwords are not kept in PostgreSQL's forms.
const PASSWORD: [u8; 4] = [0, 0, 0, 3];

/// The PostgreSQL gateway.
pub struct Postgres(pub Arc<Sql>);

impl ProtocolHandler for Postgres {
    fn serve(&self, mut stream: HandedOver, control: Arc<Control>) -> Pin<Box<dyn Future<Output = ()> + Send>> {
        let (sql, order) = (self.0.clone(), control.clone());
        let served = async move {
            match timeout(stream.limits.frame_timeout, let_in(&sql, &mut stream)).await {
                Ok(Ok(Some((visitor, settings)))) => sql.converse(stream, visitor, &settings, control).await,
                Ok(Ok(None)) => _ = stream.shutdown().await,
                Ok(Err(error)) => {
                    tracing::debug!(target: LOG_TARGET, %error, "PostgreSQL connection ended")
                }
                Err(_) => {
                    tracing::debug!(target: LOG_TARGET, "PostgreSQL client did not complete its startup in time")
                }
            }
        };
        // Queries only read: nothing is lost where one is cut off.
        let stop = poll_fn(move |cx| match order.order(cx) {
            Order::GoOn => Poll::Pending,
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

/// Who the client is, and its settings; nothing where it has what it came for, or is refused.
async fn let_in(sql: &Sql, stream: &mut HandedOver) -> io::Result<Option<(Caller, Vec<(String, String)>)>> {
    for _ in 0..MAX_OPENINGS {
        let (minor, settings) = match Opening::of(&sized(stream).await?) {
            Some(Opening::Start { minor, settings }) => (minor, settings),
            Some(Opening::Tls | Opening::Gss) => {
                stream.write_all(b"N").await?;
                stream.flush().await?;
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
        let visitor = match stream.guest.as_it_comes() {
            Some(visitor) => Some(visitor),
            None => log_in(stream, user.unwrap_or_default()).await?,
        };
        if visitor.is_none() {
            refuse(
                stream,
                "28P01",
                "password authentication failed: wrong user name or password",
            )
            .await?;
        }
        return Ok(visitor.map(|visitor| (visitor, settings)));
    }
    refuse(
        stream,
        "08P01",
        "invalid startup message: expected version 3 of the PostgreSQL protocol",
    )
    .await?;
    Ok(None)
}

async fn log_in(stream: &mut HandedOver, user: String) -> io::Result<Option<Caller>> {
    send(stream, &postgres::message(b'R', &PASSWORD)).await?;
    if stream.read_u8().await? != b'p' {
        return Ok(None);
    }
    let message = sized(stream).await?;
    let Some(Ok(password)) = message[4..].strip_suffix(&[0]).map(str::from_utf8) else {
        return Ok(None);
    };
    let (guest, credential) = (stream.guest.clone(), Credential::Password(user, password.to_owned()));
    Ok(guest.log_in(credential).await)
}

/// Reads what begins with its own length.
async fn sized(stream: &mut HandedOver) -> io::Result<Vec<u8>> {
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

/// Tells a client why its connection ends, with this SQLSTATE.
pub(super) async fn refuse(stream: &mut HandedOver, code: &str, reason: &str) -> io::Result<()> {
    send(stream, &postgres::fatal(code, reason)).await
}

async fn send(stream: &mut HandedOver, message: &[u8]) -> io::Result<()> {
    stream.write_all(message).await?;
    stream.flush().await
}
