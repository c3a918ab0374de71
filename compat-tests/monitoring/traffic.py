"""One broker: the same requests give the same bytes, records, errors and times."""

import re
from pathlib import Path

from differential import batch, bodies, shares
from differential.bodies import Topic
from differential.talk import Talk
from harness import brokers, process, tiered

from .scraped import Prometheus, Values, connect, export, prometheus, target, wait_for

TOPICS = "kafka_server_brokertopicmetrics"
REQUESTS = "kafka_network_requestmetrics"
WAIT_MS = 700
JMX_REPORTER = "org.apache.kafka.common.metrics.JmxReporter"
# Excludes internal topics, and the requests that the preparation repeats or that Kafka's tiered storage sends.
COMPARED = [
    f'{{__name__=~"{TOPICS}_.*", topic=~".*(plain|compacted|remote|deleted|unknown)"}} > 0',
    f'{{__name__=~"{TOPICS}_(bytes|messages).*", topic=~".*queue"}} > 0',
    f'{{__name__=~"{TOPICS}_(bytesrejected|failed).*", topic=""}}',
    '{__name__=~"kafka_(log_log|cluster_partition)_.*", topic=~".*(plain|compacted|queue|deleted)"}',
    f'{REQUESTS}_errors_total{{request=~"Produce|Fetch|DescribeConfigs|Heartbeat", error!~"NONE|NOT_LEADER.*"}}',
    f'sum by (__name__, request) ({{__name__=~"{REQUESTS}_(requests|.*count).*", request="Heartbeat"}})',
    '{__name__=~"kafka_.*_(active|fenced|offline|unclean|under|reassigning).*", topic=""}',
]


def measure(kind: str, directory: Path) -> Values:
    broker = tiered.BROKERS[kind](directory, brokers.PROFILES["tiered"] | {"metric.reporters": JMX_REPORTER})
    with process.reserved_ports(1) as [port]:
        export(broker, port)
        with broker, prometheus(directory, [target(broker, port)]) as server:
            talk = connect(broker)
            talk.ask("FindCoordinator", {"KeyType": 0, "CoordinatorKeys": ["creates the offsets topic"]})
            _plain(talk)
            _remote(talk)
            assert len(shares.session(talk, _filled(talk, "queue")).gather(7)) == 7
            _deleted(talk, server)
            _check_ranges(server)
            if kind == "weir":
                records = {name: server.sum(f'weir_topic_sent_records_total{{topic="{talk.name(name)}"}}')
                           for name in ("plain", "remote", "queue")}
                assert records == {"plain": 7 + 4 + 50, "remote": 7, "queue": 7}, records
            talk.close()
            values = _shapes(server)
            for query in COMPARED:
                found = server.query(query)
                assert found, f"{kind} has no value for {query}"
                values |= found
            return values


def _filled(talk: Talk, name: str, configs: dict[str, str] | None = None) -> Topic:
    topic = talk.topic(name, configs=configs)
    talk.fill(topic, count=3)
    talk.fill(topic, count=4)
    return topic


def _plain(talk: Talk) -> None:
    topic, unknown = talk.topic("plain", 2, {"max.message.bytes": "2000"}), Topic("unknown", bytes(16))
    producer, epoch = talk.producer()
    # The second batch is a duplicate, and the last is out of order.
    for count, sequence in (3, 0), (3, 0), (4, 3), (1, 99):
        talk.ask("Produce", bodies.produce(topic, 0, batch.build(count, producer_id=producer, producer_epoch=epoch, sequence=sequence)))
    for data in batch.build(50, codec=batch.GZIP), batch.build(batch.records(bytes(3000))), batch.build(crc=1):
        talk.ask("Produce", bodies.produce(topic, 1, data))
    talk.ask("Produce", bodies.produce(topic, 0, batch.build(), acks=5))
    talk.ask("Produce", bodies.produce(talk.topic("compacted", configs={"cleanup.policy": "compact"}), 0, batch.build()))
    talk.ask("Produce", bodies.produce_many(unknown, {0: batch.build(), 1: batch.build()}), 9)
    talk.ask("Fetch", bodies.fetch(unknown, {0: 0}), 12)
    talk.ask("Fetch", bodies.fetch(topic, {0: 0, 1: 999, 2: 0}))
    talk.ask("Fetch", bodies.fetch(topic, {0: 3, 1: 0}, min_bytes=1 << 20, max_wait=WAIT_MS))
    talk.ask("Fetch", bodies.fetch(topic, {0: 0}, session=4711, epoch=1))
    talk.ask("DescribeConfigs", bodies.describe_configs(bodies.TOPIC, unknown.name))
    talk.ask("Heartbeat", bodies.heartbeat("", 1, "member"))


def _remote(talk: Talk) -> None:
    topic = _filled(talk, "remote", {"remote.storage.enable": "true", "local.retention.ms": "1"})
    talk.ask_until(lambda answer: answer["Topics"][0]["Partitions"][0]["Offset"] == 7, "ListOffsets",
                   bodies.list_offsets(topic, [0], bodies.EARLIEST_LOCAL))
    # One batch at a time, because either may end a segment.
    for offset in 0, 3:
        talk.ask("Fetch", bodies.fetch(topic, {0: offset}, partition_bytes=1))


def _deleted(talk: Talk, server: Prometheus) -> None:
    """A deleted topic loses its series, but stays in the total."""
    topic = _filled(talk, "deleted")
    talk.ask("DeleteTopics", {"TopicNames": [topic.name], "TimeoutMs": 30_000}, 5)
    server.await_scrape()
    difference = f'sum({TOPICS}_messagesin_total{{topic=""}}) - sum({TOPICS}_messagesin_total{{topic!=""}})'
    wait_for("the deletion", lambda: server.sum(difference) == 7 and not server.query(f'{{topic="{topic.name}"}}'))


def _check_ranges(server: Prometheus) -> None:
    """Values that vary have the right unit."""
    for query, low, high in [
        (f'{REQUESTS}_totaltimems{{request="FetchConsumer", quantile="0.999"}}', 0.9 * WAIT_MS, 50 * WAIT_MS),
        ("kafka_network_socketserver_networkprocessoravgidle_percent", 0.1, 1),
        # A Kafka that is broker and controller adds up two pools.
        ("kafka_server_kafkarequesthandlerpool_requesthandleravgidle_percent", 0.1, 2.1),
        ('kafka_server_socket_server_metrics_connection_count{listener="PLAINTEXT"}', 2, 20),
    ]:
        value = server.sum(query)
        assert value is not None and low <= value <= high, f"{query} is {value}"


def _shapes(server: Prometheus) -> Values:
    """Each name with its label names and quantiles, except the two labels that Weir lacks."""
    # Kafka creates a topic's series at its first event, and no request makes a fetch fail.
    series = [it for it in server.query('{__name__=~"kafka_.*"}') if not re.search("failedfetch.*topic=", it)]
    return {re.sub(r",(version|networkProcessor)=\d+|(?<!__name__)(?<!quantile)=[^,]*", "", labels): 1 for labels in series}
