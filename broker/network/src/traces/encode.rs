//! Traces as an `ExportTraceServiceRequest` of OpenTelemetry's protocol, in protobuf. Pure.
//!
//! The numbers are those of the fields in `opentelemetry/proto/trace/v1/trace.proto` and `common/v1/common.proto`.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use super::request_timer::{Phase, Trace};

/// Protobuf's wire types.
const WIRE_TYPE_VARINT: u64 = 0;
const WIRE_TYPE_FIXED64: u64 = 1;
const WIRE_TYPE_LEN: u64 = 2;
/// `SpanKind`.
const SPAN_KIND_INTERNAL: u64 = 1;
const SPAN_KIND_SERVER: u64 = 2;
/// `StatusCode`.
const STATUS_CODE_ERROR: u64 = 2;

/// A protobuf message builder.
#[derive(Default)]
struct ProtobufBuilder(Vec<u8>);

/// Encodes an export request. `random` generates trace and span ids.
pub(super) fn encode_export_request(
    resource: &BTreeMap<String, String>,
    traces: &[Trace],
    mut random: impl FnMut() -> u64,
) -> Vec<u8> {
    // An all-zero id is invalid.
    let mut id = || random().max(1).to_be_bytes();
    let scope = ProtobufBuilder::default()
        .bytes_field(1, "weir")
        .bytes_field(2, env!("CARGO_PKG_VERSION"));
    let mut scope_spans = ProtobufBuilder::default().bytes_field(1, scope.0);
    for trace in traces {
        let (trace_id, root_id) = ([id(), id()].concat(), id());
        let nanos = |after: Duration| {
            let since = (trace.begin + after).duration_since(SystemTime::UNIX_EPOCH);
            since.map_or(0, |since| since.as_nanos() as u64)
        };
        let span = |span_id: [u8; 8], name: &str, kind, from, to| {
            let named = ProtobufBuilder::default()
                .bytes_field(1, &trace_id)
                .bytes_field(2, span_id)
                .bytes_field(5, name);
            named
                .varint_field(6, kind)
                .fixed64_field(7, nanos(from))
                .fixed64_field(8, nanos(to))
        };
        let mut from = Duration::ZERO;
        for (phase, to) in &trace.phases {
            let child = span(id(), span_name(*phase), SPAN_KIND_INTERNAL, from, *to).bytes_field(4, root_id);
            (scope_spans, from) = (scope_spans.bytes_field(2, child.0), *to);
        }
        let root = span(root_id, trace.request.api, SPAN_KIND_SERVER, Duration::ZERO, from);
        scope_spans = scope_spans.bytes_field(2, with_attributes(root, trace).0);
    }
    let attribute =
        |message: ProtobufBuilder, (key, value): (&String, &String)| message.bytes_field(1, text_attribute(key, value));
    let resource = resource.iter().fold(ProtobufBuilder::default(), attribute);
    let resource_spans = ProtobufBuilder::default()
        .bytes_field(1, resource.0)
        .bytes_field(2, scope_spans.0);
    ProtobufBuilder::default().bytes_field(1, resource_spans.0).0
}

fn span_name(phase: Phase) -> &'static str {
    match phase {
        Phase::Queue => "queue",
        Phase::Handle => "handle",
        Phase::HeadOfLine => "turn",
        Phase::Wait => "wait",
        Phase::Build => "build",
    }
}

/// Adds the request's attributes and status to its root span.
fn with_attributes(span: ProtobufBuilder, trace: &Trace) -> ProtobufBuilder {
    let request = &trace.request;
    let attributes = [
        text_attribute("messaging.system", "kafka"),
        text_attribute("messaging.client.id", &request.client_id),
        text_attribute("client.address", &trace.peer.ip().to_canonical().to_string()),
        int_attribute("client.port", trace.peer.port().into()),
        text_attribute("user.name", &trace.principal),
        text_attribute("weir.listener", &trace.listener),
        int_attribute("weir.request.version", request.version.into()),
        int_attribute("weir.request.correlation_id", request.correlation_id.into()),
        int_attribute("weir.request.bytes", request.bytes as i64),
    ];
    let span = attributes
        .iter()
        .fold(span, |span, attribute| span.bytes_field(9, attribute));
    match trace.failed {
        true => span.bytes_field(15, ProtobufBuilder::default().varint_field(3, STATUS_CODE_ERROR).0),
        false => span,
    }
}

/// Encodes a `KeyValue`.
fn text_attribute(key: &str, value: &str) -> Vec<u8> {
    let value = ProtobufBuilder::default().bytes_field(1, value);
    ProtobufBuilder::default().bytes_field(1, key).bytes_field(2, value.0).0
}

fn int_attribute(key: &str, value: i64) -> Vec<u8> {
    let value = ProtobufBuilder::default().varint_field(3, value as u64);
    ProtobufBuilder::default().bytes_field(1, key).bytes_field(2, value.0).0
}

impl ProtobufBuilder {
    fn bytes_field(self, field: u64, bytes: impl AsRef<[u8]>) -> Self {
        let bytes = bytes.as_ref();
        let mut message = self.varint((field << 3) | WIRE_TYPE_LEN).varint(bytes.len() as u64);
        message.0.extend_from_slice(bytes);
        message
    }

    fn varint_field(self, field: u64, number: u64) -> Self {
        self.varint((field << 3) | WIRE_TYPE_VARINT).varint(number)
    }

    fn fixed64_field(self, field: u64, number: u64) -> Self {
        let mut message = self.varint((field << 3) | WIRE_TYPE_FIXED64);
        message.0.extend_from_slice(&number.to_le_bytes());
        message
    }

    fn varint(mut self, mut number: u64) -> Self {
        while number >= 0x80 {
            self.0.push(number as u8 | 0x80);
            number >>= 7;
        }
        self.0.push(number as u8);
        self
    }
}
