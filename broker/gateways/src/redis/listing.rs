//! Collects `CLIENT LIST` and `PUBSUB` from all responsive nodes, and keeps a connection's entry in its node's list.
//!
//! With ACLs, a user sees only its own connections, unless it may describe the cluster.

use bytes::Bytes;
use weir_redis::connections::{Listing, is_listing};
use weir_redis::subscriptions::Listener;

use super::commands::{Command, Handler};
use super::forward::LIST_COMMAND;
use super::keyspace::run_blocking_or_halt;
use super::reply::Replies;
use super::rows::{Done, Halt};
use super::runner::{Runner, reply_if_error};
use super::session::MultiQueue;

/// Takes the place of a listing in a transaction. Its only argument is the encoded reply.
static COLLECTED: Command = Command {
    name: "collected",
    words: 1,
    flags: &[],
    keys: (0, 0, 0),
    does: Handler::Talk(|_, args, out| {
        out.append(&args[0]);
        Ok(())
    }),
};

impl Runner {
    /// Appends the reply to a listing, or its error.
    pub(super) async fn run_listing(&mut self, args: &[Bytes], out: &mut Replies) {
        let begin = out.len();
        let done = self.list_on_all_nodes(&args[1..], out).await;
        reply_if_error(done.inspect_err(|_| out.truncate(begin)), out);
    }

    /// Runs a transaction's listings ahead of it, because a batch cannot wait for other nodes.
    pub(super) async fn run_queued_listings(&mut self, queue: &mut MultiQueue, is_3: bool) -> Done {
        let mut replies = Replies::default();
        replies.is_3 = is_3;
        for queued in &mut queue.commands {
            if is_listing(queued.0, &queued.1) {
                let begin = replies.len();
                Box::pin(self.run_listing(&queued.1, &mut replies)).await;
                replies.check_length(0)?;
                *queued = (&COLLECTED, vec![Bytes::copy_from_slice(&replies.bytes()[begin..])]);
            }
        }
        Ok(())
    }

    async fn list_on_all_nodes(&mut self, args: &[Bytes], out: &mut Replies) -> Done {
        let listing = Listing::parse(args)?;
        let authorizer = &self.inner.authorizer;
        let caller = self.caller.as_ref().filter(|it| authorizer.acls_apply_to(it));
        let principal = match caller.filter(|it| authorizer.check_cluster(it, false).is_err()) {
            Some(restricted) => restricted.info().identity().principal.to_string().into(),
            None => Bytes::new(),
        };
        self.update_client_list(out.is_3);
        let local = self.list_locally(principal.clone(), args).await?;
        let request = [&[LIST_COMMAND.into(), principal], args].concat();
        let others = match &mut self.forwarder {
            Some(forwarder) => forwarder.broadcast(&self.session.client.database, &[&request]).await,
            None => Vec::new(),
        };
        let others = others.iter().flat_map(|it| &it.replies).map(|reply| &reply[..]);
        listing.merge([local.bytes()].into_iter().chain(others), out)
    }

    /// This node's part of a listing, which is also the reply to `WEIR.LIST`.
    pub(super) async fn list_locally(&mut self, principal: Bytes, args: &[Bytes]) -> Result<Replies, Halt> {
        let (listing, inner) = (Listing::parse(args)?, self.inner.clone());
        let table = self.session.topic.name().to_owned();
        run_blocking_or_halt(async move { Ok(listing.list(&inner.clients, &principal, &inner.subscriptions, &table)) })
            .await?
    }

    /// Copies the connection's state to the node's list. Connections from other nodes are not listed.
    pub(super) fn update_client_list(&mut self, is_3: bool) {
        let session = &mut self.session;
        let details = &mut session.client.details;
        let principal = self
            .caller
            .as_ref()
            .map(|it| it.info().identity().principal.to_string());
        details.principal = principal.unwrap_or_default().into();
        details.subscriptions = session.subscriber.as_ref().map_or((0, 0), Listener::counts);
        (details.is_3, details.is_renamed) = (is_3, false);
        let mut clients = self.inner.clients.lock();
        match session.is_forwarded {
            true => clients.remove(&session.client.id),
            false => clients.insert(session.client.id, session.client.clone()),
        };
    }
}

impl Drop for Runner {
    fn drop(&mut self) {
        self.inner.clients.lock().remove(&self.session.client.id);
    }
}
