//! Traffic per topic, and over all topics.
//!
//! The totals are separate families, because they also cover deleted topics and those beyond the series limit.

use node::traffic::Counter::{self, *};
use node::traffic::{NodeTraffic, Sums};
use weir_metrics::{Kind, TextWriter};

/// The names of a family per topic and of its total.
macro_rules! names {
    ($name:literal) => {
        [
            concat!("weir_topic_", $name, "_total"),
            concat!("weir_all_topics_", $name, "_total"),
        ]
    };
}

#[rustfmt::skip]
const FAMILIES: [([&str; 2], &[Counter], &str); 9] = [
    (names!("received_bytes"), &[BytesIn], "Bytes of batches that this node accepted as leader"),
    (names!("received_records"), &[RecordsIn], "Records that this node accepted as leader"),
    (names!("sent_bytes"), &[BytesOut], "Bytes of batches in Fetch and ShareFetch responses"),
    (names!("sent_records"), &[RecordsOut], "Records in Fetch responses or acquired by ShareFetch"),
    (names!("produces"), &[AcceptedBatches, RejectedBatches], "Batches that were accepted or rejected"),
    (names!("failed_produces"), &[FailedBatches], "Batches rejected for their content or for lack of replicas"),
    (names!("oversized_bytes"), &[OversizedBytes], "Bytes of batches that exceeded max.message.bytes"),
    (names!("fetches"), &[Fetches], "Partitions read by Fetch requests"),
    (names!("failed_fetches"), &[FailedFetches], "Partitions that a Fetch could not read from storage"),
];

pub(super) fn collect(traffic: &NodeTraffic, max_topics: usize, out: &mut TextWriter) {
    let (total, by_topic) = traffic.sums();
    for ([name, total_name], counters, help) in FAMILIES {
        let value = |sums: &Sums| counters.iter().map(|counter| sums.get(*counter)).sum::<u64>();
        out.counter(total_name, &format!("{help}, over all topics."), value(&total));
        out.family(name, Kind::Counter, &format!("{help}."));
        for (topic, sums) in by_topic.iter().take(max_topics) {
            out.sample(&[("topic", topic)], value(sums));
        }
    }
    let help = "Topics with traffic but without their own series, because of the series limit.";
    out.gauge(
        "weir_topic_series_left_out",
        help,
        by_topic.len().saturating_sub(max_topics),
    );
}

#[cfg(test)]
mod tests {
    use storage::journal::GroupId;
    use uuid::Uuid;

    use super::*;

    #[test]
    fn totals_include_deleted_topics_and_those_beyond_the_limit() {
        let traffic = NodeTraffic::default();
        // The first partition is opened twice.
        for (name, id, index, bytes) in [
            ("b", 1, 0, 1),
            ("b", 1, 0, 2),
            ("b", 1, 1, 4),
            ("a", 2, 0, 8),
            ("c", 3, 0, 16),
        ] {
            let id = GroupId::new(Uuid::from_u128(id), index);
            traffic.of(&name.into(), id).add(BytesOut, bytes);
        }
        traffic.remove_topic(Uuid::from_u128(2));
        let mut out = TextWriter::default();
        collect(&traffic, 1, &mut out);
        let text = out.finish();
        let samples = text.lines().filter(|it| !it.starts_with('#') && !it.ends_with(" 0"));
        let expected = [
            "weir_all_topics_sent_bytes_total 31",
            "weir_topic_sent_bytes_total{topic=\"b\"} 7",
            "weir_topic_series_left_out 1",
        ];
        assert_eq!(samples.collect::<Vec<_>>(), expected);
    }
}
