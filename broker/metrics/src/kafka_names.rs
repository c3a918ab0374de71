//! Repeats Weir's metrics under the names that the JMX exporter's usual rules give Kafka's.
//!
//! Invariant: an alias has the values of its sources in the same scrape, because it is copied from their text.

use std::collections::HashMap;

use super::text::Kind::{self, Counter, Gauge};
use super::text::TextWriter;

/// Kafka's name, its type, and the families that supply its samples. The label `api` becomes `request`.
#[rustfmt::skip]
const ALIASES: &[(&str, Kind, &[&str])] = &[
    ("kafka_server_brokertopicmetrics_bytesin_total", Counter,
        &["weir_all_topics_received_bytes_total", "weir_topic_received_bytes_total"]),
    ("kafka_server_brokertopicmetrics_bytesout_total", Counter,
        &["weir_all_topics_sent_bytes_total", "weir_topic_sent_bytes_total"]),
    ("kafka_server_brokertopicmetrics_messagesin_total", Counter,
        &["weir_all_topics_received_records_total", "weir_topic_received_records_total"]),
    ("kafka_server_brokertopicmetrics_bytesrejected_total", Counter,
        &["weir_all_topics_oversized_bytes_total", "weir_topic_oversized_bytes_total"]),
    ("kafka_server_brokertopicmetrics_totalproducerequests_total", Counter,
        &["weir_all_topics_produces_total", "weir_topic_produces_total"]),
    ("kafka_server_brokertopicmetrics_failedproducerequests_total", Counter,
        &["weir_all_topics_failed_produces_total", "weir_topic_failed_produces_total"]),
    ("kafka_server_brokertopicmetrics_totalfetchrequests_total", Counter,
        &["weir_all_topics_fetches_total", "weir_topic_fetches_total"]),
    ("kafka_server_brokertopicmetrics_failedfetchrequests_total", Counter,
        &["weir_all_topics_failed_fetches_total", "weir_topic_failed_fetches_total"]),
    ("kafka_network_requestmetrics_requests_total", Counter, &["weir_requests_total"]),
    ("kafka_network_requestmetrics_errors_total", Counter, &["weir_response_errors_total"]),
    ("kafka_network_requestmetrics_totaltimems_count_total", Counter, &["weir_requests_total"]),
    ("kafka_log_log_size", Gauge, &["weir_log_size_bytes"]),
    ("kafka_log_log_logstartoffset", Gauge, &["weir_log_start_offset"]),
    ("kafka_log_log_logendoffset", Gauge, &["weir_log_end_offset"]),
    ("kafka_server_kafkaserver_linux_disk_read_bytes", Gauge, &["weir_disk_read_bytes_total"]),
    ("kafka_server_kafkaserver_linux_disk_write_bytes", Gauge, &["weir_disk_written_bytes_total"]),
];

/// Renders the aliases of the families in `text`.
pub(super) fn render(text: &str) -> String {
    let sources = ALIASES.iter().flat_map(|(_, _, sources)| *sources);
    let mut samples: HashMap<&str, Vec<&str>> = sources.map(|name| (*name, Vec::new())).collect();
    for line in text.lines() {
        let (name, rest) = line.split_at(line.find(['{', ' ']).unwrap_or(0));
        if let Some(samples) = samples.get_mut(name) {
            samples.push(rest);
        }
    }
    let mut out = TextWriter::default();
    for (name, kind, sources) in ALIASES {
        out.family(name, *kind, &format!("The same as {}.", sources.join(" and ")));
        for sample in sources.iter().flat_map(|source| &samples[source]) {
            match sample.strip_prefix("{api=\"").and_then(|rest| rest.split_once('"')) {
                None => out.write_line(format_args!("{name}{sample}")),
                // Kafka counts errors only under the API's own name.
                Some((api, rest)) if rest.starts_with(",error=") => {
                    out.write_line(format_args!("{name}{{request=\"{api}\"{rest}"));
                }
                Some((api, rest)) => {
                    request_labels(api).for_each(|it| out.write_line(format_args!("{name}{{request=\"{it}\"{rest}")));
                }
            }
        }
    }
    out.finish()
}

/// Kafka also reports fetches by their sender. Weir's followers do not fetch.
pub(super) fn request_labels(api: &str) -> impl Iterator<Item = &str> {
    std::iter::once(api).chain((api == "Fetch").then_some("FetchConsumer"))
}
