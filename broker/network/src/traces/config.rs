//! What is traced and where it goes: `weir.traces.*`, and OpenTelemetry's own variables. Pure.
//!
//! Invariant: no error repeats a value, for headers and addresses may hold a collector's key.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use axum::http::{HeaderMap, HeaderName, HeaderValue, Uri};
use percent_encoding::percent_decode_str;
use weir_config::Settings;

const ENDPOINT: &str = "weir.traces.endpoint";
/// Where a collector listens by OpenTelemetry's convention, and its path for traces.
const DEFAULT_COLLECTOR: &str = "http://localhost:4318";
const PATH: &str = "/v1/traces";
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(10);

/// Why traces cannot be sent as it is asked.
#[derive(Debug, thiserror::Error)]
#[error("cannot export traces: {name} {problem}")]
pub struct TraceError {
    /// The property or the variable.
    pub(super) name: String,
    /// What is wrong with it, and what to do.
    pub(super) problem: String,
}

/// What is traced, and where it goes.
#[derive(Debug)]
pub(super) struct TraceConfig {
    pub(super) slow: Duration,
    pub(super) ratio: f64,
    pub(super) per_second: usize,
    /// `http` or `https`, with a host and without a user.
    pub(super) endpoint: Uri,
    /// Their values are marked as sensitive.
    pub(super) headers: HeaderMap,
    pub(super) timeout: Duration,
    /// PEM files: whom to trust in place of the system's authorities, and a certificate to show with its key.
    pub(super) trusted: Option<PathBuf>,
    pub(super) own: Option<(PathBuf, PathBuf)>,
    /// What is said of this broker with each trace.
    pub(super) resource: BTreeMap<String, String>,
}

/// A variable that is set: its name and its value.
type Named = (String, String);

impl TraceConfig {
    /// `None` where nothing is traced.
    pub(super) fn new(
        settings: &Settings,
        node_id: i32,
        host_name: &str,
        variable: impl Fn(&str) -> Option<String>,
    ) -> Result<Option<Self>, TraceError> {
        let says = |name, word: &str| variable(name).is_some_and(|value| value.eq_ignore_ascii_case(word));
        let is_off = says("OTEL_SDK_DISABLED", "true") || says("OTEL_TRACES_EXPORTER", "none");
        let Some(slow_ms) = settings.optional_int("weir.traces.slow.ms").filter(|_| !is_off) else {
            return Ok(None);
        };
        let named = |name: String| variable(&name).map(|value| (name, value));
        // That for traces wins over that for all signals.
        let of_exporter = |what: &str| {
            named(format!("OTEL_EXPORTER_OTLP_TRACES_{what}")).or_else(|| named(format!("OTEL_EXPORTER_OTLP_{what}")))
        };
        if let Some((name, _)) = of_exporter("PROTOCOL").filter(|(_, protocol)| protocol != "http/protobuf") {
            let problem =
                "names an unsupported protocol: set it to http/protobuf and use the collector's HTTP port (4318)";
            return Err(wrong(&name, problem));
        }
        let timeout = of_exporter("TIMEOUT").map(|(name, ms)| {
            let ms = ms.parse().ok().filter(|ms| *ms > 0);
            ms.ok_or_else(|| wrong(&name, "must be a positive number of milliseconds"))
        });
        let own = match (of_exporter("CLIENT_CERTIFICATE"), of_exporter("CLIENT_KEY")) {
            (Some((_, certificate)), Some((_, key))) => Some((certificate.into(), key.into())),
            (Some((name, _)), None) | (None, Some((name, _))) => {
                return Err(wrong(
                    &name,
                    "is incomplete: set both CLIENT_CERTIFICATE and CLIENT_KEY",
                ));
            }
            (None, None) => None,
        };
        let built_in = [
            ("service.name", "weir".to_owned()),
            ("service.version", env!("CARGO_PKG_VERSION").to_owned()),
            ("service.instance.id", node_id.to_string()),
            ("host.name", host_name.to_owned()),
        ];
        let mut resource: BTreeMap<String, String> = built_in.map(|(key, value)| (key.to_owned(), value)).into();
        if let Some(attributes) = named("OTEL_RESOURCE_ATTRIBUTES".to_owned()) {
            resource.extend(pairs(&attributes)?);
        }
        resource.extend(variable("OTEL_SERVICE_NAME").map(|name| ("service.name".to_owned(), name)));
        let set = settings.text(ENDPOINT).filter(|text| !text.is_empty());
        let set = set.map(|text| (ENDPOINT.to_owned(), text));
        Ok(Some(TraceConfig {
            slow: Duration::from_millis(slow_ms.max(0) as u64),
            ratio: settings.double("weir.traces.sample.ratio"),
            per_second: settings.count("weir.traces.per.second"),
            endpoint: endpoint(set.or_else(|| of_exporter("ENDPOINT")))?,
            headers: of_exporter("HEADERS")
                .as_ref()
                .map(headers)
                .transpose()?
                .unwrap_or_default(),
            timeout: timeout.transpose()?.map_or(DEFAULT_TIMEOUT, Duration::from_millis),
            trusted: of_exporter("CERTIFICATE").map(|(_, path)| path.into()),
            own,
            resource,
        }))
    }
}

/// The variable for traces is the whole address; the others name a collector, below which traces have their path.
fn endpoint(named: Option<Named>) -> Result<Uri, TraceError> {
    let (name, text) = named.unwrap_or_else(|| (ENDPOINT.to_owned(), DEFAULT_COLLECTOR.to_owned()));
    let whole = match name.contains("_TRACES_") || text.ends_with(PATH) {
        true => text,
        false => format!("{}{PATH}", text.trim_end_matches('/')),
    };
    let is_http = |uri: &Uri| matches!(uri.scheme_str(), Some("http" | "https")) && uri.host().is_some();
    let uri = whole.parse().ok().filter(is_http);
    let uri = uri.ok_or_else(|| wrong(&name, "must be a URL such as http://collector:4318"))?;
    match uri.authority().is_some_and(|it| it.as_str().contains('@')) {
        true => Err(wrong(
            &name,
            "contains a user name: put credentials in OTEL_EXPORTER_OTLP_HEADERS",
        )),
        false => Ok(uri),
    }
}

fn headers(named: &Named) -> Result<HeaderMap, TraceError> {
    let header = |(key, value): (String, String)| {
        let mut value = HeaderValue::try_from(value).ok()?;
        value.set_sensitive(true);
        Some((HeaderName::try_from(key).ok()?, value))
    };
    let all: Option<HeaderMap> = pairs(named)?.into_iter().map(header).collect();
    all.ok_or_else(|| wrong(&named.0, "contains characters that are invalid in an HTTP header"))
}

/// `key=value,key=value`, the values percent-encoded.
fn pairs((name, text): &Named) -> Result<Vec<(String, String)>, TraceError> {
    let pair = |pair: &str| {
        let (key, value) = pair.split_once('=')?;
        let value = percent_decode_str(value.trim()).decode_utf8().ok()?;
        Some((key.trim().to_owned(), value.into_owned()))
    };
    let all: Option<Vec<_>> = text.split(',').filter(|it| !it.trim().is_empty()).map(pair).collect();
    all.ok_or_else(|| wrong(name, "must be a list such as key=value,key=value"))
}

pub(super) fn wrong(name: &str, problem: impl Into<String>) -> TraceError {
    TraceError {
        name: name.to_owned(),
        problem: problem.into(),
    }
}
