//! The commands of Redis 7.0 that are not served, each with the reason that clients get.

use crate::elements::is_keyword;
use crate::rows::Halt;

/// Names, separated by spaces, and why they are not served.
const UNSUPPORTED: &[(&str, &str)] = &[
    (
        "acl bgrewriteaof bgsave debug failover lastsave latency lolwut memory monitor pfdebug pfselftest psync replconf \
         replicaof role save shutdown slaveof slowlog sync wait",
        "server administration is out of scope; use the weir command",
    ),
    ("module", "modules are out of scope"),
    (
        "geoadd geodist geohash geopos georadius georadius_ro georadiusbymember georadiusbymember_ro geosearch geosearchstore",
        "geospatial commands are out of scope",
    ),
    ("function fcall fcall_ro", "functions are out of scope; use EVAL"),
    (
        "dump restore restore-asking migrate",
        "Redis' serialization format is out of scope; use COPY or weir kv export",
    ),
    ("object", "it describes Redis' memory layout, which is out of scope"),
    (
        "move swapdb",
        "each database is a separate topic, so moving keys between them is out of scope",
    ),
    (
        "spublish ssubscribe sunsubscribe",
        "sharded channels are out of scope; use PUBLISH and SUBSCRIBE",
    ),
];
/// Cluster commands get Redis' own error, from which clients detect a standalone server.
const CLUSTER_COMMANDS: &str = "asking cluster readonly readwrite";

/// The error for a command that Redis has and Weir lacks.
pub(crate) fn unsupported(name: &[u8]) -> Option<Halt> {
    let among = |names: &'static str| names.split(' ').find(|known| is_keyword(name, known));
    if among(CLUSTER_COMMANDS).is_some() {
        return Some("ERR This instance has cluster support disabled".into());
    }
    let (name, reason) = UNSUPPORTED
        .iter()
        .find_map(|(names, reason)| Some((among(names)?, reason)))?;
    Some(Halt::Error(format!("ERR '{name}' is not supported: {reason}").into()))
}
