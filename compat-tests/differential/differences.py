"""Where Weir differs from Kafka, and is meant to. DIFFERENCES.md is generated from this list.

A difference that no entry covers fails; so does, in a full run, an entry that covers nothing any more.
"""

from dataclasses import dataclass, replace
from fnmatch import fnmatchcase
from typing import Any

from . import errors
from .batch import BASE_TIMESTAMP
from .compare import ABSENT, Difference

ANY = object()

# Why messages differ.
SAYS_WHY = "Weir explains the error"

# The section of APIs that are left out.
UNSERVED = "APIs that a single broker does not advertise"
# The section for bugs that Kafka has fixed since the recorded release.
FIXED = "Bugs that Kafka fixed after 4.4.0"
# The section whose entries only the suite `tiered` meets.
TIERED = "Tiered storage"


@dataclass(frozen=True)
class Accepted:
    """What is let pass: patterns (`*` stands for anything) for the sequence and for the field without indexes."""

    topic: str
    sequences: str
    api: str
    field: str
    reason: str
    # What is answered, for the page; compared only where it is not ANY.
    kafka: Any = ANY
    weir: Any = ANY
    # Depends on what else happens, or only random sequences or brokers of another profile meet it.
    sometimes: bool = False
    # What the page calls it, where the field says too little.
    name: str = ""

    def covers(self, difference: Difference) -> bool:
        return (fnmatchcase(difference.sequence, _literal_brackets(self.sequences))
                and fnmatchcase(difference.api, self.api)
                and fnmatchcase(difference.field, _literal_brackets(self.field))
                and self.kafka in (ANY, difference.kafka) and self.weir in (ANY, difference.weir))


def _literal_brackets(pattern: str) -> str:
    """In these patterns only `*` and `?` are special."""
    return pattern.replace("[", "[[]")


def _unserved(reason: str, apis: dict[int, str]) -> list[Accepted]:
    """APIs that Kafka advertises and Weir does not serve yet, by their keys."""
    return [Accepted(UNSERVED, "*", "ApiVersions", f"ApiKeys[={key}]", reason, weir=ABSENT, name=name)
            for key, name in apis.items()]


def _secured(topic: str, entries: list[tuple]) -> list[Accepted]:
    """What only the sequences on the secured broker meet."""
    return [replace(Accepted(topic, *entry), sometimes=True) for entry in entries]


def _tiered(*entry: Any, **options: Any) -> Accepted:
    return Accepted(TIERED, *entry, **options, sometimes=True)


# The suite `tiered` fails unless Weir shows each of these, with exactly these values.
TIERED_DEVIATIONS = [
    *[_tiered(sequence, "ListOffsets", f"max_timestamp.{field}", "Weir finds the largest timestamp (-3) in both tiers; Kafka looks only "
              "at local segments", kafka, weir, name=name)
      for sequence, field, name, kafka, weir in (
          ("tiered.offloaded", "Offset", "offset", 20, 11),
          ("tiered.offloaded", "Timestamp", "timestamp", BASE_TIMESTAMP + 502, BASE_TIMESTAMP + 902),
          ("tiered.all_remote", "Offset", "offset if nothing is local", -1, 11),
          ("tiered.all_remote", "Timestamp", "timestamp if nothing is local", -1, BASE_TIMESTAMP + 902))],
    _tiered("tiered.idle_segment", "ListOffsets", "latest_tiered.Offset", "Weir uploads an idle segment after `segment.ms`; Kafka waits for "
            "an append to close it", -1, 2, name="last tiered offset"),
    _tiered("tiered.missing_object", "Fetch", "missing.ErrorCode", "a missing object is a storage error, which clients retry", -1, 56),
    *[_tiered("tiered.compacted", api, field, "Weir can tier compacted topics", 40, 0)
      for api, field in (("CreateTopics", "ErrorCode"), ("IncrementalAlterConfigs", "enable.ErrorCode"))],
]

ACCEPTED: list[Accepted] = [
    *_unserved("there is no other broker to unregister and no voter to change",
               {64: "UnregisterBroker", 80: "AddRaftVoter", 81: "RemoveRaftVoter"}),
    Accepted("Features", "*", "ApiVersions", "SupportedFeatures[=*]", "Weir lists only the features that it supports", weir=ABSENT),
    Accepted("Features", "*", "ApiVersions", "FinalizedFeatures[=*]", "Weir lists only the features that it supports", weir=ABSENT),
    Accepted("Features", "*", "ApiVersions", "SupportedFeatures[=metadata.version].MinVersion",
             "Weir has no older metadata formats to read"),
    Accepted("Produce", "batch.bytes_after_compressed[zstd]", "Produce", "Responses[].PartitionResponses[].ErrorCode",
             "Kafka fails on bytes that do not decompress", kafka=-1, weir=87),
    Accepted("Weir-specific configs", "*", "CreateTopics", "Topics[].Configs[=write.caching]",
             "controls whether acknowledgements wait for fsync", kafka=ABSENT),
    Accepted("Weir-specific configs", "*", "DescribeConfigs", "Results[].Configs[=write.caching*]",
             "controls whether acknowledgements wait for fsync", kafka=ABSENT),
    Accepted("Weir-specific configs", "*", "CreateTopics", "Topics[].Configs[=weir.schema.*]",
             "schema validation settings", kafka=ABSENT),
    Accepted("Weir-specific configs", "*", "CreateTopics", "Topics[].Configs[=kv.*]",
             "table settings", kafka=ABSENT),
    Accepted("Weir-specific configs", "*", "DescribeConfigs", "Results[].Configs[=kv.*]",
             "table settings", kafka=ABSENT),
    Accepted("Weir-specific configs", "*", "DescribeConfigs", "Results[].Configs[=weir.*]",
             "Weir's additional limits", kafka=ABSENT),
    Accepted("Weir-specific configs", "*", "DescribeConfigs", "Results[].Configs[=queued.max.request.bytes].*",
             "Weir always limits request memory", kafka="-1"),
    *[Accepted("Configs", "*", "DescribeConfigs", f"Results[].Configs[={name}].ReadOnly",
               "Weir opens its listeners only at startup", kafka=False, weir=True)
      for name in ("listeners", "listener.security.protocol.map")],
    *[Accepted("Configs", "*", "*", f"*[=min.insync.replicas]{field}",
               "Kafka sets a cluster-wide value for eligible leader replicas (KIP-966), which Weir does not have")
      for field in (".ConfigSource", ".Synonyms[]*", "")],
    Accepted("Configs", "topic_config.min_insync_from_broker", "IncrementalAlterConfigs", "Responses[].*",
             "Kafka refuses to delete the cluster-wide `min.insync.replicas` (KIP-966)"),
    Accepted("Configs", "topic_config.odd_number[*]", "IncrementalAlterConfigs", "Responses[].*",
             "Weir accepts only finite decimal numbers; Kafka accepts whatever Java parses, such as `0x1p3` and `NaN`"),
    Accepted("Configs", "*", "DescribeConfigs", "Results[].ErrorMessage", SAYS_WHY, kafka="", weir="(text)"),
    *[Accepted("Configs", sequences, api, f"Responses[].{field}", "Weir rejects unknown broker settings; Kafka stores them")
      for sequences, api in (("config_kinds.alter[broker]", "IncrementalAlterConfigs"), ("broker_config.unknown[*]", "*"))
      for field in ("ErrorCode", "ErrorMessage")],
    Accepted("Configs", "config_kinds.alter_all[broker]", "AlterConfigs", "Responses[].ErrorCode",
             "Weir returns the same error as for IncrementalAlterConfigs", kafka=40, weir=42),
    Accepted("Configs", "broker_config.change[metric.reporters]", "IncrementalAlterConfigs", "Responses[].*",
             "Weir rejects Java plugins (`metric.reporters`)"),
    Accepted("Configs", "broker_config.change[log.flush.interval.ms]", "IncrementalAlterConfigs", "Responses[].*",
             "Weir rejects a negative `log.flush.interval.ms`"),
    Accepted("Configs", "broker_config.change[max.connections.per.ip.overrides]", "IncrementalAlterConfigs", "Responses[].*",
             "Weir rejects a `max.connections.per.ip.overrides` entry without an address"),
    Accepted("Configs", "broker_config.change[log.cleanup.policy]", "IncrementalAlterConfigs", "Responses[].*",
             "Weir accepts duplicates in `log.cleanup.policy`, as Kafka did before 4.4"),
    *[Accepted("Configs", "*", "*", f"*[=errors.deadletterqueue.{name}].{field}",
               "for backward compatibility, Weir allows any dead-letter topic by default", kafka, weir)
      for name, kafka, weir, fields in (("group.enable", "false", "true", ("Value",)),
                                        ("topic.name.prefix", "dlq.", "", ("Value", "Synonyms[].Value")))
      for field in fields],
    *[Accepted("Configs", "*", "DescribeConfigs", f"Results[].Configs[={name}].*Value", "Weir has its own default", kafka, weir)
      for name, kafka, weir in (("sasl.enabled.mechanisms", "GSSAPI", "SCRAM-SHA-256,SCRAM-SHA-512"),
                                ("socket.listen.backlog.size", "50", "1024"), ("socket.receive.buffer.bytes", "102400", "-1"))],
    *[Accepted("Configs", "*", "DescribeConfigs", f"Results[].Configs[={name}].*Value", "Weir's default is lower on a small machine", kafka,
               sometimes=True)
      for name, kafka in (("log.cleaner.dedupe.buffer.size", "134217728"), ("remote.log.manager.copier.thread.pool.size", "10"))],
    Accepted(FIXED, "*", "DescribeGroups", "Groups[].Members[].MemberAssignment",
             "a rebalancing group has no assignment (KAFKA-21648)", weir=b"", name="assignment"),
    *[Accepted(FIXED, "consumer.static", "ConsumerGroupHeartbeat", field, "a static member may join again with its own member id", kafka, weir,
               name=name)
      for field, name, kafka, weir in (("ErrorCode", "", 111, 0), ("ErrorMessage", "", "(text)", None), ("MemberId", "member id", None, ANY),
                                       ("MemberEpoch", "epoch", 0, ANY), ("Assignment", "assignment", None, ANY))],
    Accepted(FIXED, "*", "StreamsGroupDescribe", "Groups[].Members[].Assignment.ActiveTasks[].Partitions[]",
             "a member has a task until it has revoked it (KAFKA-21182)", kafka=ABSENT, name="tasks pending revocation"),
    Accepted(FIXED, "streams.other_topology", "StreamsGroupHeartbeat", "ErrorCode",
             "another topology at the same epoch (KAFKA-21370)", kafka=42, weir=131),
    Accepted(FIXED, "limits.topology_description", "StreamsGroupTopologyDescriptionUpdate", "ErrorCode",
             "a description for another topology epoch (KAFKA-21370)", kafka=42, weir=131, sometimes=True),
    *[Accepted(FIXED, "share_record.odd_limits", "ShareFetch", field, "a negative `MaxRecords` is invalid", kafka, weir, name=name)
      for field, name, kafka, weir in (("ErrorCode", "", 0, 42), ("AcquisitionLockTimeoutMs", "lock timeout", 30000, 0))],
    *[Accepted(FIXED, "topic_config.operation", "IncrementalAlterConfigs", f"Responses[].{field}", "an unknown operation is invalid", kafka, weir)
      for field, kafka, weir in (("ErrorCode", -1, 42), ("ErrorMessage", None, "(text)"))],
    Accepted(FIXED, "authorization.*", "AlterShareGroupOffsets", "Responses[].TopicId",
             "Weir does not reveal the id of a denied topic", sometimes=True, name="topic id"),
    Accepted("Configs", "alter_configs.twice", "AlterConfigs", "(outcome)",
             "Kafka never responds if a resource is listed twice", kafka="silent", weir="answer"),
    Accepted("Topics", "create_partitions.*", "CreatePartitions", "Results[].ErrorMessage", SAYS_WHY, kafka=None,
             weir="(text)"),
    Accepted("Topics", "limits.auto_created", "Metadata", "Topics[].*",
             "Weir describes it in the same response; Kafka returns UNKNOWN_TOPIC_OR_PARTITION and "
             "the client retries", sometimes=True, name="an auto-created topic"),
    *[Accepted("Topics", sequences, "Metadata", field, "Kafka fails on an entry with neither name nor id", kafka=-1)
      for sequences in ("metadata.by_id", "metadata.null_name") for field in ("ErrorCode", "Topics[].ErrorCode")],
    Accepted("Topics", "topic_partitions.name[empty]", "DescribeTopicPartitions", "Topics[].*", "Kafka fails on an empty name"),
    Accepted("Topics", "topic_partitions.cursor[max]", "DescribeTopicPartitions", "*",
             "Kafka's cursor overflows after the maximum partition number"),
    Accepted("Topics", "limits.deletion_disabled", "DeleteTopics", "Responses[].ErrorMessage", SAYS_WHY, kafka=None,
             weir="(text)", sometimes=True),
    Accepted("Groups", "group_members.first_has_nothing[no_*]", "DescribeGroups", "Groups[].*",
             "in Weir a rejected join does not create an empty group"),
    Accepted("Groups", "*", "ConsumerGroupHeartbeat", "HeartbeatIntervalMs",
             "Weir shortens it for a member that is new or awaits partitions (`weir.group.settling.heartbeat.interval.ms`)", weir=500),
    Accepted("Groups", "*", "StreamsGroupHeartbeat", "HeartbeatIntervalMs",
             "Weir shortens it for a member that is new or awaits tasks", weir=500),
    Accepted("Groups", "streams_state.others[not_ready]", "ListGroups", "Groups[]",
             "Kafka's state filter matches `NotReady` only as `not_ready`, which its own client does not send", kafka=ABSENT),
    Accepted("Groups", "streams.epochs", "StreamsGroupHeartbeat", "*Tasks",
             "Weir resends a member's tasks until it confirms them, in case a response is lost", kafka=None),
    *[Accepted("Groups", "streams.malformed_topology", "StreamsGroupHeartbeat", field,
               "Kafka fails on a topology with a negative number, a duplicate id or an index out of range", kafka, weir)
      for field, kafka, weir in (("ErrorCode", -1, 130), ("ErrorMessage", None, "(text)"))],
    Accepted("Groups", "consumer_state.looks[*]", "OffsetFetch", "Groups[].ErrorCode",
             "Kafka fails on a member epoch without a member id", kafka=-1, weir=25),
    Accepted("Groups", "coordinator.kind[*]", "FindCoordinator", "Coordinators[].ErrorMessage", SAYS_WHY,
             kafka="", weir="(text)"),
    Accepted("Groups", "group_members.rebalance_timeouts[*]", "SyncGroup", "*",
             "with a rebalance timeout of 0, the request races with the timeout"),
    *[Accepted("Share groups", "*", api, "*ErrorMessage", SAYS_WHY, kafka=None, weir="(text)", name="error message")
      for api in ("ShareFetch", "ShareAcknowledge")],
    Accepted("Share groups", "share_state.coordinator", "FindCoordinator", "Coordinators[].ErrorMessage", SAYS_WHY, kafka="", weir="(text)"),
    Accepted("Share groups", "*", "ShareGroupHeartbeat", "HeartbeatIntervalMs",
             "Weir shortens it for a member that awaits partitions (`weir.group.settling.heartbeat.interval.ms`)", weir=500),
    Accepted("Share groups", "share_offsets.describe_nothing", "DescribeShareGroupOffsets", "Groups[].*",
             "Kafka fails on a negative partition, a topic without partitions or an empty group id; Weir reports no offset"),
    Accepted("Share groups", "share_offsets.all_accepted", "DescribeShareGroupOffsets", "Groups[].Topics[].Partitions[].StartOffset",
             "Weir stores the start offset after an acknowledgement, Kafka the one before it", kafka=0, weir=3, name="start offset"),
    Accepted("Share groups", "share_record.odd_limits", "ShareFetch", "ErrorCode", "Kafka fails on an unknown acquire mode", kafka=-1, weir=42),
    Accepted("Share groups", "share_start.isolation[read_committed]", "ShareFetch", "Responses[].Partitions[].Records[]*",
             "Weir returns only batches with acquired records; Kafka also returns those in between, even if aborted"),
    Accepted("Share groups", "share_start.deleted_records[*]", "ShareFetch", "Responses[].Partitions[].AcquiredRecords[].FirstOffset",
             "Weir never delivers deleted records; Kafka may deliver the whole batch that contains the log start", kafka=4, weir=5,
             name="first offset"),
    Accepted("Share groups", "share_record.scattered", "ShareFetch", "Responses[].Partitions[].AcquiredRecords[]",
             "on redelivery Weir stops at the first gap after `MaxRecords`; Kafka continues to the end of the originally "
             "delivered range", weir=ABSENT, name="records beyond the limit"),
    Accepted("Share groups", "share_session.without_state", "ShareAcknowledge", "Responses[].Partitions[].ErrorCode",
             "the partition exists, but the group has acquired no records in it", kafka=3, weir=121),
    Accepted("Share groups", "*", "ReadShareGroupStateSummary", "Results[].Partitions[].LeaderEpoch",
             "no leader has read the state yet", kafka=0, weir=-1),
    Accepted("Share groups", "share_state.*epochs", "*", "Results[].Partitions[].*",
             "Weir accepts epoch -1 in share state requests, as Kafka did before 4.4"),
    Accepted("Share groups", "share_state.late_read", "ReadShareGroupState", "Results[].Partitions[].*",
             "initialization clears the stored leader epoch; Kafka still fences by the old one until its coordinator moves"),
    Accepted("Transactions", "transaction.stale_init", "DescribeTransactions", "TransactionStates[].*",
             "in Weir a fenced producer's InitProducerId does not abort its successor's transaction"),
    *[Accepted("Transactions", f"transaction_states.end[{state}]", "EndTxn", "*",
               "Weir fences a transaction version 2 producer replaced by an older client; Kafka treats its request as a retry")
      for state in ("committed", "aborted")],
    Accepted("Transactions", "random.*", "Fetch", "Responses[].Partitions[].AbortedTransactions[]",
             "Kafka also lists aborted transactions that start after the returned records", weir=ABSENT, sometimes=True),
    *[Accepted("Transactions", "*", api, field, "Kafka batches partition verifications and uses the first request's version for "
               "all their errors", kafka=kafka, weir=weir, sometimes=True)
      for api, field in (("Produce", "Responses[].PartitionResponses[].ErrorCode"), ("TxnOffsetCommit", "Topics[].Partitions[].ErrorCode"))
      for kafka, weir in ((48, 120), (120, 48))],
    *_secured("Authentication", [
        ("login.bearer_challenge", "SaslAuthenticate", "*", "Weir rejects an invalid bearer token immediately; Kafka first sends a "
         "challenge, which some clients mistake for success"),
        ("login.bearer_message[basic]", "SaslAuthenticate", "(outcome)", SAYS_WHY, "closed", "answer"),
        ("login.again[unknown_mechanism]", "SaslHandshake", "(outcome)", SAYS_WHY, "closed", "answer"),
        *((sequences, api, "(outcome)", "for other requests during a SASL exchange, Kafka returns ILLEGAL_SASL_STATE "
          "before it disconnects", "answer", "closed")
          for sequences, api in (("login.order[request_in_between]", "Metadata"), ("login.again_unfinished", "Metadata"),
                                 ("login.order[versions_in_between]", "ApiVersions"))),
        ("login.again_scram[deleted]", "*", "*", "Weir ends the sessions of a deleted user; Kafka serves them until they reauthenticate"),
        ("delegation.run_out", "ExpireDelegationToken", "*", "on immediate expiry of an expired token, Weir reports that it has already expired"),
        ("login.order[versions_twice]", "*", "(outcome)", "Weir allows repeated ApiVersions before authentication", "closed", "answer"),
        *(("credentials.set[no_password]", "AlterUserScramCredentials", f"Results[].{field}", "Kafka fails on an empty password", kafka, weir)
          for field, kafka, weir in (("ErrorCode", -1, 93), ("ErrorMessage", None, "(text)")))]),
    *_secured("ACLs", [("rules.create[no_host]", "*", "*", "Weir stores an ACL with an empty host, which matches no client, as Kafka "
                        "did before 4.4")]),
    *_secured("Quotas", [
        ("client_quotas.value[endless]", "*ClientQuotas", "Entries[]*", "Weir accepts only finite quotas"),
        ("client_quotas.entity_twice", "DescribeClientQuotas", "Entries[]", "both reject an entity listed twice, but Kafka still applies "
         "its first entry", ANY, ABSENT),
        ("client_quotas.fetch", "Fetch", "Responses[]", "Weir returns the records of the fetch that exceeds the quota and then throttles; "
         "Kafka discards them", ABSENT),
        ("client_quotas.mutations", "CreateTopics", "Topics[].ErrorMessage", SAYS_WHY, None, "(text)")]),
    # The authorization matrix meets these, too. None is about who may do what.
    *_secured("Configs", [("authorization.*", api, "Responses[].ErrorMessage", SAYS_WHY, None, "(text)")
                          for api in ("AlterConfigs", "IncrementalAlterConfigs")]),
    *_secured("Topics", [("authorization.*", "CreatePartitions", "Results[].ErrorMessage", SAYS_WHY, None, "(text)")]),
    *_secured("Cluster", [("authorization.*", "DescribeQuorum", "Nodes[].Listeners[].Name", "a single broker has no inter-broker listener")]),
    *_secured("Share groups", [("authorization.*", "ShareAcknowledge", "Responses[].Partitions[].ErrorCode",
                                "the partition exists, but the group has acquired no records in it", 3, 121)]),
    Accepted("Fetch", "authorization.matrix[Fetch,follower]", "Fetch", "Responses[].Partitions[].CurrentLeader",
             "Weir's followers do not use Fetch, so a follower fetch gets no hint", weir=ABSENT, sometimes=True, name="leader hint"),
    Accepted("Frames", "frame.not_utf8[*]", "FindCoordinator", "(outcome)",
             "Weir treats invalid UTF-8 as a malformed request; Kafka substitutes U+FFFD", kafka="answer", weir="closed"),
    Accepted("Frames", "frame.client_id[bytes]", "DescribeCluster", "(outcome)",
             "Weir treats invalid UTF-8 as a malformed request; Kafka substitutes U+FFFD", kafka="answer", weir="closed"),
    Accepted("Frames", "frame.*_count[*]", "Metadata", "(outcome)",
             "Weir treats a negative count as a malformed request, Kafka as null", kafka="answer", weir="closed"),
    Accepted("Cluster", "quorum.describe", "DescribeQuorum", "Nodes[].Listeners[].Name",
             "a single broker has no inter-broker listener"),
    Accepted("Cluster", "elect_leaders.all", "ElectLeaders", "ReplicaElectionResults[].*",
             "Weir sorts topics by name; Kafka uses hash table order", sometimes=True),
    Accepted("Cluster", "*", "DescribeLogDirs", "Results[].UnknownTags", "Weir adds its health findings, such as a limit that was reached",
             kafka=ABSENT, sometimes=True, name="tagged field"),
    Accepted("Cluster", "log_dirs.all", "DescribeLogDirs", "Results[].Topics[].Partitions[].PartitionSize",
             "Weir writes group metadata less often", sometimes=True),
    Accepted("Produce", "*", "Produce", "Responses[].PartitionResponses[].ErrorMessage", SAYS_WHY,
             kafka=None, weir="(text)"),
    Accepted("Produce", "batch.field[codec_*]", "Produce", "Responses[].PartitionResponses[].LogStartOffset",
             "Kafka fails on an unknown codec", kafka=-1, weir=0),
    Accepted("Produce", "batch.record[offset_*]", "Fetch", "Responses[].Partitions[].Records[].*",
             "Weir corrects inconsistent offset deltas; Kafka stores them"),
    Accepted("Produce", "batch.record_compressed[offset_*]", "Produce", "Responses[].PartitionResponses[].ErrorCode",
             "Kafka fails on inconsistent offset deltas", kafka=-1, weir=87),
    Accepted("Produce", "batch.record_compressed[length_*]", "*", "*",
             "Weir rejects a record with a wrong length; Kafka stores it"),
    Accepted("Produce", "batch.bytes_after_compressed[*]", "*", "*", "Weir rejects bytes after the last record; Kafka stores them"),
    Accepted("Producers", "*", "DescribeProducers", "Topics[].Partitions[].ActiveProducers[].LastTimestamp",
             "Weir reports the append time, Kafka the producer's timestamp"),
    Accepted("Produce", "produce.null_records", "Produce", "(outcome)",
             "Kafka fails on null records", kafka="silent"),
    Accepted("Produce", "batch.field[codec_*]", "Produce", "Responses[].PartitionResponses[].ErrorCode",
             "Kafka fails on an unknown codec", kafka=-1, weir=76),
    Accepted("Produce", "batch.not_compressed[*]", "Produce", "Responses[].PartitionResponses[].ErrorCode",
             "Kafka fails on bytes that do not decompress", kafka=-1, weir=87),
    Accepted("Produce", "batch.field[length_max]", "Produce", "Responses[].PartitionResponses[].ErrorCode",
             "Kafka fails on a batch length that exceeds the request", kafka=-1, weir=87),
    Accepted("Fetch", "*", "Fetch", "Responses[].Partitions[].Records[]",
             "Kafka fills the size limit with a truncated batch, which clients discard",
             kafka="(part of a batch)", weir=ABSENT),
    Accepted("Fetch", "session.wrong_id[max]", "Fetch", "*",
             "Kafka fails on the maximum session id; Weir reports an unknown session"),
    Accepted("Fetch", "session.mixed_versions", "Fetch", "*",
             "Kafka fails if a session of version 12 or later continues with an older version"),
    Accepted("ListOffsets", "list_offsets.deleted", "ListOffsets", "Topics[].Partitions[].*",
             "Weir returns the newest readable record; Kafka may return a deleted one"),
    Accepted("Fetch", "session.deleted_topic", "Fetch", "Responses[].Partitions[].*",
             "Weir returns UNKNOWN_TOPIC_ID for a deleted topic, even within a session"),
    Accepted("Fetch", "fetch.*bytes[*", "Fetch", "Responses[].Partitions[].*",
             "Kafka fails on a negative size; Weir treats it as 0"),
    *TIERED_DEVIATIONS,
    _tiered("tiered.all_remote", "ListOffsets", "max_timestamp.LeaderEpoch", "Weir finds the largest timestamp (-3) in both tiers; Kafka "
            "looks only at local segments", -1, 0, name="leader epoch if nothing is local"),
    *[_tiered("tiered.*", "ListOffsets", f"{field}.LeaderEpoch", "the log start (-2) and the local log start (-4) never wait for the "
              "store, so their epoch may be unknown", weir=-1) for field in ("earliest", "earliest_local")],
]


def page() -> str:
    """DIFFERENCES.md."""
    lines = ["# Where Weir differs from Kafka", "",
             "Every intentional difference from Apache Kafka 4.4.0 that the request sequences detect. Any other difference fails",
             "the tests. Generated from `differential/differences.py`.", ""]
    if not ACCEPTED:
        lines.append("There is none.")
    for topic in dict.fromkeys(entry.topic for entry in ACCEPTED):
        entries = [entry for entry in ACCEPTED if entry.topic == topic]
        lines += [f"## {topic}", "", *(_unserved_table(entries) if topic == UNSERVED else _table(entries)), ""]
    return "\n".join(lines).rstrip() + "\n"


def _unserved_table(entries: list[Accepted]) -> list[str]:
    """A row for all that is left out for one reason."""
    names: dict[str, list[str]] = {}
    for entry in entries:
        names.setdefault(entry.reason, []).append(entry.name)
    return ["| Reason | APIs |", "|---|---|", *(f"| {reason} | {', '.join(apis)} |" for reason, apis in names.items())]


def _table(entries: list[Accepted]) -> list[str]:
    """One row per difference and reason, with all APIs that it applies to."""
    rows: dict[tuple[str, str], list[str]] = {}
    for entry in entries:
        found = rows.setdefault((entry.api, entry.reason), [])
        if (what := _what(entry)) not in found:
            found.append(what)
    apis: dict[tuple[str, str], list[str]] = {}
    for (api, reason), found in rows.items():
        apis.setdefault(("; ".join(found), reason), []).append("any" if api == "*" else api)
    return ["| API | Difference | Reason |", "|---|---|---|",
            *(f"| {'any' if 'any' in names else ', '.join(names)} | {what} | {reason} |" for (what, reason), names in apis.items())]


# What the last part of a field's name says, for people.
_WORDS = {"ErrorCode": "error code", "ErrorMessage": "error message", "ConfigSource": "source", "LeaderEpoch": "leader epoch", "PartitionSize": "size",
          "HeartbeatIntervalMs": "heartbeat interval", "LastTimestamp": "time of the last batch", "MinVersion": "lowest version", "LogStartOffset": "log start offset", "ReadOnly": "read-only"}


def _what(entry: Accepted) -> str:
    """The field, and what stands there, in words."""
    parts = [part for part in entry.field.replace("]*", "]").split(".") if part not in ("*", "")]
    keyed = [part.split("[=")[1].rstrip("]") for part in entry.field.split("].") if "[=" in part]
    last = parts[-1] if parts else "*"
    if entry.name:
        what = entry.name
    elif entry.field == "(outcome)":
        what = "outcome"
    elif last in _WORDS:
        what = _WORDS[last]
    elif keyed and keyed[-1] not in ("*", ""):
        what = "config entry"
    elif keyed:
        what = "listed entries"
    elif last.startswith("Records["):
        what = "batches"
    else:
        what = "response"
    if keyed and keyed[-1].rstrip("]*"):
        what = f"`{keyed[-1].rstrip(']')}`: {what}"
    sides = [f"{_said(entry, value)} in {broker}" for broker, value in (("Kafka", entry.kafka), ("Weir", entry.weir))
             if value is not ANY]
    return f"{what} ({', '.join(sides)})" if sides else what


def _said(entry: Accepted, value: Any) -> str:
    """A value, in words."""
    if entry.field.endswith("ErrorCode") and isinstance(value, int):
        return errors.ERRORS[value]
    if isinstance(value, bool):
        return "yes" if value else "no"
    return {None: "none", "": "none", "(text)": "present", ABSENT: "absent", "answer": "a response", "silent": "no response",
            "closed": "a disconnect", "(part of a batch)": "truncated"}.get(value, str(value))
