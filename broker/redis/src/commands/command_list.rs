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
macro_rules! of {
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
const BLOCKS: &[&str] = &["blocking", "write"];
const READ_BLOCKS: &[&str] = &["blocking", "readonly", "movablekeys"];
const READ_MOVABLE: &[&str] = &["readonly", "movablekeys"];
const WRITE_MOVABLE: &[&str] = &["write", "denyoom", "movablekeys"];
const POP_MOVABLE: &[&str] = &["write", "movablekeys"];
const BLOCKS_MOVABLE: &[&str] = &["blocking", "write", "movablekeys"];
const SCRIPT: &[&str] = &["write", "noscript", "movablekeys"];
const READ_SCRIPT: &[&str] = &["readonly", "noscript", "movablekeys"];

const NO_KEY: (i32, i32, i32) = (0, 0, 0);
const ONE_KEY: (i32, i32, i32) = (1, 1, 1);
const ALL_KEYS: (i32, i32, i32) = (1, -1, 1);
const TWO_KEYS: (i32, i32, i32) = (1, 2, 1);
const ALL_BUT_LAST: (i32, i32, i32) = (1, -2, 1);
const PAIRS: (i32, i32, i32) = (1, -1, 2);

const fn rows(
    name: &'static str,
    arity: i32,
    flags: &'static [&'static str],
    keys: (i32, i32, i32),
    handler: OnRows,
) -> Command {
    Command {
        keys,
        ..other(name, arity, flags, Handler::Rows(handler))
    }
}

const fn other(name: &'static str, arity: i32, flags: &'static [&'static str], handler: Handler) -> Command {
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
    rows("get", 2, READ, ONE_KEY, strings::get),
    rows("set", -3, WRITE, ONE_KEY, strings::set),
    rows("mget", -2, READ, ALL_KEYS, strings::mget),
    rows("incr", 2, WRITE_FAST, ONE_KEY, strings::incr),
    rows("del", -2, DELETE, ALL_KEYS, keys::del),
    rows("mset", -3, WRITE, PAIRS, strings::mset),
    rows("expire", -3, DELETE_FAST, ONE_KEY, keys::expire),
    rows("exists", -2, READ, ALL_KEYS, keys::exists),
    rows("setex", 4, WRITE, ONE_KEY, strings::setex),
    rows("ttl", 2, READ, ONE_KEY, keys::ttl),
    rows("append", 3, WRITE_FAST, ONE_KEY, strings::append),
    rows("decr", 2, WRITE_FAST, ONE_KEY, strings::decr),
    rows("decrby", 3, WRITE_FAST, ONE_KEY, strings::decrby),
    rows("expireat", -3, DELETE_FAST, ONE_KEY, keys::expireat),
    rows("expiretime", 2, READ, ONE_KEY, keys::expiretime),
    rows("getdel", 2, DELETE_FAST, ONE_KEY, strings::getdel),
    rows("getex", -2, DELETE_FAST, ONE_KEY, strings::getex),
    rows("getrange", 4, READ_SLOW, ONE_KEY, strings::getrange),
    rows("getset", 3, WRITE_FAST, ONE_KEY, strings::getset),
    rows("incrby", 3, WRITE_FAST, ONE_KEY, strings::incrby),
    rows("incrbyfloat", 3, WRITE_FAST, ONE_KEY, strings::incrbyfloat),
    rows("msetnx", -3, WRITE, PAIRS, strings::msetnx),
    rows("persist", 2, DELETE_FAST, ONE_KEY, keys::persist),
    rows("pexpire", -3, DELETE_FAST, ONE_KEY, keys::pexpire),
    rows("pexpireat", -3, DELETE_FAST, ONE_KEY, keys::pexpireat),
    rows("pexpiretime", 2, READ, ONE_KEY, keys::pexpiretime),
    rows("psetex", 4, WRITE, ONE_KEY, strings::psetex),
    rows("pttl", 2, READ, ONE_KEY, keys::pttl),
    rows("setnx", 3, WRITE_FAST, ONE_KEY, strings::setnx),
    rows("setrange", 4, WRITE, ONE_KEY, strings::setrange),
    rows("strlen", 2, READ, ONE_KEY, strings::strlen),
    rows("substr", 4, READ_SLOW, ONE_KEY, strings::getrange),
    rows("touch", -2, READ, ALL_KEYS, keys::exists),
    rows("type", 2, READ, ONE_KEY, keys::key_type),
    rows("unlink", -2, DELETE_FAST, ALL_KEYS, keys::del),
    rows("rename", 3, DELETE, TWO_KEYS, keys::rename::<true>),
    rows("renamenx", 3, DELETE_FAST, TWO_KEYS, keys::rename::<false>),
    rows("copy", -3, WRITE, TWO_KEYS, keys::copy),
    rows("randomkey", 1, READ_SLOW, NO_KEY, keyspace::random_key),
    rows("publish", 3, PUBLISH, NO_KEY, keys::publish),
    rows("sort", -2, WRITE_MOVABLE, ONE_KEY, sort::sort::<true>),
    rows("sort_ro", -2, READ_MOVABLE, ONE_KEY, sort::sort::<false>),
    rows("lcs", -3, READ_SLOW, TWO_KEYS, lcs::lcs),
    rows("getbit", 3, READ, ONE_KEY, bitmaps::getbit),
    rows("setbit", 4, WRITE, ONE_KEY, bitmaps::setbit),
    rows("bitcount", -2, READ_SLOW, ONE_KEY, bitmaps::bitcount),
    rows("bitpos", -3, READ_SLOW, ONE_KEY, bitmaps::bitpos),
    rows("bitop", -4, WRITE, (2, -1, 1), bitmaps::bitop),
    rows("bitfield", -2, WRITE, ONE_KEY, bitfield::bitfield::<true>),
    rows("bitfield_ro", -2, READ, ONE_KEY, bitfield::bitfield::<false>),
    rows("pfadd", -2, WRITE_FAST, ONE_KEY, hyperloglog::pfadd),
    rows("pfcount", -2, READ_SLOW, ALL_KEYS, hyperloglog::pfcount),
    rows("pfmerge", -2, WRITE, ALL_KEYS, hyperloglog::pfmerge),
    rows("hset", -4, WRITE_FAST, ONE_KEY, hashes::hset),
    rows("hmset", -4, WRITE_FAST, ONE_KEY, hashes::hmset),
    rows("hsetnx", 4, WRITE_FAST, ONE_KEY, hashes::hsetnx),
    rows("hget", 3, READ, ONE_KEY, hashes::hget),
    rows("hmget", -3, READ, ONE_KEY, hashes::hmget),
    rows("hstrlen", 3, READ, ONE_KEY, hashes::hstrlen),
    rows("hgetall", 2, READ_SLOW, ONE_KEY, hashes::get_all::<true, true>),
    rows("hkeys", 2, READ_SLOW, ONE_KEY, hashes::get_all::<true, false>),
    rows("hvals", 2, READ_SLOW, ONE_KEY, hashes::get_all::<false, true>),
    rows("hincrby", 4, WRITE_FAST, ONE_KEY, hashes::hincrby),
    rows("hincrbyfloat", 4, WRITE_FAST, ONE_KEY, hashes::hincrbyfloat),
    rows("hrandfield", -2, READ_SLOW, ONE_KEY, of!(random, Hash)),
    rows("hlen", 2, READ, ONE_KEY, of!(len, Hash)),
    rows("hexists", 3, READ, ONE_KEY, of!(has, Hash)),
    rows("hdel", -3, DELETE_FAST, ONE_KEY, of!(remove, Hash)),
    rows("hscan", -3, READ_SLOW, ONE_KEY, of!(scan, Hash)),
    rows("lpush", -3, WRITE_FAST, ONE_KEY, lists::push::<true, true>),
    rows("rpush", -3, WRITE_FAST, ONE_KEY, lists::push::<false, true>),
    rows("lpushx", -3, WRITE_FAST, ONE_KEY, lists::push::<true, false>),
    rows("rpushx", -3, WRITE_FAST, ONE_KEY, lists::push::<false, false>),
    rows("lpop", -2, DELETE_FAST, ONE_KEY, lists::pop::<true>),
    rows("rpop", -2, DELETE_FAST, ONE_KEY, lists::pop::<false>),
    rows("blpop", -3, BLOCKS, ALL_BUT_LAST, lists::pop_any::<true>),
    rows("brpop", -3, BLOCKS, ALL_BUT_LAST, lists::pop_any::<false>),
    rows("lmpop", -4, POP_MOVABLE, NO_KEY, lists::lmpop::<false>),
    rows("blmpop", -5, BLOCKS_MOVABLE, NO_KEY, lists::lmpop::<true>),
    rows("lmove", 5, WRITE, TWO_KEYS, lists::lmove),
    rows("rpoplpush", 3, WRITE, TWO_KEYS, lists::lmove),
    rows("blmove", 6, BLOCKS, TWO_KEYS, lists::lmove),
    rows("brpoplpush", 4, BLOCKS, TWO_KEYS, lists::lmove),
    rows("llen", 2, READ, ONE_KEY, of!(len, List)),
    rows("lrange", 4, READ_SLOW, ONE_KEY, lists::lrange),
    rows("lindex", 3, READ_SLOW, ONE_KEY, lists::lindex),
    rows("lpos", -3, READ_SLOW, ONE_KEY, lists::lpos),
    rows("lset", 4, WRITE_FAST, ONE_KEY, lists::lset),
    rows("linsert", 5, WRITE_FAST, ONE_KEY, lists::linsert),
    rows("ltrim", 4, DELETE, ONE_KEY, lists::ltrim),
    rows("lrem", 4, DELETE, ONE_KEY, lists::lrem),
    rows("sadd", -3, WRITE_FAST, ONE_KEY, sets::sadd),
    rows("srem", -3, DELETE_FAST, ONE_KEY, of!(remove, Set)),
    rows("scard", 2, READ, ONE_KEY, of!(len, Set)),
    rows("sismember", 3, READ, ONE_KEY, of!(has, Set)),
    rows("sscan", -3, READ_SLOW, ONE_KEY, of!(scan, Set)),
    rows("smismember", -3, READ, ONE_KEY, sets::smismember),
    rows("smembers", 2, READ_SLOW, ONE_KEY, sets::smembers),
    rows("spop", -2, DELETE_FAST, ONE_KEY, sets::spop),
    rows("srandmember", -2, READ_SLOW, ONE_KEY, of!(random, Set)),
    rows("smove", 4, DELETE_FAST, TWO_KEYS, sets::smove),
    rows("sunion", -2, READ_SLOW, ALL_KEYS, sets::combine::<UNION>),
    rows("sinter", -2, READ_SLOW, ALL_KEYS, sets::combine::<INTERSECTION>),
    rows("sdiff", -2, READ_SLOW, ALL_KEYS, sets::combine::<DIFFERENCE>),
    rows("sunionstore", -3, WRITE, ALL_KEYS, sets::store::<UNION>),
    rows("sinterstore", -3, WRITE, ALL_KEYS, sets::store::<INTERSECTION>),
    rows("sdiffstore", -3, WRITE, ALL_KEYS, sets::store::<DIFFERENCE>),
    rows("sintercard", -3, READ_MOVABLE, NO_KEY, sets::sintercard),
    rows("zadd", -4, WRITE_FAST, ONE_KEY, sorted_sets::zadd),
    rows("zincrby", 4, WRITE_FAST, ONE_KEY, sorted_sets::zincrby),
    rows("zrem", -3, DELETE_FAST, ONE_KEY, of!(remove, Sorted)),
    rows("zcard", 2, READ, ONE_KEY, of!(len, Sorted)),
    rows("zscan", -3, READ_SLOW, ONE_KEY, of!(scan, Sorted)),
    rows("zscore", 3, READ, ONE_KEY, sorted_sets::zscore),
    rows("zmscore", -3, READ, ONE_KEY, sorted_sets::zmscore),
    rows("zrank", 3, READ, ONE_KEY, sorted_sets::zrank::<false>),
    rows("zrevrank", 3, READ, ONE_KEY, sorted_sets::zrank::<true>),
    rows("zpopmin", -2, DELETE_FAST, ONE_KEY, sorted_sets::pop::<true>),
    rows("zpopmax", -2, DELETE_FAST, ONE_KEY, sorted_sets::pop::<false>),
    rows("bzpopmin", -3, BLOCKS, ALL_BUT_LAST, sorted_sets::pop_any::<true>),
    rows("bzpopmax", -3, BLOCKS, ALL_BUT_LAST, sorted_sets::pop_any::<false>),
    rows("zmpop", -4, POP_MOVABLE, NO_KEY, sorted_sets::zmpop::<false>),
    rows("bzmpop", -5, BLOCKS_MOVABLE, NO_KEY, sorted_sets::zmpop::<true>),
    rows("zrandmember", -2, READ_SLOW, ONE_KEY, of!(random, Sorted)),
    rows("zunion", -3, READ_MOVABLE, NO_KEY, algebra::combine::<UNION>),
    rows("zinter", -3, READ_MOVABLE, NO_KEY, algebra::combine::<INTERSECTION>),
    rows("zdiff", -3, READ_MOVABLE, NO_KEY, algebra::combine::<DIFFERENCE>),
    rows("zunionstore", -4, WRITE_MOVABLE, ONE_KEY, algebra::store::<UNION>),
    rows(
        "zinterstore",
        -4,
        WRITE_MOVABLE,
        ONE_KEY,
        algebra::store::<INTERSECTION>,
    ),
    rows("zdiffstore", -4, WRITE_MOVABLE, ONE_KEY, algebra::store::<DIFFERENCE>),
    rows("zintercard", -3, READ_MOVABLE, NO_KEY, algebra::zintercard),
    rows("zrangestore", -5, WRITE, TWO_KEYS, zrangestore),
    rows("zrange", -4, READ_SLOW, ONE_KEY, range::<RANK, false>),
    rows("zrevrange", -4, READ_SLOW, ONE_KEY, range::<RANK, true>),
    rows("zrangebyscore", -4, READ_SLOW, ONE_KEY, range::<SCORE, false>),
    rows("zrevrangebyscore", -4, READ_SLOW, ONE_KEY, range::<SCORE, true>),
    rows("zrangebylex", -4, READ_SLOW, ONE_KEY, range::<LEX, false>),
    rows("zrevrangebylex", -4, READ_SLOW, ONE_KEY, range::<LEX, true>),
    rows("zcount", 4, READ, ONE_KEY, count::<SCORE>),
    rows("zlexcount", 4, READ, ONE_KEY, count::<LEX>),
    rows("zremrangebyrank", 4, DELETE, ONE_KEY, remove::<RANK>),
    rows("zremrangebyscore", 4, DELETE, ONE_KEY, remove::<SCORE>),
    rows("zremrangebylex", 4, DELETE, ONE_KEY, remove::<LEX>),
    rows("xadd", -5, WRITE_FAST, ONE_KEY, streams::entries::xadd),
    rows("xtrim", -4, DELETE, ONE_KEY, streams::entries::xtrim),
    rows("xdel", -3, DELETE_FAST, ONE_KEY, streams::entries::xdel),
    rows("xlen", 2, READ, ONE_KEY, of!(len, Stream)),
    rows("xrange", -4, READ_SLOW, ONE_KEY, streams::entries::xrange::<false>),
    rows("xrevrange", -4, READ_SLOW, ONE_KEY, streams::entries::xrange::<true>),
    rows("xsetid", -3, WRITE_FAST, ONE_KEY, streams::entries::xsetid),
    rows("xread", -4, READ_BLOCKS, NO_KEY, streams::read::xread),
    rows(
        "xreadgroup",
        -7,
        &["blocking", "write", "movablekeys"],
        NO_KEY,
        streams::read::xread,
    ),
    rows("xgroup", -2, WRITE, (2, 2, 1), streams::xgroup::xgroup),
    rows("xack", -4, DELETE_FAST, ONE_KEY, streams::pending::xack),
    rows("xpending", -3, READ_SLOW, ONE_KEY, streams::pending::xpending),
    rows("xclaim", -6, DELETE_FAST, ONE_KEY, streams::pending::xclaim),
    rows("xautoclaim", -6, DELETE_FAST, ONE_KEY, streams::pending::xautoclaim),
    rows("xinfo", -2, READ_SLOW, (2, 2, 1), streams::xinfo::xinfo),
    rows("flushdb", -1, DELETE, NO_KEY, crate::flush::flushdb),
    rows("flushall", -1, DELETE, NO_KEY, crate::flush::flushdb),
    rows("eval", -3, SCRIPT, NO_KEY, lua::eval::<false, true>),
    rows("evalsha", -3, SCRIPT, NO_KEY, lua::eval::<true, true>),
    rows("eval_ro", -3, READ_SCRIPT, NO_KEY, lua::eval::<false, false>),
    rows("evalsha_ro", -3, READ_SCRIPT, NO_KEY, lua::eval::<true, false>),
    other("script", -2, SESSION, Handler::Talk(lua::script)),
    other("subscribe", -2, SESSION, Handler::Flow(Subscribe(Source::Channel))),
    other("psubscribe", -2, SESSION, Handler::Flow(Subscribe(Source::Pattern))),
    other("unsubscribe", -1, SESSION, Handler::Flow(Unsubscribe(Source::Channel))),
    other("punsubscribe", -1, SESSION, Handler::Flow(Unsubscribe(Source::Pattern))),
    other("scan", -2, READ_SLOW, Handler::Whole(KeyspaceCommand::Scan)),
    other("keys", 2, READ_SLOW, Handler::Whole(KeyspaceCommand::Keys)),
    other("dbsize", 1, READ, Handler::Whole(KeyspaceCommand::Size)),
    other("ping", -1, &["fast"], Handler::Talk(server_commands::ping)),
    other("echo", 2, &["fast"], Handler::Talk(server_commands::echo)),
    other("time", 1, SERVER, Handler::Talk(server_commands::time)),
    other("auth", -2, SESSION, Handler::Talk(server_commands::auth)),
    other("client", -2, SESSION, Handler::Talk(server_commands::client)),
    other("command", -1, SERVER, Handler::Talk(server_commands::command)),
    other("config", -2, SESSION, Handler::Talk(server_commands::config)),
    other("info", -1, &["loading", "stale"], Handler::Talk(server_commands::info)),
    other("select", 2, SERVER, Handler::Flow(SessionCommand::Select)),
    other("hello", -1, SESSION, Handler::Flow(SessionCommand::Hello)),
    other("multi", 1, SESSION, Handler::Flow(SessionCommand::Multi)),
    other("exec", 1, SESSION, Handler::Flow(SessionCommand::Exec)),
    other("discard", 1, SESSION, Handler::Flow(SessionCommand::Discard)),
    other("watch", -2, SESSION, Handler::Flow(SessionCommand::Watch)),
    other("unwatch", 1, SESSION, Handler::Flow(SessionCommand::Unwatch)),
    other("reset", 1, SESSION, Handler::Flow(SessionCommand::Reset)),
    other("quit", -1, SESSION, Handler::Flow(SessionCommand::Quit)),
];

/// The commands that only the broker itself sends. `COMMAND` does not list them.
pub(super) static INTERNAL: &[Command] = &[rows(crate::flush::DELETE, 2, DELETE, ONE_KEY, crate::flush::delete)];
