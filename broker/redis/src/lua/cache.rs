//! The script cache of a node, keyed by digest. It is not persistent and evicts the oldest scripts when full; clients then resend them.

use std::collections::{HashMap, VecDeque};
use std::time::Instant;

use aws_lc_rs::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use bytes::Bytes;
use parking_lot::RwLock;

use super::Deadline;
use crate::commands::wrong_number;
use crate::elements::is;
use crate::reply::Replies;
use crate::rows::Done;
use crate::server_commands::{ServerContext, unknown_sub};

/// Bytes of one script, and what each takes beside its own.
pub(super) const LONGEST: usize = 1 << 20;
const FRAME: usize = 256;

/// Scripts by their digests.
#[derive(Default)]
pub struct Scripts(RwLock<ScriptCache>);

#[derive(Default)]
struct ScriptCache {
    sources: HashMap<String, Bytes>,
    by_age: VecDeque<String>,
    bytes: usize,
}

/// The digest that clients know a script by.
pub(super) fn name(source: &[u8]) -> String {
    let digest = digest(&SHA1_FOR_LEGACY_USE_ONLY, source);
    digest.as_ref().iter().map(|byte| format!("{byte:02x}")).collect()
}

impl Scripts {
    /// The one with this digest.
    pub fn get(&self, name: &[u8]) -> Option<Bytes> {
        let name = str::from_utf8(name).ok()?.to_ascii_lowercase();
        self.0.read().sources.get(&name).cloned()
    }

    /// Keeps one in mind, and tells its digest.
    pub fn keep(&self, source: &[u8]) -> String {
        let name = name(source);
        let known = &mut *self.0.write();
        if source.len() <= LONGEST && !known.sources.contains_key(&name) {
            known.sources.insert(name.clone(), Bytes::copy_from_slice(source));
            known.by_age.push_back(name.clone());
            known.bytes += source.len() + FRAME;
        }
        while known.bytes > storage::memory::Budget::RedisScripts.bytes()
            && let Some(oldest) = known.by_age.pop_front()
        {
            known.bytes -= known.sources.remove(&oldest).map_or(0, |source| source.len() + FRAME);
        }
        name
    }
}

/// `SCRIPT`.
pub(crate) fn script(context: &mut ServerContext<'_>, words: &[Bytes], out: &mut Replies) -> Done {
    let scripts = context.scripts;
    match (words[1].to_ascii_uppercase().as_slice(), &words[2..]) {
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
            if options.len() > 1 || options.iter().any(|mode| !is(mode, "sync") && !is(mode, "async")) {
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
        (b"LOAD", _) => return Err(wrong_number("script|load")),
        (b"EXISTS", _) => return Err(wrong_number("script|exists")),
        _ => return Err(unknown_sub("SCRIPT", words)),
    }
    Ok(())
}
