//! The script cache of a node, keyed by digest. It is not persistent and evicts the oldest scripts when full; clients then resend them.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::time::Instant;

use aws_lc_rs::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use bytes::Bytes;
use parking_lot::RwLock;

use super::{Interpreter, Limits, Source};
use crate::commands::wrong_arity;
use crate::elements::is_keyword;
use crate::reply::Replies;
use crate::rows::Done;
use crate::server_commands::{ServerContext, unknown_subcommand};

pub(super) const MAX_SOURCE_BYTES: usize = 1 << 20;
const ENTRY_OVERHEAD: usize = 256;
/// A script that is always too slow to run inline is tried there once in this many calls.
const INLINE_RETRY_INTERVAL: u32 = 32;

/// A SHA-1 digest in lower-case hexadecimal.
pub(super) type Digest = [u8; 40];

/// Cached script sources by SHA-1 digest.
#[derive(Default)]
pub struct Scripts(RwLock<ScriptCache>);

#[derive(Default)]
struct ScriptCache {
    sources: HashMap<Digest, Arc<Script>>,
    by_age: VecDeque<Digest>,
    bytes: usize,
}

pub(super) struct Script {
    pub(super) source: Bytes,
    /// The number of consecutive calls that have not finished inline.
    slow_calls: AtomicU32,
}

impl Script {
    /// Whether to save this call an inline run that would probably fail. One failure may be due to a busy machine.
    pub(super) fn skips_inline_run(&self) -> bool {
        let skip =
            |calls: u32| (calls > 2 && !calls.is_multiple_of(INLINE_RETRY_INTERVAL)).then(|| calls.wrapping_add(1));
        self.slow_calls.try_update(Relaxed, Relaxed, skip).is_ok()
    }

    pub(super) fn record_inline_run(&self, has_finished: bool) {
        match has_finished {
            true => self.slow_calls.store(0, Relaxed),
            false => _ = self.slow_calls.fetch_add(1, Relaxed),
        }
    }
}

/// The digest that identifies a script in `EVALSHA`.
pub(super) fn sha1_hex(source: &[u8]) -> Digest {
    let mut text = [0; 40];
    hex::encode_to_slice(digest(&SHA1_FOR_LEGACY_USE_ONLY, source), &mut text).expect("SHA-1 has 20 bytes");
    text
}

pub(super) fn parse_digest(name: &[u8]) -> Option<Digest> {
    Some(Digest::try_from(name).ok()?.map(|byte| byte.to_ascii_lowercase()))
}

impl Scripts {
    /// Returns the source of the script with this digest.
    pub fn get(&self, name: &[u8]) -> Option<Bytes> {
        Some(self.find(&parse_digest(name)?)?.source.clone())
    }

    pub(super) fn find(&self, digest: &Digest) -> Option<Arc<Script>> {
        self.0.read().sources.get(digest).cloned()
    }

    /// Caches a script and returns its digest.
    pub fn keep(&self, source: &[u8]) -> String {
        let name = sha1_hex(source);
        let cache = &mut *self.0.write();
        if source.len() <= MAX_SOURCE_BYTES && !cache.sources.contains_key(&name) {
            let script = Script {
                source: Bytes::copy_from_slice(source),
                slow_calls: AtomicU32::new(0),
            };
            cache.sources.insert(name, Arc::new(script));
            cache.by_age.push_back(name);
            cache.bytes += source.len() + ENTRY_OVERHEAD;
        }
        while cache.bytes > storage::memory::Budget::RedisScripts.bytes()
            && let Some(oldest) = cache.by_age.pop_front()
        {
            cache.bytes -= cache
                .sources
                .remove(&oldest)
                .map_or(0, |script| script.source.len() + ENTRY_OVERHEAD);
        }
        name.escape_ascii().to_string()
    }
}

/// The `SCRIPT` command.
pub(crate) fn script(context: &mut ServerContext<'_>, args: &[Bytes], out: &mut Replies) -> Done {
    let scripts = context.scripts;
    match (args[1].to_ascii_uppercase().as_slice(), &args[2..]) {
        (b"LOAD", [source]) => {
            let (body, limits) = (Source::parse(source)?.body, Limits::new(Instant::now(), false));
            Interpreter::with(limits, |it| it.compile(&sha1_hex(source), body).map(drop))?;
            out.bulk(scripts.keep(source).as_bytes());
        }
        (b"EXISTS", names @ [_, ..]) => {
            out.array(names.len());
            names
                .iter()
                .for_each(|name| out.number(i64::from(scripts.get(name).is_some())));
        }
        (b"FLUSH", options) => {
            if options.len() > 1
                || options
                    .iter()
                    .any(|mode| !is_keyword(mode, "sync") && !is_keyword(mode, "async"))
            {
                return Err("ERR SCRIPT FLUSH only support SYNC|ASYNC option".into());
            }
            *scripts.0.write() = ScriptCache::default();
            out.ok();
        }
        (b"KILL" | b"DEBUG", _) => {
            return Err(
                "ERR SCRIPT KILL and SCRIPT DEBUG are not supported: a script is aborted after 5 seconds".into(),
            );
        }
        (b"LOAD", _) => return Err(wrong_arity("script|load")),
        (b"EXISTS", _) => return Err(wrong_arity("script|exists")),
        _ => return Err(unknown_subcommand("SCRIPT", args)),
    }
    Ok(())
}
