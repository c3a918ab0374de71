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
SAYS_WHY = "Weir says what is wrong, where Kafka has no words"

# The section of APIs that are left out.
UNSERVED = "APIs that are not served yet"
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
    *_unserved("a broker by itself has no other to unregister, and no voters to change",
               {64: "UnregisterBroker", 80: "AddRaftVoter", 81: "RemoveRaftVoter"}),
    Accepted("Features", "*", "ApiVersions", "SupportedFeatures[=*]", "Weir names a feature when it serves it", weir=ABSENT),
    Accepted("Features", "*", "ApiVersions", "FinalizedFeatures[=*]", "Weir names a feature when it serves it", weir=ABSENT),
    Accepted("Features", "*", "ApiVersions", "SupportedFeatures[=metadata.version].MinVersion",
             "Weir has no metadata of older formats to read"),
    Accepted("Produce", "batch.bytes_after_compressed[zstd]", "Produce", "Responses[].PartitionResponses[].ErrorCode",
             "Kafka fails on bytes that do not decompress", kafka=-1, weir=87),
    Accepted("Configs of Weir's own", "*", "CreateTopics", "Topics[].Configs[=write.caching]",
             "a setting of Weir's own: whether an answer waits for the disk", kafka=ABSENT),
    Accepted("Configs of Weir's own", "*", "DescribeConfigs", "Results[].Configs[=write.caching*]",
             "a setting of Weir's own: whether an answer waits for the disk", kafka=ABSENT),
    Accepted("Configs of Weir's own", "*", "CreateTopics", "Topics[].Configs[=weir.schema.*]",
             "settings of Weir's own: values can be checked by their schemas", kafka=ABSENT),
    Accepted("Configs of Weir's own", "*", "CreateTopics", "Topics[].Configs[=kv.*]",
             "settings of Weir's own: a topic can be a table", kafka=ABSENT),
    Accepted("Configs of Weir's own", "*", "DescribeConfigs", "Results[].Configs[=kv.*]",
             "settings of Weir's own: a topic can be a table", kafka=ABSENT),
    Accepted("Configs of Weir's own", "*", "DescribeConfigs", "Results[].Configs[=weir.*]",
             "limits of Weir's own", kafka=ABSENT),
    Accepted("Configs of Weir's own", "*", "DescribeConfigs", "Results[].Configs[=queued.max.request.bytes].*",
             "Weir always limits the memory for requests", kafka="-1"),
    *[Accepted("Configs", "*", "DescribeConfigs", f"Results[].Configs[={name}].ReadOnly",
               "Weir opens its listeners once, at its start", kafka=False, weir=True)
      for name in ("listeners", "listener.security.protocol.map")],
    *[Accepted("Configs", "*", "*", f"*[=min.insync.replicas]{field}",
               "Kafka sets it on all brokers for eligible leader replicas (KIP-966), which come later")
      for field in (".ConfigSource", ".Synonyms[]*", "")],
    Accepted("Configs", "topic_config.min_insync_from_broker", "IncrementalAlterConfigs", "Responses[].*",
             "Kafka does not let `min.insync.replicas` be removed from all brokers, for eligible leader replicas (KIP-966)"),
    Accepted("Configs", "topic_config.odd_number[*]", "IncrementalAlterConfigs", "Responses[].*",
             "Weir takes finite numbers in decimal digits; Kafka also takes what else Java reads, such as `0x1p3` and `NaN`"),
    Accepted("Configs", "*", "DescribeConfigs", "Results[].ErrorMessage", SAYS_WHY, kafka="", weir="(text)"),
    *[Accepted("Configs", sequences, api, f"Responses[].{field}", "Weir refuses a broker setting that it does not know; Kafka stores it")
      for sequences, api in (("config_kinds.alter[broker]", "IncrementalAlterConfigs"), ("broker_config.unknown[*]", "*"))
      for field in ("ErrorCode", "ErrorMessage")],
    Accepted("Configs", "config_kinds.alter_all[broker]", "AlterConfigs", "Responses[].ErrorCode",
             "Weir answers the same error as to IncrementalAlterConfigs", kafka=40, weir=42),
    Accepted("Configs", "broker_config.change[metric.reporters]", "IncrementalAlterConfigs", "Responses[].*",
             "Weir refuses plug-ins in Java (`metric.reporters`)"),
    Accepted("Configs", "broker_config.change[log.flush.interval.ms]", "IncrementalAlterConfigs", "Responses[].*",
             "Weir refuses a negative `log.flush.interval.ms`"),
    Accepted("Configs", "broker_config.change[max.connections.per.ip.overrides]", "IncrementalAlterConfigs", "Responses[].*",
             "Weir refuses a limit in `max.connections.per.ip.overrides` without an address"),
    Accepted("Configs", "broker_config.change[log.cleanup.policy]", "IncrementalAlterConfigs", "Responses[].*",
             "Weir accepts a policy that is named twice in `log.cleanup.policy`, as Kafka did before 4.4"),
    *[Accepted("Configs", "*", "*", f"*[=errors.deadletterqueue.{name}].{field}",
               "by default Weir writes dead letters to any topic that the group names, as its earlier release did", kafka, weir)
      for name, kafka, weir, fields in (("group.enable", "false", "true", ("Value",)),
                                        ("topic.name.prefix", "dlq.", "", ("Value", "Synonyms[].Value")))
      for field in fields],
    Accepted("Configs", "alter_configs.twice", "AlterConfigs", "(outcome)",
             "Kafka never answers a request that names a resource twice", kafka="silent", weir="answer"),
    Accepted("Topics", "create_partitions.*", "CreatePartitions", "Results[].ErrorMessage", SAYS_WHY, kafka=None,
             weir="(text)"),
    Accepted("Topics", "limits.auto_created", "Metadata", "Topics[].*",
             "Weir describes a topic that it creates automatically in the same response; Kafka answers UNKNOWN_TOPIC_OR_PARTITION, and "
             "the client asks again", sometimes=True, name="an auto-created topic"),
    *[Accepted("Topics", sequences, "Metadata", field, "Kafka fails on an entry with neither name nor id", kafka=-1)
      for sequences in ("metadata.by_id", "metadata.null_name") for field in ("ErrorCode", "Topics[].ErrorCode")],
    Accepted("Topics", "topic_partitions.name[empty]", "DescribeTopicPartitions", "Topics[].*", "Kafka fails on an empty name"),
    Accepted("Topics", "topic_partitions.cursor[max]", "DescribeTopicPartitions", "*",
             "Kafka counts on from the largest partition number to negative ones"),
    Accepted("Topics", "limits.deletion_disabled", "DeleteTopics", "Responses[].ErrorMessage", SAYS_WHY, kafka=None,
             weir="(text)", sometimes=True),
    Accepted("Groups", "group_members.first_has_nothing[no_*]", "DescribeGroups", "Groups[].*",
             "in Weir a member that is refused leaves no empty group behind"),
    Accepted("Groups", "*", "ConsumerGroupHeartbeat", "HeartbeatIntervalMs",
             "Weir asks a member that has just joined, or waits for partitions, to come back sooner "
             "(`weir.group.settling.heartbeat.interval.ms`)", weir=500),
    Accepted("Groups", "*", "StreamsGroupHeartbeat", "HeartbeatIntervalMs",
             "Weir asks a member that has just joined, or waits for tasks, to come back sooner", weir=500),
    Accepted("Groups", "streams_state.others[not_ready]", "ListGroups", "Groups[]",
             "Kafka's filter finds groups that are `NotReady` only as `not_ready`, which its own client does not send", kafka=ABSENT),
    Accepted("Groups", "streams.epochs", "StreamsGroupHeartbeat", "*Tasks",
             "Weir tells a member its tasks until it says that it has them: an answer may be lost", kafka=None),
    *[Accepted("Groups", "streams.malformed_topology", "StreamsGroupHeartbeat", field,
               "Kafka fails on a topology with a negative number, an id that stands twice, or an index beyond its list", kafka, weir)
      for field, kafka, weir in (("ErrorCode", -1, 130), ("ErrorMessage", None, "(text)"))],
    Accepted("Groups", "consumer_state.looks[*]", "OffsetFetch", "Groups[].ErrorCode",
             "Kafka fails on a member epoch without a member id", kafka=-1, weir=25),
    Accepted("Groups", "coordinator.kind[*]", "FindCoordinator", "Coordinators[].ErrorMessage", SAYS_WHY,
             kafka="", weir="(text)"),
    Accepted("Groups", "group_members.rebalance_timeouts[*]", "SyncGroup", "*",
             "with a rebalance timeout of 0 it is a race whether the member comes in time"),
    *[Accepted("Share groups", "*", api, "*ErrorMessage", SAYS_WHY, kafka=None, weir="(text)", name="error message")
      for api in ("ShareFetch", "ShareAcknowledge")],
    Accepted("Share groups", "share_state.coordinator", "FindCoordinator", "Coordinators[].ErrorMessage", SAYS_WHY, kafka="", weir="(text)"),
    Accepted("Share groups", "*", "ShareGroupHeartbeat", "HeartbeatIntervalMs",
             "Weir asks a member that waits for partitions to come back sooner (`weir.group.settling.heartbeat.interval.ms`)", weir=500),
    Accepted("Share groups", "share_offsets.describe_nothing", "DescribeShareGroupOffsets", "Groups[].*",
             "Kafka fails on a negative partition, a topic without partitions and an empty group id; Weir knows no offset there"),
    Accepted("Share groups", "share_offsets.all_accepted", "DescribeShareGroupOffsets", "Groups[].Topics[].Partitions[].StartOffset",
             "Weir stores the start offset to which an acknowledgement leads; Kafka the one before it", kafka=0, weir=3, name="start offset"),
    Accepted("Share groups", "share_record.odd_limits", "ShareFetch", "ErrorCode", "Kafka fails on an unknown acquire mode", kafka=-1, weir=42),
    Accepted("Share groups", "share_start.isolation[read_committed]", "ShareFetch", "Responses[].Partitions[].Records[]*",
             "Weir sends only batches of which something is acquired; Kafka also those between them, aborted ones too"),
    Accepted("Share groups", "share_start.deleted_records[*]", "ShareFetch", "Responses[].Partitions[].AcquiredRecords[].FirstOffset",
             "Weir delivers no record that was deleted; Kafka may begin with the batch in which the log starts", kafka=4, weir=5,
             name="first offset"),
    Accepted("Share groups", "share_record.scattered", "ShareFetch", "Responses[].Partitions[].AcquiredRecords[]",
             "of records that come back, Weir stops at the first gap behind `MaxRecords`; Kafka goes on to the end of what it first "
             "delivered together", weir=ABSENT, name="more records than were asked for"),
    Accepted("Share groups", "share_session.without_state", "ShareAcknowledge", "Responses[].Partitions[].ErrorCode",
             "the partition is there, but its leader has locked nothing in it for the group", kafka=3, weir=121),
    Accepted("Share groups", "share_state.*", "ReadShareGroupStateSummary", "Results[].Partitions[].DeliveryCompleteCount",
             "Weir stores the count of the last write; Kafka the highest one at the same start offset", name="completed deliveries"),
    Accepted("Share groups", "*", "ReadShareGroupStateSummary", "Results[].Partitions[].LeaderEpoch",
             "no leader has read the state yet", kafka=0, weir=-1),
    Accepted("Share groups", "share_state.*epochs", "*", "Results[].Partitions[].*",
             "in requests for share state Weir accepts an epoch of -1, as Kafka did before 4.4"),
    Accepted("Share groups", "share_state.late_read", "ReadShareGroupState", "Results[].Partitions[].*",
             "an initialization forgets the last leader's epoch; Kafka stores none either, but goes on fencing by it until its coordinator moves"),
    Accepted("Transactions", "transaction.stale_init", "DescribeTransactions", "TransactionStates[].*",
             "in Weir a fenced producer that asks for a new epoch does not abort its successor's transaction"),
    *[Accepted("Transactions", f"transaction_states.end[{state}]", "EndTxn", "*",
               "Weir fences a producer of version 2 that an older client has followed; Kafka takes its request for a repeat")
      for state in ("committed", "aborted")],
    Accepted("Transactions", "random.*", "Fetch", "Responses[].Partitions[].AbortedTransactions[]",
             "Kafka also names aborted transactions that begin behind the records which it returns", weir=ABSENT, sometimes=True),
    *[Accepted("Transactions", "*", api, field, "of checks that it sends to the coordinator together, Kafka answers all as if they were "
               "of the first one's version", kafka=kafka, weir=weir, sometimes=True)
      for api, field in (("Produce", "Responses[].PartitionResponses[].ErrorCode"), ("TxnOffsetCommit", "Topics[].Partitions[].ErrorCode"))
      for kafka, weir in ((48, 120), (120, 48))],
    *_secured("Logins", [
        ("login.bearer_challenge", "SaslAuthenticate", "*", "Weir refuses a bad bearer token at once; Kafka first sends a challenge, which some "
         "clients take for a success"),
        ("login.bearer_message[basic]", "SaslAuthenticate", "(outcome)", SAYS_WHY, "closed", "answer"),
        ("login.again[unknown_mechanism]", "SaslHandshake", "(outcome)", SAYS_WHY, "closed", "answer"),
        *((sequences, api, "(outcome)", "in the midst of a login Weir closes at any other request; Kafka first answers ILLEGAL_SASL_STATE", "answer", "closed")
          for sequences, api in (("login.order[request_in_between]", "Metadata"), ("login.again_unfinished", "Metadata"),
                                 ("login.order[versions_in_between]", "ApiVersions"))),
        ("delegation.run_out", "ExpireDelegationToken", "*", "asked to end a token at once that has run out, Weir says that it has"),
        ("login.order[versions_twice]", "*", "(outcome)", "before a login Weir answers ApiVersions more than once", "closed", "answer"),
        *(("credentials.set[no_password]", "AlterUserScramCredentials", f"Results[].{field}", "Kafka fails on an empty password", kafka, weir)
          for field, kafka, weir in (("ErrorCode", -1, 93), ("ErrorMessage", None, "(text)")))]),
    *_secured("ACLs", [("rules.create[no_host]", "*", "*", "Weir stores an ACL with an empty host, which matches no client, as Kafka "
                        "did before 4.4")]),
    *_secured("Quotas", [
        ("client_quotas.value[endless]", "*ClientQuotas", "Entries[]*", "Weir takes only finite quotas"),
        ("client_quotas.entity_twice", "DescribeClientQuotas", "Entries[]", "of an entity that a request names twice Weir changes nothing; Kafka "
         "refuses it, too, but takes its first entry", ANY, ABSENT),
        ("client_quotas.fetch", "Fetch", "Responses[]", "the fetch that goes over the quota gets its records from Weir, and then pauses; Kafka throws "
         "them away", ABSENT),
        ("client_quotas.mutations", "CreateTopics", "Topics[].ErrorMessage", SAYS_WHY, None, "(text)")]),
    # The authorization matrix meets these, too. None is about who may do what.
    *_secured("Configs", [("authorization.*", api, "Responses[].ErrorMessage", SAYS_WHY, None, "(text)")
                          for api in ("AlterConfigs", "IncrementalAlterConfigs")]),
    *_secured("Topics", [("authorization.*", "CreatePartitions", "Results[].ErrorMessage", SAYS_WHY, None, "(text)")]),
    *_secured("Cluster", [("authorization.*", "DescribeQuorum", "Nodes[].Listeners[].Name", "a broker by itself has no listener for other nodes")]),
    *_secured("Share groups", [("authorization.*", "ShareAcknowledge", "Responses[].Partitions[].ErrorCode",
                                "the partition is there, but its leader has locked nothing in it for the group", 3, 121)]),
    Accepted("Fetch", "authorization.matrix[Fetch,follower]", "Fetch", "Responses[].Partitions[].CurrentLeader",
             "Weir's replicas do not fetch, so it names no leader to one that does", weir=ABSENT, sometimes=True, name="the leader"),
    Accepted("Frames", "frame.not_utf8[*]", "FindCoordinator", "(outcome)",
             "Weir takes a string that is not UTF-8 for a malformed request; Kafka replaces its bytes with U+FFFD", kafka="answer", weir="closed"),
    Accepted("Frames", "frame.client_id[bytes]", "DescribeCluster", "(outcome)",
             "Weir takes a string that is not UTF-8 for a malformed request; Kafka replaces its bytes with U+FFFD", kafka="answer", weir="closed"),
    Accepted("Frames", "frame.*_count[*]", "Metadata", "(outcome)",
             "Weir takes a negative count for a malformed request; Kafka takes it for null", kafka="answer", weir="closed"),
    Accepted("Cluster", "quorum.describe", "DescribeQuorum", "Nodes[].Listeners[].Name",
             "a broker by itself has no listener for other nodes"),
    Accepted("Cluster", "elect_leaders.all", "ElectLeaders", "ReplicaElectionResults[].*",
             "Weir orders topics by name; Kafka's order is that of a hash table", sometimes=True),
    Accepted("Cluster", "log_dirs.all", "DescribeLogDirs", "Results[].Topics[].Partitions[].PartitionSize",
             "Weir writes the metadata of groups less often", sometimes=True),
    Accepted("Produce", "*", "Produce", "Responses[].PartitionResponses[].ErrorMessage", SAYS_WHY,
             kafka=None, weir="(text)"),
    Accepted("Produce", "batch.field[codec_*]", "Produce", "Responses[].PartitionResponses[].LogStartOffset",
             "Kafka fails on an unknown codec", kafka=-1, weir=0),
    Accepted("Produce", "batch.record[offset_*]", "Fetch", "Responses[].Partitions[].Records[].*",
             "Weir corrects offset deltas that do not fit the batch; Kafka stores them"),
    Accepted("Produce", "batch.record_compressed[offset_*]", "Produce", "Responses[].PartitionResponses[].ErrorCode",
             "Kafka fails on offset deltas that do not fit", kafka=-1, weir=87),
    Accepted("Produce", "batch.record_compressed[length_*]", "*", "*",
             "Weir refuses a record whose length is wrong; Kafka stores it"),
    Accepted("Produce", "batch.bytes_after_compressed[*]", "*", "*", "Weir refuses bytes behind the last record; Kafka stores them"),
    Accepted("Producers", "*", "DescribeProducers", "Topics[].Partitions[].ActiveProducers[].LastTimestamp",
             "Weir tells when the last batch was appended; Kafka tells the time that the producer gave it"),
    Accepted("Produce", "produce.null_records", "Produce", "(outcome)",
             "Kafka fails on null records and never answers", kafka="silent"),
    Accepted("Produce", "batch.field[codec_*]", "Produce", "Responses[].PartitionResponses[].ErrorCode",
             "Kafka fails on an unknown codec", kafka=-1, weir=76),
    Accepted("Produce", "batch.not_compressed[*]", "Produce", "Responses[].PartitionResponses[].ErrorCode",
             "Kafka fails on bytes that do not decompress", kafka=-1, weir=87),
    Accepted("Produce", "batch.field[length_max]", "Produce", "Responses[].PartitionResponses[].ErrorCode",
             "Kafka fails on a length beyond the request", kafka=-1, weir=87),
    Accepted("Fetch", "*", "Fetch", "Responses[].Partitions[].Records[]",
             "Kafka fills the size that was asked for with the first bytes of a batch, which clients throw away",
             kafka="(part of a batch)", weir=ABSENT),
    Accepted("Fetch", "session.wrong_id[max]", "Fetch", "*",
             "Kafka fails on the largest session id; to Weir it is an unknown session"),
    Accepted("Fetch", "session.mixed_versions", "Fetch", "*",
             "Kafka fails when a session of version 12 or later goes on in an older version"),
    Accepted("ListOffsets", "list_offsets.deleted", "ListOffsets", "Topics[].Partitions[].*",
             "Weir tells the newest record that can be read; Kafka may tell one that was deleted"),
    Accepted("Fetch", "session.deleted_topic", "Fetch", "Responses[].Partitions[].*",
             "Weir answers UNKNOWN_TOPIC_ID for a deleted topic in a session, too"),
    Accepted("Fetch", "fetch.*bytes[*", "Fetch", "Responses[].Partitions[].*",
             "Kafka fails on a negative size; Weir takes it for 0"),
    *TIERED_DEVIATIONS,
    _tiered("tiered.all_remote", "ListOffsets", "max_timestamp.LeaderEpoch", "Weir finds the largest timestamp (-3) in both tiers; Kafka "
            "looks only at local segments", -1, 0, name="leader epoch if nothing is local"),
    *[_tiered("tiered.*", "ListOffsets", f"{field}.LeaderEpoch", "the log start (-2) and the local log start (-4) never wait for the "
              "store, so their epoch may be unknown", weir=-1) for field in ("earliest", "earliest_local")],
]


def page() -> str:
    """DIFFERENCES.md."""
    lines = ["# Where Weir differs from Kafka", "",
             "Generated from `differential/differences.py`: every difference from Apache Kafka 4.4.0 that the request",
             "sequences find and that is meant to be. Any other one fails the tests.", ""]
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
    return ["| why | APIs |", "|---|---|", *(f"| {reason} | {', '.join(apis)} |" for reason, apis in names.items())]


def _table(entries: list[Accepted]) -> list[str]:
    """A row for all that differs in the answers of one API for one reason."""
    rows: dict[tuple[str, str], list[str]] = {}
    for entry in entries:
        found = rows.setdefault((entry.api, entry.reason), [])
        if (what := _what(entry)) not in found:
            found.append(what)
    return ["| API | what differs | why |", "|---|---|---|",
            *(f"| {'any' if api == '*' else api} | {'; '.join(what)} | {reason} |".replace("\\|", "|")
              for (api, reason), what in rows.items())]


# What the last part of a field's name says, for people.
_WORDS = {"ErrorCode": "error code", "ErrorMessage": "error message", "ConfigSource": "source", "LeaderEpoch": "leader epoch", "PartitionSize": "size",
          "HeartbeatIntervalMs": "heartbeat interval", "LastTimestamp": "time of the last batch", "MinVersion": "lowest version", "LogStartOffset": "log start offset", "ReadOnly": "whether it needs a restart"}


def _what(entry: Accepted) -> str:
    """The field, and what stands there, in words."""
    parts = [part for part in entry.field.replace("]*", "]").split(".") if part not in ("*", "")]
    keyed = [part.split("[=")[1].rstrip("]") for part in entry.field.split("].") if "[=" in part]
    last = parts[-1] if parts else "*"
    if entry.name:
        what = entry.name
    elif entry.field == "(outcome)":
        what = "whether it is answered"
    elif last in _WORDS:
        what = _WORDS[last]
    elif keyed and keyed[-1] not in ("*", ""):
        what = "what is said of it"
    elif keyed:
        what = "what is listed"
    elif last.startswith("Records["):
        what = "batches"
    else:
        what = "the answer"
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
    return {None: "none", "": "none", "(text)": "a sentence", ABSENT: "absent", "answer": "an answer", "silent": "never",
            "closed": "the connection is closed", "(part of a batch)": "a part of one"}.get(value, str(value))
