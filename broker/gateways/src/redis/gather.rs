//! `SCAN`, `KEYS`, `DBSIZE` and `RANDOMKEY` on a table whose partitions are on several nodes. Each node reads a set of them.
//!
//! A page of `SCAN` comes from one partition, and if possible from the replica that returned its cursor.

use bytes::Bytes;
use model::Error;
use tables::{Keys, PartitionSet, Preference, Route};
use weir_redis::keyspace::RandomKey;
use weir_redis::scan::Scan;

use super::commands::{Command, Handler, KeyspaceCommand};
use super::failure::not_executed;
use super::forward::PARTITION_QUERY_COMMAND;
use super::keyspace::{MAX_KEYS, Query, TOO_MANY_BYTES, TOO_MANY_KEYS, to_halt};
use super::reply::{MAX_BYTES, Replies};
use super::rows::{Halt, error_message};
use super::runner::Runner;
use crate::service::Retry;
use weir_redis::parse::reply::{parse_error, split_header};

impl Runner {
    pub(super) fn needs_scatter_gather(&self, kind: KeyspaceCommand, args: &[Bytes]) -> bool {
        let (tables, name) = (&self.inner.tables, self.session.topic.name());
        if self.session.is_forwarded || !tables.is_clustered() || !self.inner.authorizer.topic_exists(name) {
            return false;
        }
        let continues_elsewhere =
            |cursor| tables.read_at(name) != Route::Here || !Keys::continues_on(cursor, self.inner.node.meta().node_id);
        tables.is_scattered(name) || scan_cursor(kind, args).is_some_and(continues_elsewhere)
    }

    /// Runs a keyspace command on the nodes that have the partitions, and merges their replies.
    pub(super) async fn gather(
        &mut self,
        kind: KeyspaceCommand,
        args: &[Bytes],
        out: &mut Replies,
    ) -> Result<(), Halt> {
        Query::parse(kind, args)?;
        if kind == KeyspaceCommand::Scan {
            self.query_partitions(kind, args, out)
                .await?
                .iter()
                .for_each(|page| out.append(page));
            return Ok(());
        }
        let sizes = self
            .query_partitions(KeyspaceCommand::Size, &["DBSIZE".into()], out)
            .await?;
        let (size, _) = sum_reply_counts(&sizes)?;
        if kind == KeyspaceCommand::Size {
            out.number(size);
            return Ok(());
        }
        if size > MAX_KEYS as i64 {
            return Err(to_halt(Error::invalid(TOO_MANY_KEYS)));
        }
        let arrays = self.query_partitions(kind, args, out).await?;
        let (count, keys) = sum_reply_counts(&arrays)?;
        if keys.iter().map(|keys| keys.len()).sum::<usize>() > MAX_BYTES {
            return Err(to_halt(Error::invalid(TOO_MANY_BYTES)));
        }
        out.array(count as usize);
        keys.into_iter().for_each(|keys| out.append(keys));
        Ok(())
    }

    /// Whether no single leader may have all keys of the selected table.
    pub(super) fn may_span_nodes(&self) -> bool {
        let (image, name) = (self.inner.node.image(), self.session.topic.name());
        self.forwarder.is_some()
            && !self.session.is_forwarded
            && image.topic(name).is_some_and(|it| it.partitions.len() > 1)
    }

    /// Runs `RANDOMKEY` as a series of `SCAN`s.
    pub(super) async fn gather_random_key(&mut self, out: &mut Replies) -> Result<(), Halt> {
        self.await_commits(out).await;
        let (mut random, mut cursor) = (RandomKey::default(), Bytes::from("0"));
        while !self.session.is_closing {
            let (next, keys) = self.scan_page(cursor).await?;
            if !random.offer(keys) || next == "0" {
                out.bulk_or_null(random.chosen.as_deref());
                break;
            }
            cursor = next;
        }
        Ok(())
    }

    /// Collects the replies for all partitions, or for a `SCAN` cursor's partition.
    async fn query_partitions(
        &mut self,
        kind: KeyspaceCommand,
        args: &[Bytes],
        out: &mut Replies,
    ) -> Result<Vec<Bytes>, Halt> {
        let (inner, cursor) = (self.inner.clone(), scan_cursor(kind, args));
        let own = inner.node.meta().node_id;
        let mut nodes = [own].into_iter().chain(inner.node.peers().connected());
        let preferred = cursor.and_then(|cursor| nodes.find(|node| Keys::continues_on(cursor, *node)));
        let cover = inner.tables.cover(
            self.session.topic.name(),
            None,
            Preference::Node(preferred.unwrap_or(own)),
        );
        let mut cover = cover.ok_or("ERR the table was just deleted")?;
        if let Some(cursor) = cursor {
            cover = cover.only(Keys::partition(cursor));
        }
        let (mut replies, mut retry, mut failure) = (Vec::new(), Retry::start(), None);
        loop {
            let shares = match inner.tables.assign(&mut cover) {
                Ok(shares) => shares,
                Err(_) if failure.is_none() && retry.back_off(true).await => continue,
                Err(reason) => return Err(failure.unwrap_or_else(|| to_halt(Error::Unavailable(reason)))),
            };
            for (node, set) in shares {
                let reply = if node == own {
                    self.run_on_partitions(kind, args, set.clone()).await
                } else {
                    let part = [
                        &[Bytes::from_static(PARTITION_QUERY_COMMAND), set.to_string().into()],
                        args,
                    ]
                    .concat();
                    self.send_to_node(node, &[&part], &retry, out).await.replies.pop()
                };
                match reply {
                    None => cover.failed(node, &set, true),
                    Some(error) if error.starts_with(b"-") => {
                        cover.failed(node, &set, false);
                        failure = parse_error(&error);
                    }
                    Some(reply) => {
                        cover.succeeded(&set);
                        replies.push(reply);
                    }
                }
            }
            if cover.is_complete() {
                return Ok(replies);
            }
            if !retry.back_off(false).await {
                return Err(not_executed("no response from the nodes that have the table").into());
            }
        }
    }

    /// Handles `WEIR.PART`.
    pub(super) async fn serve_partition_query(&mut self, set: &[u8], args: &[Bytes], out: &mut Replies) {
        let set = str::from_utf8(set).ok().and_then(|set| set.parse().ok());
        let handler = args
            .first()
            .and_then(|_| Command::of(args).ok())
            .map(|command| command.does);
        let (Some(set), Some(Handler::Whole(kind))) = (set, handler) else {
            return out.error("ERR invalid WEIR.PART");
        };
        match self.run_on_partitions(kind, args, set).await {
            Some(reply) => out.append(&reply),
            None => self.reject_misrouted(out),
        }
    }

    /// Runs the command on the partitions in `set`. Returns `None` if this node lacks a replica of one of them.
    async fn run_on_partitions(&mut self, kind: KeyspaceCommand, args: &[Bytes], set: PartitionSet) -> Option<Bytes> {
        let (topic, mut reply) = (self.session.topic.clone().for_partitions(set, None), Replies::default());
        match Query::parse(kind, args) {
            Err(_) => reply.error("ERR invalid WEIR.PART"),
            Ok(query) => match query.execute(topic, &mut reply).await {
                Ok(()) => {}
                Err(Error::Elsewhere(_)) => return None,
                Err(error) => reply.error(&error_message(&error)),
            },
        }
        Some(Bytes::copy_from_slice(reply.bytes()))
    }
}

fn scan_cursor(kind: KeyspaceCommand, args: &[Bytes]) -> Option<u64> {
    (kind == KeyspaceCommand::Scan)
        .then(|| Scan::read(&args[1..]).ok())?
        .map(|scan| scan.cursor)
}

/// Sums integer replies or array lengths. Also returns the rest of each reply.
fn sum_reply_counts(replies: &[Bytes]) -> Result<(i64, Vec<&[u8]>), Halt> {
    let (mut sum, mut rests) = (0, Vec::new());
    for reply in replies {
        let (number, rest) = split_header(reply).ok_or("ERR unexpected reply from another node")?;
        sum += number;
        rests.push(rest);
    }
    Ok((sum, rests))
}
