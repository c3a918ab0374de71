//! `tracing`'s macros with the calling module's `LOG_TARGET`, which begins with `broker::node`: operators set levels by that name.

macro_rules! with_log_target {
    ($($name:ident: $level:ident),*) => { $(with_log_target!(($) $name $level);)* };
    (($dollar:tt) $name:ident $level:ident) => {
        macro_rules! $name {
            ($dollar($dollar event:tt)*) => { tracing::$level!(target: LOG_TARGET, $dollar($dollar event)*) };
        }
        pub(crate) use $name as $level;
    };
}

with_log_target!(log_debug: debug, log_error: error, log_info: info, log_warn: warn);
