//! Refuses a TTL or a unique index on a topic that is not a table, where it would silently have no effect.

use model::Index;
use node::metadata::decide::{Refusal, RefusalKind};
use node::metadata::image::Overrides;

use super::{INDEXES_SETTING, TTL_SETTING};

/// A topic with an explicit `kv.enable=false` is exempt: it is a table that is disabled to change its format.
pub(super) fn check_table_only_settings(current: &Overrides, new: &Overrides) -> Result<(), Refusal> {
    let changed = |name: &str| new.get(name).filter(|value| current.get(name) != Some(*value));
    let has_unique = |list: &String| Index::list(list).is_ok_and(|list| list.iter().any(Index::is_unique));
    let message = if new.contains_key("kv.enable") {
        return Ok(());
    } else if changed(TTL_SETTING).is_some_and(|ms| ms.trim().parse().is_ok_and(|ms: i64| ms > 0)) {
        "kv.ttl.ms expires only the rows of a table: also set kv.enable=true, or use retention.ms"
    } else if changed(INDEXES_SETTING).is_some_and(has_unique) {
        "only a table enforces a unique index: also set kv.enable=true"
    } else {
        return Ok(());
    };
    Err(Refusal::new(RefusalKind::Config, message.to_owned()))
}
