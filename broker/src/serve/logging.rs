//! Logging to standard error, in human-readable or JSON format.

use std::io::IsTerminal;

use tracing::level_filters::LevelFilter;
use tracing_subscriber::{EnvFilter, reload};
use weir_cli::LogFormat;
use weir_kafka::loggers::{Loggers, filter_directives};

use super::log_escaping;

/// Replaces the active log filter.
type Reload = Box<dyn Fn(EnvFilter) -> Result<(), reload::Error> + Send + Sync>;

/// Starts logging with a level or directives such as `info,broker=debug`. Returns a handle for changing the levels.
pub(super) fn start(directives: &str, format: LogFormat) -> Result<Loggers, String> {
    let filter = parse(directives)?;
    let builder = tracing_subscriber::fmt()
        // Ignore write errors: reporting them on a full or closed stderr would panic.
        .log_internal_errors(false);
    let started = match format {
        LogFormat::Human => {
            let builder = builder
                .with_writer(std::io::stderr)
                .fmt_fields(log_escaping::field_formatter());
            let builder = builder.with_ansi(std::io::stderr().is_terminal());
            let builder = builder.with_env_filter(filter).with_filter_reloading();
            let reload = filter_reloader(builder.reload_handle());
            builder.try_init().map(|()| reload)
        }
        LogFormat::Json => {
            let builder = builder
                .json()
                .with_writer(|| log_escaping::JsonEscapingWriter(std::io::stderr()));
            let builder = builder.with_env_filter(filter).with_filter_reloading();
            let reload = filter_reloader(builder.reload_handle());
            builder.try_init().map(|()| reload)
        }
    };
    let reload = started.map_err(|error| error.to_string())?;
    Ok(Loggers::new(directives, move |directives| {
        let filter = EnvFilter::try_new(directives).map_err(|error| error.to_string());
        if let Err(error) = filter.and_then(|filter| reload(filter).map_err(|error| error.to_string())) {
            tracing::error!(error, directives, "cannot change the log levels");
        }
    }))
}

fn filter_reloader<S: 'static>(handle: reload::Handle<EnvFilter, S>) -> Reload {
    Box::new(move |filter| handle.reload(filter))
}

/// Rejects a bare word that is not a level: it would be read as a module name and silence all other modules.
fn parse(filter: &str) -> Result<EnvFilter, String> {
    let is_bare_word = |directive: &str| directive.bytes().all(|byte| byte.is_ascii_alphanumeric());
    let mut directives = filter
        .split(',')
        .map(str::trim)
        .filter(|directive| !directive.is_empty());
    if let Some(unknown) = directives.find(|word| is_bare_word(word) && word.parse::<LevelFilter>().is_err()) {
        return Err(format!(
            "{unknown:?} is not a log level: use error, warn, info, debug, trace or off, or directives such as info,broker=debug"
        ));
    }
    EnvFilter::try_new(filter_directives(filter)).map_err(|error| format!("{filter:?} is not a log level: {error}"))
}

#[cfg(test)]
mod tests {
    use super::parse;

    #[test]
    fn rejects_unknown_log_level() {
        for good in [
            "info",
            "DEBUG",
            "off",
            "info,broker=debug",
            "warn,broker::node=trace",
            "broker=info",
            "3",
            "",
        ] {
            assert!(parse(good).is_ok(), "{good}");
        }
        for bad in ["debugg", "info,verbose", "broker", "9", "broker=loud"] {
            assert!(parse(bad).is_err(), "{bad}");
        }
        assert!(
            parse("debugg")
                .unwrap_err()
                .starts_with("\"debugg\" is not a log level")
        );
    }
}
