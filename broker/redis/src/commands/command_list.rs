//! The list of all commands, one per line.

use super::SessionCommand::{Subscribe, Unsubscribe};
use super::{Command, Handler, KeyspaceCommand, OnRows, SessionCommand};
use crate::collection::Kind;
use crate::sets::{DIFFERENCE, INTERSECTION, UNION};
use crate::sorted_set_ranges::{LEX, RANK, SCORE, count, range, remove, zrangestore};
use crate::subscriptions::Source;
use crate::{
    bitfield, bitmaps, elements, hashes, hyperloglog, keys, keyspace, lcs, lists, lua, server_commands, sets, sort,
    sorted_set_algebra as algebra, sorted_sets, streams, strings,
};

/// Binds a generic handler from `elements` to one collection type.
macro_rules! for_kind {
    ($does:ident, $kind:ident) => {
        |rows, words, out| elements::$does(rows, words, out, Kind::$kind)
    };
}

const READ: &[&str] = &["readonly", "fast"];
const READ_SLOW: &[&str] = &["readonly"];
const WRITE: &[&str] = &["write", "denyoom"];
const WRITE_FAST: &[&str] = &["write", "denyoom", "fast"];
const DELETE: &[&str] = &["write"];
const DELETE_FAST: &[&str] = &["write", "fast"];
const SERVER: &[&str] = &["loading", "stale", "fast"];
const SESSION: &[&str] = &["noscript", "loading", "stale", "fast"];
const PUBLISH: &[&str] = &["pubsub", "fast"];
const BLOCKING_WRITE: &[&str] = &["blocking", "write"];
const BLOCKING_READ: &[&str] = &["blocking", "readonly", "movablekeys"];
const READ_MOVABLE: &[&str] = &["readonly", "movablekeys"];
const WRITE_MOVABLE: &[&str] = &["write", "denyoom", "movablekeys"];
const POP_MOVABLE: &[&str] = &["write", "movablekeys"];
const BLOCKING_WRITE_MOVABLE: &[&str] = &["blocking", "write", "movablekeys"];
const SCRIPT: &[&str] = &["write", "noscript", "movablekeys"];
const READ_SCRIPT: &[&str] = &["readonly", "noscript", "movablekeys"];

const NO_KEY: (i32, i32, i32) = (0, 0, 0);
const ONE_KEY: (i32, i32, i32) = (1, 1, 1);
const ALL_KEYS: (i32, i32, i32) = (1, -1, 1);
const TWO_KEYS: (i32, i32, i32) = (1, 2, 1);
const ALL_BUT_LAST: (i32, i32, i32) = (1, -2, 1);
const KEY_VALUE_PAIRS: (i32, i32, i32) = (1, -1, 2);

const fn data_command(
    name: &'static str,
    arity: i32,
    flags: &'static [&'static str],
    keys: (i32, i32, i32),
    handler: OnRows,
) -> Command {
    Command {
        keys,
        ..keyless_command(name, arity, flags, Handler::Rows(handler))
    }
}

const fn keyless_command(name: &'static str, arity: i32, flags: &'static [&'static str], handler: Handler) -> Command {
    Command {
        name,
        words: arity,
        flags,
        keys: NO_KEY,
        does: handler,
    }
}

/// The most frequently used commands come first.
pub static COMMANDS: &[Command] = &[
    data_command("get", 2, READ, ONE_KEY, strings::get),
    data_command("set", -3, WRITE, ONE_KEY, strings::set),
    data_command("mget", -2, READ, ALL_KEYS, strings::mget),
    data_command("incr", 2, WRITE_FAST, ONE_KEY, strings::incr),
    data_command("del", -2, DELETE, ALL_KEYS, keys::del),
    data_command("mset", -3, WRITE, KEY_VALUE_PAIRS, strings::mset),
    data_command("expire", -3, DELETE_FAST, ONE_KEY, keys::expire),
    data_command("exists", -2, READ, ALL_KEYS, keys::exists),
    data_command("setex", 4, WRITE, ONE_KEY, strings::setex),
    data_command("ttl", 2, READ, ONE_KEY, keys::ttl),
    data_command("append", 3, WRITE_FAST, ONE_KEY, strings::append),
    data_command("decr", 2, WRITE_FAST, ONE_KEY, strings::decr),
    data_command("decrby", 3, WRITE_FAST, ONE_KEY, strings::decrby),
    data_command("expireat", -3, DELETE_FAST, ONE_KEY, keys::expireat),
    data_command("expiretime", 2, READ, ONE_KEY, keys::expiretime),
    data_command("getdel", 2, DELETE_FAST, ONE_KEY, strings::getdel),
    data_command("getex", -2, DELETE_FAST, ONE_KEY, strings::getex),
    data_command("getrange", 4, READ_SLOW, ONE_KEY, strings::getrange),
    data_command("getset", 3, WRITE_FAST, ONE_KEY, strings::getset),
    data_command("incrby", 3, WRITE_FAST, ONE_KEY, strings::incrby),
    data_command("incrbyfloat", 3, WRITE_FAST, ONE_KEY, strings::incrbyfloat),
    data_command("msetnx", -3, WRITE, KEY_VALUE_PAIRS, strings::msetnx),
    data_command("persist", 2, DELETE_FAST, ONE_KEY, keys::persist),
    data_command("pexpire", -3, DELETE_FAST, ONE_KEY, keys::pexpire),
    data_command("pexpireat", -3, DELETE_FAST, ONE_KEY, keys::pexpireat),
    data_command("pexpiretime", 2, READ, ONE_KEY, keys::pexpiretime),
    data_command("psetex", 4, WRITE, ONE_KEY, strings::psetex),
    data_command("pttl", 2, READ, ONE_KEY, keys::pttl),
    data_command("setnx", 3, WRITE_FAST, ONE_KEY, strings::setnx),
    data_command("setrange", 4, WRITE, ONE_KEY, strings::setrange),
    data_command("strlen", 2, READ, ONE_KEY, strings::strlen),
    data_command("substr", 4, READ_SLOW, ONE_KEY, strings::getrange),
    data_command("touch", -2, READ, ALL_KEYS, keys::exists),
    data_command("type", 2, READ, ONE_KEY, keys::key_type),
    data_command("unlink", -2, DELETE_FAST, ALL_KEYS, keys::del),
    data_command("rename", 3, DELETE, TWO_KEYS, keys::rename::<true>),
    data_command("renamenx", 3, DELETE_FAST, TWO_KEYS, keys::rename::<false>),
    data_command("copy", -3, WRITE, TWO_KEYS, keys::copy),
    data_command("randomkey", 1, READ_SLOW, NO_KEY, keyspace::random_key),
    data_command("publish", 3, PUBLISH, NO_KEY, keys::publish),
    data_command("sort", -2, WRITE_MOVABLE, ONE_KEY, sort::sort::<true>),
    data_command("sort_ro", -2, READ_MOVABLE, ONE_KEY, sort::sort::<false>),
    data_command("lcs", -3, READ_SLOW, TWO_KEYS, lcs::lcs),
    data_command("getbit", 3, READ, ONE_KEY, bitmaps::getbit),
    data_command("setbit", 4, WRITE, ONE_KEY, bitmaps::setbit),
    data_command("bitcount", -2, READ_SLOW, ONE_KEY, bitmaps::bitcount),
    data_command("bitpos", -3, READ_SLOW, ONE_KEY, bitmaps::bitpos),
    data_command("bitop", -4, WRITE, (2, -1, 1), bitmaps::bitop),
    data_command("bitfield", -2, WRITE, ONE_KEY, bitfield::bitfield::<true>),
    data_command("bitfield_ro", -2, READ, ONE_KEY, bitfield::bitfield::<false>),
    data_command("pfadd", -2, WRITE_FAST, ONE_KEY, hyperloglog::pfadd),
    data_command("pfcount", -2, READ_SLOW, ALL_KEYS, hyperloglog::pfcount),
    data_command("pfmerge", -2, WRITE, ALL_KEYS, hyperloglog::pfmerge),
    data_command("hset", -4, WRITE_FAST, ONE_KEY, hashes::hset),
    data_command("hmset", -4, WRITE_FAST, ONE_KEY, hashes::hmset),
    data_command("hsetnx", 4, WRITE_FAST, ONE_KEY, hashes::hsetnx),
    data_command("hget", 3, READ, ONE_KEY, hashes::hget),
    data_command("hmget", -3, READ, ONE_KEY, hashes::hmget),
    data_command("hstrlen", 3, READ, ONE_KEY, hashes::hstrlen),
    data_command("hgetall", 2, READ_SLOW, ONE_KEY, hashes::get_all::<true, true>),
    data_command("hkeys", 2, READ_SLOW, ONE_KEY, hashes::get_all::<true, false>),
    data_command("hvals", 2, READ_SLOW, ONE_KEY, hashes::get_all::<false, true>),
    data_command("hincrby", 4, WRITE_FAST, ONE_KEY, hashes::hincrby),
    data_command("hincrbyfloat", 4, WRITE_FAST, ONE_KEY, hashes::hincrbyfloat),
    data_command("hrandfield", -2, READ_SLOW, ONE_KEY, for_kind!(random_elements, Hash)),
    data_command("hlen", 2, READ, ONE_KEY, for_kind!(len, Hash)),
    data_command("hexists", 3, READ, ONE_KEY, for_kind!(has_element, Hash)),
    data_command("hdel", -3, DELETE_FAST, ONE_KEY, for_kind!(remove, Hash)),
    data_command("hscan", -3, READ_SLOW, ONE_KEY, for_kind!(scan, Hash)),
    data_command("lpush", -3, WRITE_FAST, ONE_KEY, lists::push::<true, true>),
    data_command("rpush", -3, WRITE_FAST, ONE_KEY, lists::push::<false, true>),
    data_command("lpushx", -3, WRITE_FAST, ONE_KEY, lists::push::<true, false>),
    data_command("rpushx", -3, WRITE_FAST, ONE_KEY, lists::push::<false, false>),
    data_command("lpop", -2, DELETE_FAST, ONE_KEY, lists::pop::<true>),
    data_command("rpop", -2, DELETE_FAST, ONE_KEY, lists::pop::<false>),
    data_command(
        "blpop",
        -3,
        BLOCKING_WRITE,
        ALL_BUT_LAST,
        lists::pop_first_non_empty::<true>,
    ),
    data_command(
        "brpop",
        -3,
        BLOCKING_WRITE,
        ALL_BUT_LAST,
        lists::pop_first_non_empty::<false>,
    ),
    data_command("lmpop", -4, POP_MOVABLE, NO_KEY, lists::lmpop::<false>),
    data_command("blmpop", -5, BLOCKING_WRITE_MOVABLE, NO_KEY, lists::lmpop::<true>),
    data_command("lmove", 5, WRITE, TWO_KEYS, lists::lmove),
    data_command("rpoplpush", 3, WRITE, TWO_KEYS, lists::lmove),
    data_command("blmove", 6, BLOCKING_WRITE, TWO_KEYS, lists::lmove),
    data_command("brpoplpush", 4, BLOCKING_WRITE, TWO_KEYS, lists::lmove),
    data_command("llen", 2, READ, ONE_KEY, for_kind!(len, List)),
    data_command("lrange", 4, READ_SLOW, ONE_KEY, lists::lrange),
    data_command("lindex", 3, READ_SLOW, ONE_KEY, lists::lindex),
    data_command("lpos", -3, READ_SLOW, ONE_KEY, lists::lpos),
    data_command("lset", 4, WRITE_FAST, ONE_KEY, lists::lset),
    data_command("linsert", 5, WRITE_FAST, ONE_KEY, lists::linsert),
    data_command("ltrim", 4, DELETE, ONE_KEY, lists::ltrim),
    data_command("lrem", 4, DELETE, ONE_KEY, lists::lrem),
    data_command("sadd", -3, WRITE_FAST, ONE_KEY, sets::sadd),
    data_command("srem", -3, DELETE_FAST, ONE_KEY, for_kind!(remove, Set)),
    data_command("scard", 2, READ, ONE_KEY, for_kind!(len, Set)),
    data_command("sismember", 3, READ, ONE_KEY, for_kind!(has_element, Set)),
    data_command("sscan", -3, READ_SLOW, ONE_KEY, for_kind!(scan, Set)),
    data_command("smismember", -3, READ, ONE_KEY, sets::smismember),
    data_command("smembers", 2, READ_SLOW, ONE_KEY, sets::smembers),
    data_command("spop", -2, DELETE_FAST, ONE_KEY, sets::spop),
    data_command("srandmember", -2, READ_SLOW, ONE_KEY, for_kind!(random_elements, Set)),
    data_command("smove", 4, DELETE_FAST, TWO_KEYS, sets::smove),
    data_command("sunion", -2, READ_SLOW, ALL_KEYS, sets::reply_set_operation::<UNION>),
    data_command(
        "sinter",
        -2,
        READ_SLOW,
        ALL_KEYS,
        sets::reply_set_operation::<INTERSECTION>,
    ),
    data_command(
        "sdiff",
        -2,
        READ_SLOW,
        ALL_KEYS,
        sets::reply_set_operation::<DIFFERENCE>,
    ),
    data_command("sunionstore", -3, WRITE, ALL_KEYS, sets::store_set_operation::<UNION>),
    data_command(
        "sinterstore",
        -3,
        WRITE,
        ALL_KEYS,
        sets::store_set_operation::<INTERSECTION>,
    ),
    data_command(
        "sdiffstore",
        -3,
        WRITE,
        ALL_KEYS,
        sets::store_set_operation::<DIFFERENCE>,
    ),
    data_command("sintercard", -3, READ_MOVABLE, NO_KEY, sets::sintercard),
    data_command("zadd", -4, WRITE_FAST, ONE_KEY, sorted_sets::zadd),
    data_command("zincrby", 4, WRITE_FAST, ONE_KEY, sorted_sets::zincrby),
    data_command("zrem", -3, DELETE_FAST, ONE_KEY, for_kind!(remove, Sorted)),
    data_command("zcard", 2, READ, ONE_KEY, for_kind!(len, Sorted)),
    data_command("zscan", -3, READ_SLOW, ONE_KEY, for_kind!(scan, Sorted)),
    data_command("zscore", 3, READ, ONE_KEY, sorted_sets::zscore),
    data_command("zmscore", -3, READ, ONE_KEY, sorted_sets::zmscore),
    data_command("zrank", 3, READ, ONE_KEY, sorted_sets::zrank::<false>),
    data_command("zrevrank", 3, READ, ONE_KEY, sorted_sets::zrank::<true>),
    data_command("zpopmin", -2, DELETE_FAST, ONE_KEY, sorted_sets::pop::<true>),
    data_command("zpopmax", -2, DELETE_FAST, ONE_KEY, sorted_sets::pop::<false>),
    data_command(
        "bzpopmin",
        -3,
        BLOCKING_WRITE,
        ALL_BUT_LAST,
        sorted_sets::pop_first_non_empty::<true>,
    ),
    data_command(
        "bzpopmax",
        -3,
        BLOCKING_WRITE,
        ALL_BUT_LAST,
        sorted_sets::pop_first_non_empty::<false>,
    ),
    data_command("zmpop", -4, POP_MOVABLE, NO_KEY, sorted_sets::zmpop::<false>),
    data_command("bzmpop", -5, BLOCKING_WRITE_MOVABLE, NO_KEY, sorted_sets::zmpop::<true>),
    data_command(
        "zrandmember",
        -2,
        READ_SLOW,
        ONE_KEY,
        for_kind!(random_elements, Sorted),
    ),
    data_command(
        "zunion",
        -3,
        READ_MOVABLE,
        NO_KEY,
        algebra::reply_set_operation::<UNION>,
    ),
    data_command(
        "zinter",
        -3,
        READ_MOVABLE,
        NO_KEY,
        algebra::reply_set_operation::<INTERSECTION>,
    ),
    data_command(
        "zdiff",
        -3,
        READ_MOVABLE,
        NO_KEY,
        algebra::reply_set_operation::<DIFFERENCE>,
    ),
    data_command(
        "zunionstore",
        -4,
        WRITE_MOVABLE,
        ONE_KEY,
        algebra::store_set_operation::<UNION>,
    ),
    data_command(
        "zinterstore",
        -4,
        WRITE_MOVABLE,
        ONE_KEY,
        algebra::store_set_operation::<INTERSECTION>,
    ),
    data_command(
        "zdiffstore",
        -4,
        WRITE_MOVABLE,
        ONE_KEY,
        algebra::store_set_operation::<DIFFERENCE>,
    ),
    data_command("zintercard", -3, READ_MOVABLE, NO_KEY, algebra::zintercard),
    data_command("zrangestore", -5, WRITE, TWO_KEYS, zrangestore),
    data_command("zrange", -4, READ_SLOW, ONE_KEY, range::<RANK, false>),
    data_command("zrevrange", -4, READ_SLOW, ONE_KEY, range::<RANK, true>),
    data_command("zrangebyscore", -4, READ_SLOW, ONE_KEY, range::<SCORE, false>),
    data_command("zrevrangebyscore", -4, READ_SLOW, ONE_KEY, range::<SCORE, true>),
    data_command("zrangebylex", -4, READ_SLOW, ONE_KEY, range::<LEX, false>),
    data_command("zrevrangebylex", -4, READ_SLOW, ONE_KEY, range::<LEX, true>),
    data_command("zcount", 4, READ, ONE_KEY, count::<SCORE>),
    data_command("zlexcount", 4, READ, ONE_KEY, count::<LEX>),
    data_command("zremrangebyrank", 4, DELETE, ONE_KEY, remove::<RANK>),
    data_command("zremrangebyscore", 4, DELETE, ONE_KEY, remove::<SCORE>),
    data_command("zremrangebylex", 4, DELETE, ONE_KEY, remove::<LEX>),
    data_command("xadd", -5, WRITE_FAST, ONE_KEY, streams::entries::xadd),
    data_command("xtrim", -4, DELETE, ONE_KEY, streams::entries::xtrim),
    data_command("xdel", -3, DELETE_FAST, ONE_KEY, streams::entries::xdel),
    data_command("xlen", 2, READ, ONE_KEY, for_kind!(len, Stream)),
    data_command("xrange", -4, READ_SLOW, ONE_KEY, streams::entries::xrange::<false>),
    data_command("xrevrange", -4, READ_SLOW, ONE_KEY, streams::entries::xrange::<true>),
    data_command("xsetid", -3, WRITE_FAST, ONE_KEY, streams::entries::xsetid),
    data_command("xread", -4, BLOCKING_READ, NO_KEY, streams::read::xread),
    data_command(
        "xreadgroup",
        -7,
        &["blocking", "write", "movablekeys"],
        NO_KEY,
        streams::read::xread,
    ),
    data_command("xgroup", -2, WRITE, (2, 2, 1), streams::xgroup::xgroup),
    data_command("xack", -4, DELETE_FAST, ONE_KEY, streams::pending::xack),
    data_command("xpending", -3, READ_SLOW, ONE_KEY, streams::pending::xpending),
    data_command("xclaim", -6, DELETE_FAST, ONE_KEY, streams::pending::xclaim),
    data_command("xautoclaim", -6, DELETE_FAST, ONE_KEY, streams::pending::xautoclaim),
    data_command("xinfo", -2, READ_SLOW, (2, 2, 1), streams::xinfo::xinfo),
    data_command("flushdb", -1, DELETE, NO_KEY, crate::flush::flushdb),
    data_command("flushall", -1, DELETE, NO_KEY, crate::flush::flushdb),
    data_command("eval", -3, SCRIPT, NO_KEY, lua::eval::<false, true>),
    data_command("evalsha", -3, SCRIPT, NO_KEY, lua::eval::<true, true>),
    data_command("eval_ro", -3, READ_SCRIPT, NO_KEY, lua::eval::<false, false>),
    data_command("evalsha_ro", -3, READ_SCRIPT, NO_KEY, lua::eval::<true, false>),
    keyless_command("script", -2, SESSION, Handler::Talk(lua::script)),
    keyless_command("subscribe", -2, SESSION, Handler::Flow(Subscribe(Source::Channel))),
    keyless_command("psubscribe", -2, SESSION, Handler::Flow(Subscribe(Source::Pattern))),
    keyless_command("unsubscribe", -1, SESSION, Handler::Flow(Unsubscribe(Source::Channel))),
    keyless_command("punsubscribe", -1, SESSION, Handler::Flow(Unsubscribe(Source::Pattern))),
    keyless_command("scan", -2, READ_SLOW, Handler::Whole(KeyspaceCommand::Scan)),
    keyless_command("keys", 2, READ_SLOW, Handler::Whole(KeyspaceCommand::Keys)),
    keyless_command("dbsize", 1, READ, Handler::Whole(KeyspaceCommand::Size)),
    keyless_command("ping", -1, &["fast"], Handler::Talk(server_commands::ping)),
    keyless_command("echo", 2, &["fast"], Handler::Talk(server_commands::echo)),
    keyless_command("time", 1, SERVER, Handler::Talk(server_commands::time)),
    keyless_command("auth", -2, SESSION, Handler::Talk(server_commands::auth)),
    keyless_command("client", -2, SESSION, Handler::Talk(server_commands::client)),
    keyless_command("pubsub", -2, SESSION, Handler::Talk(server_commands::pubsub)),
    keyless_command("command", -1, SERVER, Handler::Talk(server_commands::command)),
    keyless_command("config", -2, SESSION, Handler::Talk(server_commands::config)),
    keyless_command("info", -1, &["loading", "stale"], Handler::Talk(server_commands::info)),
    keyless_command("select", 2, SERVER, Handler::Flow(SessionCommand::Select)),
    keyless_command("hello", -1, SESSION, Handler::Flow(SessionCommand::Hello)),
    keyless_command("multi", 1, SESSION, Handler::Flow(SessionCommand::Multi)),
    keyless_command("exec", 1, SESSION, Handler::Flow(SessionCommand::Exec)),
    keyless_command("discard", 1, SESSION, Handler::Flow(SessionCommand::Discard)),
    keyless_command("watch", -2, SESSION, Handler::Flow(SessionCommand::Watch)),
    keyless_command("unwatch", 1, SESSION, Handler::Flow(SessionCommand::Unwatch)),
    keyless_command("reset", 1, SESSION, Handler::Flow(SessionCommand::Reset)),
    keyless_command("quit", -1, SESSION, Handler::Flow(SessionCommand::Quit)),
];

/// The commands that only the broker itself sends. `COMMAND` does not list them.
pub(super) static INTERNAL: &[Command] = &[data_command(
    crate::flush::DELETE,
    2,
    DELETE,
    ONE_KEY,
    crate::flush::delete,
)];
