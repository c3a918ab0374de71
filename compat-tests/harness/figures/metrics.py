"""The expected value of each metric. Leaders and replicas come from Metadata, which `answers.py` checks first."""

import re
import shutil
import time
from collections import Counter
from fnmatch import fnmatch

from .. import paths
from ..replicated import leaders
from .scrapes import Scrapes
from .workload import COORDINATORS, NODES, TABLE_MEMORY, Figures, Workload

# Faults and features that the workload does not have: no move, kill or deletion may raise them.
ZERO = """
    weir_accept_errors_total weir_connections_closed_*_total weir_connections_refused_* weir_limit_reached_total weir_quota_*
    weir_request_budget_waits_total weir_audit_* weir_logins_total weir_tls_handshakes_failed_total weir_*_series_left_out
    weir_partitions_out_of_service weir_log_dir_arriving_partitions weir_log_dir_cordoned weir_log_dir_offline
    weir_sync_failures_total weir_cleaner_failures_total weir_cleaner_uncleanable_* weir_cleaner_without_room_total
    weir_remote_not_uploaded_offsets weir_remote_*_failing weir_remote_upload_lag_* weir_group_offset_expirations_total
    weir_group_pending_appends weir_group_skipped_records_total weir_tables_closed_partitions weir_view_late_total
    weir_link_failing_partitions weir_link_lag_offsets weir_client_instances weir_client_metric_series
    weir_client_metrics_dropped_total weir_peer_relayed weir_*_oversized_bytes_total weir_old_client_requests_total weir_*_damages_total
    weir_limit_evicted_producers_total
"""
EXEMPT = {
    "measures the process or the machine": """
        process_* weir_memory_* weir_disk_free_bytes weir_disk_read_bytes_total weir_disk_written_bytes_total
        weir_fetch_cold_reads_total weir_tables_commit_thread_busy_seconds_total""",
    "includes the brokers' own requests, or retries": """
        weir_connections weir_connections_accepted_total weir_handshakes weir_network_* weir_requests_in_flight_bytes
        weir_responses_in_memory_bytes weir_all_topics_* weir_topic_*fetches_total weir_topic_*produces_total""",
    "depends on when one broker's background work runs": """
        weir_flush_passes_total weir_fsyncs_total weir_syncfs_total weir_ring_* weir_scrub_rounds_total weir_scrubbed_bytes_total
        weir_cleaner_* weir_remote_cache_bytes weir_remote_failures_total weir_remote_requests_total
        weir_remote_transferred_bytes_total weir_group_failed_appends_total""",
    "estimates memory, which tests/memory measures": "weir_tables_memory_bytes",
    "repeats settings, and counts that other metrics have": "weir_limit_max weir_limit_used",
    "needs TLS, a trace collector or client telemetry, and involves one broker only": """
        weir_tls_certificate_expiry_timestamp_seconds weir_traces_total weir_client_metric weir_client_metric_total""",
    "is off by default, and compared with Kafka's by another suite": "kafka_*",
}


def figures(six: Workload, scrapes: Scrapes) -> Figures:
    for part in (lags, _coordinators, _replicas, _nodes, _traffic, _tables, _copies):
        yield from part(six, scrapes)
    for name in scrapes.types:
        if _matches(name, ZERO):
            yield name, scrapes.total(name), 0
    topics = {topic for topic, _ in six.partitions()}
    for label, existing in (("topic", topics), ("view", topics), ("group", six.groups | six.shares)):
        yield f"series of a deleted {label}", [it for it in scrapes.labelled(label) if it[1] not in existing], []


def coverage(scrapes: Scrapes) -> str:
    """Every metric that is served or documented was checked, or has a reason why not."""
    reference = (paths.PROJECT / "docs/reference/metrics.md").read_text()
    unchecked = {*scrapes.types, *re.findall(r"^\| `(\w+)` \|", reference, re.MULTILINE)} - scrapes.read
    missing = sorted(name for name in unchecked if not _matches(name, " ".join(EXEMPT.values())))
    assert not missing, f"neither checked nor exempt: {missing}"
    zero = sum(_matches(name, ZERO) for name in scrapes.read)
    return f"{len(scrapes.read)} metrics checked ({zero} of them stay at 0), {len(unchecked)} exempt"


def lags(six: Workload, scrapes: Scrapes) -> Figures:
    """A partition without a running replica keeps its lag, which is counted as stale."""
    stale, offline = 0, six.offline()
    for groups, position, lag in ((six.groups, "weir_group_committed_offset", "weir_group_lag"),
                                  (six.shares, "weir_share_group_start_offset", "weir_share_group_lag")):
        offsets = {(group, *partition): offset for group, of_group in groups.items() for partition, offset in of_group.items()}
        yield position, scrapes.summed(position, "group", "topic", "partition"), offsets
        yield lag, scrapes.summed(lag, "group", "topic", "partition"), {key: six.ends[key[1:]] - offsets[key] for key in offsets}
        stale += sum(key[1:] in offline for key in offsets)
    yield "weir_group_stale_lags", scrapes.total("weir_group_stale_lags"), stale


def _coordinators(six: Workload, scrapes: Scrapes) -> Figures:
    for name, label, expected in (
        ("weir_group_coordinators", "state", {"serving": COORDINATORS}),
        ("weir_groups", "state", {"Empty": len(six.groups | six.shares), "Stable": 2}),
        ("weir_groups_by_type", "type", {"classic": len(six.groups) + 1, "consumer": 1, "share": len(six.shares)}),
        ("weir_share_groups", "state", {"Empty": len(six.shares)}),
        ("weir_transactional_ids", "state", {"Ongoing": 1}),
    ):
        yield name, {key: value for (key,), value in scrapes.summed(name, label).items() if value}, expected
    for name, count in {"weir_group_members": 2, "weir_group_offsets": sum(map(len, six.groups.values()))}.items():
        yield name, scrapes.total(name), count
    for name, count in {"weir_group_offset_commits_total": six.commits, "weir_group_offset_deletions_total": six.deleted_offsets,
                        "weir_group_rebalances_total": 1, "weir_group_epochs_total": 1,
                        "weir_share_group_epochs_total": 0}.items():
        yield name, scrapes.ever(name), count
    transaction, members = [leaders.Transaction("open")], [leaders.Group("classic"), leaders.Group("modern")]
    for name, owners in {"weir_group_member_bytes": members, "weir_transaction_memory_bytes": transaction,
                         "weir_transaction_oldest_seconds": transaction}.items():
        holders = {node for (node,), value in scrapes.of(name).items() if value}
        yield f"nodes with {name}", holders, {leaders.await_leader(six, it) for it in owners}
    measured_at = six.opened_at + scrapes.total("weir_transaction_oldest_seconds")
    yield "the transaction's age is current", scrapes.started_at - 10 < measured_at < time.time() + 10, True


def _replicas(six: Workload, scrapes: Scrapes) -> Figures:
    parts, running = six.partitions(), six.running()
    replicas = [(node, key) for key, part in parts.items() for node in part["ReplicaNodes"] if node in running]
    yield "weir_log_size_bytes", scrapes.of("weir_log_size_bytes", "topic", "partition"), {
        (node, *key): six.size(node, key) for node, key in replicas}
    for name, offsets in {"weir_log_start_offset": six.starts, "weir_log_end_offset": six.ends,
                          "weir_log_high_watermark": six.ends}.items():
        found = {key: value for key, value in scrapes.of(name, "topic", "partition").items() if key[1:] in six.ends}
        yield name, found, {(node, *key): offsets.get(key, 0) for node, key in replicas if key in six.ends}
    yield "weir_log_local_start_offset", scrapes.of("weir_log_local_start_offset", "topic", "partition"), {
        (node, *key): six.ends[key] for node, key in replicas if key[0] == "cold"}
    in_sync = Counter((parts[key]["LeaderId"], *key) for _, key in replicas)
    yield "weir_in_sync_replicas", scrapes.of("weir_in_sync_replicas", "topic", "partition"), dict(in_sync)
    degraded = [key for key, count in in_sync.items() if count < len(parts[key[1:]]["ReplicaNodes"])]
    for name, counted in {"weir_partitions": replicas, "weir_log_dir_partitions": replicas, "weir_partitions_led": in_sync,
                          "weir_partitions_under_replicated": degraded,
                          "weir_partitions_under_min_isr": [key for key in degraded if key[1] == "strict"]}.items():
        yield name, scrapes.of(name), {(node,): sum(key[0] == node for key in counted) for node in running}


def _nodes(six: Workload, scrapes: Scrapes) -> Figures:
    running, controller = six.running(), leaders.await_leader(six, leaders.Controller())
    for name, value in {"weir_build_info": 1, "weir_metadata_confirmed": 1, "weir_tables_memory_max_bytes": TABLE_MEMORY,
                        "weir_partitions_without_leader": len(six.offline()),
                        "weir_disk_size_bytes": 2 * shutil.disk_usage(six.directory).total}.items():
        yield name, scrapes.of(name), {(node,): value for node in running}
    yield "weir_controller_active", scrapes.of("weir_controller_active"), {(node,): node == controller for node in running}
    yield "weir_link_problems", scrapes.of("weir_link_problems"), {(controller,): 0}
    yield "weir_peer_connected", scrapes.of("weir_peer_connected", "node"), {
        (node, peer): peer in running for node in running for peer in NODES if peer != node}
    lagging = {node for (node,), lag in scrapes.summed("weir_replication_lag_batches", "node").items() if lag}
    yield "nodes with weir_replication_lag_batches", lagging, set(NODES) - set(running)
    if not lagging:
        yield "weir_stalls", scrapes.total("weir_stalls"), 0


def _traffic(six: Workload, scrapes: Scrapes) -> Figures:
    """Replication and reassignment are not traffic. `single` was consumed, and `weir view create` sampled `strict`."""
    parts = six.partitions()
    for topic in ("orders", "strict", "single", "mirror"):
        size = sum(max(six.size(node, key) for node in parts[key]["ReplicaNodes"]) for key in six.of(topic))
        for unit, amount in (("records", six.written(topic)), ("bytes", size)):
            yield f"{unit} into {topic}", scrapes.ever(f"weir_topic_received_{unit}_total", topic=topic), amount
            if topic != "strict":
                sent = scrapes.ever(f"weir_topic_sent_{unit}_total", topic=topic)
                yield f"{unit} from {topic}", sent, amount * (topic == "single")
        if topic == "mirror":
            yield "weir_link_copied_bytes_total", scrapes.ever("weir_link_copied_bytes_total"), size
    for name, count in {"weir_requests_total": 2, "weir_request_duration_seconds_count": 2, "weir_request_errors_total": 1,
                        "weir_response_errors_total": 1}.items():
        yield name, scrapes.ever(name, api="DeleteRecords"), count


def _tables(six: Workload, scrapes: Scrapes) -> Figures:
    if not six.tables:
        return
    led = [(part["LeaderId"], *key) for key, part in six.partitions().items() if key[0] in ("latest", "halted")]
    states = {key for key, value in scrapes.of("weir_view_state", "view", "partition", "state").items() if value}
    yield "weir_view_state", states, {(*key, "stopped" if key[1] == "halted" else "running") for key in led}
    yield "weir_view_lag_offsets", scrapes.of("weir_view_lag_offsets", "view", "partition"), {
        key: six.written("strict") if key[1] == "halted" else 0 for key in led}
    behind = [view for (view,), seconds in scrapes.summed("weir_view_lag_seconds", "view").items() if seconds]
    yield "views with weir_view_lag_seconds", behind, ["halted"]
    yield "weir_view_skipped_total", scrapes.total("weir_view_skipped_total"), 1
    yield "weir_tables_rejected_records_total", scrapes.ever("weir_tables_rejected_records_total"), 1
    # Each replica that has loaded the table reports the key; a read makes one load it.
    six.weir("kv get users bad", check=False)
    yield "weir_tables_skipped_keys", set(scrapes.of("weir_tables_skipped_keys").values()), {1}


def _copies(six: Workload, scrapes: Scrapes) -> Figures:
    yield "weir_remote_size_bytes", scrapes.total("weir_remote_size_bytes"), six.remote_bytes()
    parts = six.partitions()
    yield "nodes with weir_link_lag_offsets", set(scrapes.of("weir_link_lag_offsets")), {
        (parts[key]["LeaderId"],) for key in six.of("mirror")}


def _matches(name: str, patterns: str) -> bool:
    return any(fnmatch(name, pattern) for pattern in patterns.split())
