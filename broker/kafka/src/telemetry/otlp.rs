//! Decodes the subset of OTLP's `MetricsData` that clients push: numeric data points and their attributes.
//!
//! Parses the protobuf in place and visits each data point, so that a message with many empty elements cannot expand in
//! memory. Skips unused fields, including histograms, which no client pushes. Invariant: never panics or allocates, and
//! runs in linear time: a resource is parsed once for all its data points.
//!
//! ```text
//! MetricsData     1 resource_metrics*
//! ResourceMetrics 1 resource  2 scope_metrics*
//! Resource        1 attributes*
//! ScopeMetrics    2 metrics*
//! Metric          1 name  5 gauge  7 sum
//! Gauge           1 data_points*
//! Sum             1 data_points*  2 aggregation_temporality (1 delta, 2 cumulative)  3 is_monotonic
//! NumberDataPoint 4 as_double  6 as_int (sfixed64)  7 attributes*
//! KeyValue        1 key  2 value
//! AnyValue        1 string  2 bool  3 int  4 double
//! ```
//!
//! Source: opentelemetry-proto, `metrics/v1/metrics.proto` and `common/v1/common.proto`.

use std::fmt;

/// The maximum number of attributes per resource. Further ones are ignored.
pub const MAX_RESOURCE_ATTRIBUTES: usize = 16;

/// The payload is not valid OTLP.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("malformed OTLP metrics")]
pub struct MalformedMetrics;

/// How a data point updates its series.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NumberKind {
    /// Replaces the previous value.
    Gauge,
    /// A monotonic total since the client started.
    Cumulative,
    /// The increase of a monotonic total since the last push.
    Delta,
}

#[derive(Debug, Clone, Copy)]
pub struct Point<'a, 'r> {
    pub name: &'a str,
    pub kind: NumberKind,
    pub value: f64,
    resource: &'r Resource<'a>,
    point: &'a [u8],
}

/// The attributes shared by all data points of a resource.
#[derive(Debug, Default)]
struct Resource<'a> {
    attributes: [Option<(&'a str, AttributeValue<'a>)>; MAX_RESOURCE_ATTRIBUTES],
}

impl<'a> Resource<'a> {
    fn read(message: &'a [u8]) -> Result<Self, MalformedMetrics> {
        let mut resource = Resource::default();
        let mut free = resource.attributes.iter_mut();
        read_attributes(message, 1, &mut |name, value| {
            if let Some(slot) = free.next() {
                *slot = Some((name, value));
            }
        })?;
        Ok(resource)
    }
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub enum AttributeValue<'a> {
    Text(&'a str),
    Bool(bool),
    Int(i64),
    Double(f64),
}

impl fmt::Display for AttributeValue<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            AttributeValue::Text(text) => f.write_str(text),
            AttributeValue::Bool(value) => value.fmt(f),
            AttributeValue::Int(value) => value.fmt(f),
            AttributeValue::Double(value) => value.fmt(f),
        }
    }
}

impl<'a> Point<'a, '_> {
    /// Visits the resource's attributes, then the data point's own.
    pub fn for_each_attribute(
        &self,
        visit: &mut dyn FnMut(&'a str, AttributeValue<'a>),
    ) -> Result<(), MalformedMetrics> {
        for (name, value) in self.resource.attributes.iter().flatten() {
            visit(name, *value);
        }
        read_attributes(self.point, 7, visit)
    }
}

/// Visits every data point. May fail after some have been visited.
pub fn for_each_point<'a>(bytes: &'a [u8], visit: &mut dyn FnMut(Point<'a, '_>)) -> Result<(), MalformedMetrics> {
    for resource_metrics in submessages(bytes, 1) {
        let resource_metrics = resource_metrics?;
        let resource = Resource::read(submessages(resource_metrics, 1).last().transpose()?.unwrap_or_default())?;
        for scope_metrics in submessages(resource_metrics, 2) {
            for metric in submessages(scope_metrics?, 2) {
                read_metric(metric?, &resource, visit)?;
            }
        }
    }
    Ok(())
}

fn read_metric<'a>(
    metric: &'a [u8],
    resource: &Resource<'a>,
    visit: &mut dyn FnMut(Point<'a, '_>),
) -> Result<(), MalformedMetrics> {
    let (mut name, mut data) = ("", None);
    for field in fields(metric) {
        match field? {
            (1, Field::Bytes(bytes)) => name = parse_utf8(bytes)?,
            (5, Field::Bytes(gauge)) => data = Some((gauge, NumberKind::Gauge)),
            (7, Field::Bytes(sum)) => data = Some((sum, read_sum_kind(sum)?)),
            _ => {}
        }
    }
    let Some((data, kind)) = data else { return Ok(()) };
    for point in submessages(data, 1) {
        let point = point?;
        read_attributes(point, 7, &mut |_, _| {})?;
        if let Some(value) = point_value(point)? {
            visit(Point {
                name,
                kind,
                value,
                resource,
                point,
            });
        }
    }
    Ok(())
}

/// A non-monotonic sum is treated as a gauge.
fn read_sum_kind(sum: &[u8]) -> Result<NumberKind, MalformedMetrics> {
    const DELTA_TEMPORALITY: u64 = 1;
    let (mut temporality, mut is_monotonic) = (0, false);
    for field in fields(sum) {
        match field? {
            (2, Field::Varint(value)) => temporality = value,
            (3, Field::Varint(value)) => is_monotonic = value != 0,
            _ => {}
        }
    }
    Ok(match (temporality, is_monotonic) {
        (_, false) => NumberKind::Gauge,
        (DELTA_TEMPORALITY, true) => NumberKind::Delta,
        (_, true) => NumberKind::Cumulative,
    })
}

fn point_value(point: &[u8]) -> Result<Option<f64>, MalformedMetrics> {
    let mut value = None;
    for field in fields(point) {
        match field? {
            (4, Field::Fixed64(bits)) => value = Some(f64::from_bits(bits)),
            (6, Field::Fixed64(bits)) => value = Some(bits as i64 as f64),
            _ => {}
        }
    }
    Ok(value)
}

fn read_attributes<'a>(
    message: &'a [u8],
    number: u64,
    visit: &mut dyn FnMut(&'a str, AttributeValue<'a>),
) -> Result<(), MalformedMetrics> {
    for attribute in submessages(message, number) {
        let (mut key, mut value) = ("", None);
        for field in fields(attribute?) {
            match field? {
                (1, Field::Bytes(bytes)) => key = parse_utf8(bytes)?,
                (2, Field::Bytes(any)) => value = read_any_value(any)?,
                _ => {}
            }
        }
        if let Some(value) = value {
            visit(key, value);
        }
    }
    Ok(())
}

/// `None` for lists, maps and bytes.
fn read_any_value(any: &[u8]) -> Result<Option<AttributeValue<'_>>, MalformedMetrics> {
    let mut value = None;
    for field in fields(any) {
        match field? {
            (1, Field::Bytes(bytes)) => value = Some(AttributeValue::Text(parse_utf8(bytes)?)),
            (2, Field::Varint(bits)) => value = Some(AttributeValue::Bool(bits != 0)),
            (3, Field::Varint(bits)) => value = Some(AttributeValue::Int(bits as i64)),
            (4, Field::Fixed64(bits)) => value = Some(AttributeValue::Double(f64::from_bits(bits))),
            _ => {}
        }
    }
    Ok(value)
}

fn parse_utf8(bytes: &[u8]) -> Result<&str, MalformedMetrics> {
    str::from_utf8(bytes).map_err(|_| MalformedMetrics)
}

/// The content of a field, by its wire type.
#[derive(Debug, Clone, Copy)]
enum Field<'a> {
    Varint(u64),
    Fixed64(u64),
    Bytes(&'a [u8]),
    Fixed32,
}

/// The fields of a message, with their numbers. Ends after an error.
fn fields(mut message: &[u8]) -> impl Iterator<Item = Result<(u64, Field<'_>), MalformedMetrics>> {
    std::iter::from_fn(move || {
        let field = (!message.is_empty()).then(|| read_field(&mut message))?;
        Some(field.ok_or(MalformedMetrics).inspect_err(|_| message = &[]))
    })
}

/// The contents of the length-delimited fields with this number.
fn submessages(message: &[u8], number: u64) -> impl Iterator<Item = Result<&[u8], MalformedMetrics>> {
    fields(message).filter_map(move |field| match field {
        Ok((found, Field::Bytes(bytes))) if found == number => Some(Ok(bytes)),
        other => other.err().map(Err),
    })
}

fn read_field<'a>(message: &mut &'a [u8]) -> Option<(u64, Field<'a>)> {
    let key = read_varint(message)?;
    let field = match key & 7 {
        0 => Field::Varint(read_varint(message)?),
        1 => Field::Fixed64(u64::from_le_bytes(message.split_off(..8)?.try_into().ok()?)),
        2 => {
            let len = usize::try_from(read_varint(message)?).ok()?;
            Field::Bytes(message.split_off(..len)?)
        }
        5 => message.split_off(..4).map(|_| Field::Fixed32)?,
        // The deprecated group wire types are not supported.
        _ => return None,
    };
    (key >> 3 != 0).then_some((key >> 3, field))
}

fn read_varint(message: &mut &[u8]) -> Option<u64> {
    let mut value = 0;
    for i in 0..10 {
        let byte = *message.split_off_first()?;
        value |= u64::from(byte & 0x7f) << (7 * i);
        if byte < 0x80 {
            return Some(value);
        }
    }
    None
}
