//! Parses `weir.traces.*` and OpenTelemetry's environment variables. No I/O.
//!
//! Invariant: errors never include values, because headers and URLs may contain credentials.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use axum::http::{HeaderMap, HeaderName, HeaderValue, Uri};
use percent_encoding::percent_decode_str;
use weir_config::Settings;

const ENDPOINT: &str = "weir.traces.endpoint";
/// OpenTelemetry's default OTLP/HTTP endpoint.
const DEFAULT_COLLECTOR: &str = "http://localhost:4318";
const PATH: &str = "/v1/traces";
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(10);

/// An invalid tracing setting.
#[derive(Debug, thiserror::Error)]
#[error("cannot export traces: {name} {problem}")]
pub struct TraceError {
    /// The setting or environment variable.
    pub(super) name: String,
    /// The problem and how to fix it.
    pub(super) problem: String,
}

#[derive(Debug)]
pub(super) struct TraceConfig {
    pub(super) threshold: Duration,
    pub(super) ratio: f64,
    pub(super) per_second: usize,
    /// `http` or `https`, with a host and without a user.
    pub(super) endpoint: Uri,
    /// Header values are marked as sensitive.
    pub(super) headers: HeaderMap,
    pub(super) timeout: Duration,
    /// A PEM file that replaces the system's CA certificates.
    pub(super) ca_file: Option<PathBuf>,
    pub(super) client_cert_and_key: Option<(PathBuf, PathBuf)>,
    /// The OpenTelemetry resource attributes of this broker.
    pub(super) resource: BTreeMap<String, String>,
}

/// Name and value.
type NamedSetting = (String, String);

impl TraceConfig {
    /// Returns `None` if tracing is disabled.
    pub(super) fn new(
        settings: &Settings,
        node_id: i32,
        host_name: &str,
        variable: impl Fn(&str) -> Option<String>,
    ) -> Result<Option<Self>, TraceError> {
        let equals = |name, word: &str| variable(name).is_some_and(|value| value.eq_ignore_ascii_case(word));
        let is_off = equals("OTEL_SDK_DISABLED", "true") || equals("OTEL_TRACES_EXPORTER", "none");
        let Some(slow_ms) = settings.optional_int("weir.traces.slow.ms").filter(|_| !is_off) else {
            return Ok(None);
        };
        let named = |name: String| variable(&name).map(|value| (name, value));
        // The trace-specific variable overrides the generic one.
        let exporter_var = |suffix: &str| {
            named(format!("OTEL_EXPORTER_OTLP_TRACES_{suffix}"))
                .or_else(|| named(format!("OTEL_EXPORTER_OTLP_{suffix}")))
        };
        if let Some((name, _)) = exporter_var("PROTOCOL").filter(|(_, protocol)| protocol != "http/protobuf") {
            let problem =
                "names an unsupported protocol: set it to http/protobuf and use the collector's HTTP port (4318)";
            return Err(invalid(&name, problem));
        }
        let timeout = exporter_var("TIMEOUT").map(|(name, ms)| {
            let ms = ms.parse().ok().filter(|ms| *ms > 0);
            ms.ok_or_else(|| invalid(&name, "must be a positive number of milliseconds"))
        });
        let client_cert_and_key = match (exporter_var("CLIENT_CERTIFICATE"), exporter_var("CLIENT_KEY")) {
            (Some((_, certificate)), Some((_, key))) => Some((certificate.into(), key.into())),
            (Some((name, _)), None) | (None, Some((name, _))) => {
                return Err(invalid(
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
            resource.extend(parse_key_value_pairs(&attributes)?);
        }
        resource.extend(variable("OTEL_SERVICE_NAME").map(|name| ("service.name".to_owned(), name)));
        let set = settings.text(ENDPOINT).filter(|text| !text.is_empty());
        let set = set.map(|text| (ENDPOINT.to_owned(), text));
        Ok(Some(TraceConfig {
            threshold: Duration::from_millis(slow_ms.max(0) as u64),
            ratio: settings.double("weir.traces.sample.ratio"),
            per_second: settings.count("weir.traces.per.second"),
            endpoint: parse_endpoint(set.or_else(|| exporter_var("ENDPOINT")))?,
            headers: exporter_var("HEADERS")
                .as_ref()
                .map(parse_headers)
                .transpose()?
                .unwrap_or_default(),
            timeout: timeout.transpose()?.map_or(DEFAULT_TIMEOUT, Duration::from_millis),
            ca_file: exporter_var("CERTIFICATE").map(|(_, path)| path.into()),
            client_cert_and_key,
            resource,
        }))
    }
}

/// The trace-specific variable is a full URL. The other settings are base URLs, to which [`PATH`] is appended.
fn parse_endpoint(named: Option<NamedSetting>) -> Result<Uri, TraceError> {
    let (name, text) = named.unwrap_or_else(|| (ENDPOINT.to_owned(), DEFAULT_COLLECTOR.to_owned()));
    let url = match name.contains("_TRACES_") || text.ends_with(PATH) {
        true => text,
        false => format!("{}{PATH}", text.trim_end_matches('/')),
    };
    let is_http = |uri: &Uri| matches!(uri.scheme_str(), Some("http" | "https")) && uri.host().is_some();
    let uri = url.parse().ok().filter(is_http);
    let uri = uri.ok_or_else(|| invalid(&name, "must be a URL such as http://collector:4318"))?;
    match uri.authority().is_some_and(|it| it.as_str().contains('@')) {
        true => Err(invalid(
            &name,
            "contains a user name: put credentials in OTEL_EXPORTER_OTLP_HEADERS",
        )),
        false => Ok(uri),
    }
}

fn parse_headers(named: &NamedSetting) -> Result<HeaderMap, TraceError> {
    let header = |(key, value): (String, String)| {
        let mut value = HeaderValue::try_from(value).ok()?;
        value.set_sensitive(true);
        Some((HeaderName::try_from(key).ok()?, value))
    };
    let all: Option<HeaderMap> = parse_key_value_pairs(named)?.into_iter().map(header).collect();
    all.ok_or_else(|| invalid(&named.0, "contains characters that are invalid in an HTTP header"))
}

/// `key=value,key=value`, the values percent-encoded.
fn parse_key_value_pairs((name, text): &NamedSetting) -> Result<Vec<(String, String)>, TraceError> {
    let pair = |pair: &str| {
        let (key, value) = pair.split_once('=')?;
        let value = percent_decode_str(value.trim()).decode_utf8().ok()?;
        Some((key.trim().to_owned(), value.into_owned()))
    };
    let all: Option<Vec<_>> = text.split(',').filter(|it| !it.trim().is_empty()).map(pair).collect();
    all.ok_or_else(|| invalid(name, "must be a list such as key=value,key=value"))
}

pub(super) fn invalid(name: &str, problem: impl Into<String>) -> TraceError {
    TraceError {
        name: name.to_owned(),
        problem: problem.into(),
    }
}
