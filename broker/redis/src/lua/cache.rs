//! The script cache of a node, keyed by digest. It is not persistent and evicts the oldest scripts when full; clients then resend them.

use std::collections::{HashMap, VecDeque};
use std::time::Instant;

use aws_lc_rs::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use bytes::Bytes;
use parking_lot::RwLock;

use super::Deadline;
use crate::commands::wrong_arity;
use crate::elements::is_keyword;
use crate::reply::Replies;
use crate::rows::Done;
use crate::server_commands::{ServerContext, unknown_subcommand};

pub(super) const MAX_SOURCE_BYTES: usize = 1 << 20;
const ENTRY_OVERHEAD: usize = 256;

/// Cached script sources by SHA-1 digest.
#[derive(Default)]
pub struct Scripts(RwLock<ScriptCache>);

#[derive(Default)]
struct ScriptCache {
    sources: HashMap<String, Bytes>,
    by_age: VecDeque<String>,
    bytes: usize,
}

/// The digest that identifies a script in `EVALSHA`.
pub(super) fn sha1_hex(source: &[u8]) -> String {
    let digest = digest(&SHA1_FOR_LEGACY_USE_ONLY, source);
    digest.as_ref().iter().map(|byte| format!("{byte:02x}")).collect()
}

impl Scripts {
    /// Returns the source of the script with this digest.
    pub fn get(&self, name: &[u8]) -> Option<Bytes> {
        let name = str::from_utf8(name).ok()?.to_ascii_lowercase();
        self.0.read().sources.get(&name).cloned()
    }

    /// Caches a script and returns its digest.
    pub fn keep(&self, source: &[u8]) -> String {
        let name = sha1_hex(source);
        let cache = &mut *self.0.write();
        if source.len() <= MAX_SOURCE_BYTES && !cache.sources.contains_key(&name) {
            cache.sources.insert(name.clone(), Bytes::copy_from_slice(source));
            cache.by_age.push_back(name.clone());
            cache.bytes += source.len() + ENTRY_OVERHEAD;
        }
        while cache.bytes > storage::memory::Budget::RedisScripts.bytes()
            && let Some(oldest) = cache.by_age.pop_front()
        {
            cache.bytes -= cache
                .sources
                .remove(&oldest)
                .map_or(0, |source| source.len() + ENTRY_OVERHEAD);
        }
        name
    }
}

/// The `SCRIPT` command.
pub(crate) fn script(context: &mut ServerContext<'_>, args: &[Bytes], out: &mut Replies) -> Done {
    let scripts = context.scripts;
    match (args[1].to_ascii_uppercase().as_slice(), &args[2..]) {
        (b"LOAD", [source]) => {
            super::compile(super::Source::parse(source)?.body, Deadline::starting(Instant::now()))?;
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
