//! Rows of tables with `kv.value=schema`: read by the schema that each names, written with the latest one of the topic's subject.
//!
//! Invariant: a schema is said to be missing, and a row not to fit the latest one, only by a state that has all that was registered
//! before.

use std::pin::Pin;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, mpsc};
use std::time::Duration;

use bytes::Bytes;
use model::Error;
use schemas::registry::{Unfit, Values};
use tables::{Schemas, Unread};
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::time::timeout;
use weir_network::server::Workers;

use super::cache::RegistryCache;
use super::values::subject;
use super::{Registry, TOPIC};

/// So long a row waits for the registry's topic, which may be without a leader just after a start.
const WAITED_FOR: Duration = Duration::from_secs(10);
const NOT_AT_HAND: &str = "its schema is not known on this node: try again, or read the row over HTTP for details";

impl Schemas for Registry {
    fn row_at_once(self: Arc<Self>, value: &[u8]) -> Option<Bytes> {
        let known = self.known.load();
        let row = Values::briefly(&known.state, &self.parsed).row_of(value);
        if matches!(row, Err(Unfit::Unknown { .. })) {
            // For the rows that follow. It is read once a second at most.
            self.is_current(&known);
        }
        row.ok().map(Bytes::from)
    }

    fn row(self: Arc<Self>, value: &[u8]) -> Result<Bytes, Unread> {
        let by = |known: &RegistryCache| Values::new(&known.state, &self.parsed, value.len()).row_of(value);
        let known = self.known.load_full();
        // An id keeps its meaning, so an old state serves while it is renewed.
        self.is_current(&known);
        let row = match by(&known) {
            Err(Unfit::Unknown { .. }) => by(&*self.wait_here().map_err(Unread::Away)?),
            row => row,
        };
        row.map(Bytes::from).map_err(|unfit| match unfit {
            Unfit::Unknown { .. } | Unfit::Unparsed(..) => Unread::NoSchema(format!(
                "{unfit}. Import that schema with its id, or delete or rewrite the row"
            )),
            unfit => Unread::Unfit(unfit.to_string()),
        })
    }

    fn know_all(self: Arc<Self>) {
        // Who needs a schema is told why it is missing.
        let _ = self.wait_here();
    }

    fn value(
        self: Arc<Self>,
        topic: Arc<str>,
        row: Bytes,
        before: Option<Bytes>,
    ) -> Pin<Box<dyn Future<Output = model::Result<Bytes>> + Send>> {
        Box::pin(self.write(Unwritten { topic, row, before }))
    }
}

/// A row on its way to a topic.
#[derive(Clone)]
struct Unwritten {
    topic: Arc<str>,
    row: Bytes,
    before: Option<Bytes>,
}

impl Unwritten {
    fn by(&self, values: Values<'_>) -> Result<Vec<u8>, Unfit> {
        values.value_of(&subject(&self.topic), &self.row, self.before.as_deref())
    }

    fn bytes(&self) -> usize {
        self.row.len() + self.before.as_ref().map_or(0, Bytes::len)
    }
}

impl Registry {
    async fn write(self: Arc<Self>, row: Unwritten) -> model::Result<Bytes> {
        let known = self.known.load_full();
        if self.is_current(&known)
            && let Ok(value) = self.write_by(known, &row).await?
        {
            return Ok(value.into());
        }
        let known = self.clone().wait().await.map_err(Error::Unavailable)?;
        let unfit = match self.write_by(known, &row).await? {
            Ok(value) => return Ok(value.into()),
            Err(unfit) => unfit,
        };
        let subject = subject(&row.topic);
        Err(Error::invalid(match unfit {
            Unfit::Misfit(..) => {
                format!(
                    "{unfit}. That is the latest version of {subject}: change the row, or register a schema that it matches"
                )
            }
            Unfit::NoVersion(_) => format!("{unfit} (kv.value=schema): register one there, or write with a serializer"),
            unfit => format!("{unfit}: write with a serializer"),
        }))
    }

    async fn write_by(
        self: &Arc<Self>,
        known: Arc<RegistryCache>,
        row: &Unwritten,
    ) -> model::Result<Result<Vec<u8>, Unfit>> {
        let value = row.by(Values::in_passing(&known.state, &self.parsed, row.bytes()));
        if value != Err(Unfit::TakesLonger) {
            return Ok(value);
        }
        let (this, row) = (self.clone(), row.clone());
        let write = move || row.by(Values::new(&known.state, &this.parsed, row.bytes()));
        let value = self.on_thread(&self.looking, write).await;
        value.map_err(|refusal| Error::Unavailable(refusal.message))
    }

    /// As [`Registry::fresh`], on any executor. Once it was waited for in vain, nobody waits until it answers again.
    async fn wait(self: Arc<Self>) -> Result<Arc<RegistryCache>, String> {
        if self.is_failing.load(Relaxed) && self.was_awaited_in_vain.load(Relaxed) {
            self.renew();
            return Err(away());
        }
        let this = self.clone();
        let fresh = self
            .runtime
            .spawn(async move { timeout(WAITED_FOR, this.fresh()).await });
        let fresh = fresh.await.ok().and_then(Result::ok);
        let fresh = fresh.map_or_else(|| Err(away()), |fresh| fresh.map_err(|refusal| refusal.message));
        self.was_awaited_in_vain.store(fresh.is_err(), Relaxed);
        fresh
    }

    /// The same on the caller's thread. If that is one of the runtime's, another takes over what it has to do. A thread of
    /// connections does not wait: the registry's own connection may be among them.
    fn wait_here(self: &Arc<Self>) -> Result<Arc<RegistryCache>, String> {
        if Workers::is_this_thread() {
            self.renew();
            return Err(NOT_AT_HAND.to_owned());
        }
        let (this, (tell, told)) = (self.clone(), mpsc::channel());
        self.runtime.spawn(async move { tell.send(this.wait().await).is_ok() });
        let hear = move || told.recv_timeout(2 * WAITED_FOR).unwrap_or_else(|_| Err(away()));
        match Handle::try_current().map(|runtime| runtime.runtime_flavor()) {
            Ok(RuntimeFlavor::MultiThread) => tokio::task::block_in_place(hear),
            _ => hear(),
        }
    }
}

fn away() -> String {
    format!("the schema registry's topic {TOPIC} is unavailable: try again")
}
