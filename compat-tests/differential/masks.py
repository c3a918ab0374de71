"""What may differ between two brokers that do the same: all of it is here.

Ids, ports and times are replaced by what they stand for; the same id in two places gets the same name, so that which
id stands where is compared. Of texts only whether there is one is compared. Lists without an order of their own are
sorted, long ones with a key become dicts, and what belongs to other sequences is left out of lists of everything.
"""

import hashlib
import re
from dataclasses import dataclass, replace
from typing import Any
from uuid import UUID

from harness import secured

from . import aged, batch
from .connection import Exchange
from .primitives import ZERO_UUID

# Field: what its values are called. Null, empty, zero and -1 stand for themselves.
IDS = {"MemberId": "member", "Leader": "member", "TopicId": "topic id", "ProducerId": "producer id",
       "SessionId": "session", "ClientInstanceId": "client instance", "TokenId": "token", "Hmac": "token's secret"}
UNNAMED_IDS = (None, "", b"", 0, -1, ZERO_UUID)

# Where the broker is and what it calls itself.
OWN = {"Port", "ClusterId", "FinalizedFeaturesEpoch", "ReplicaDirectoryId", "LogDir", "TotalBytes", "UsableBytes",
       "SubscriptionId"}

# API and field: offsets and epochs of the metadata, which each broker keeps in its own way.
OWN_OF = {("DescribeQuorum", "HighWatermark"), ("DescribeQuorum", "LogEndOffset"), ("DescribeQuorum", "LeaderEpoch")}

# Messages for people: only their presence counts.
TEXTS = {"ErrorMessage", "BatchIndexErrorMessage", "AcknowledgeErrorMessage", "Documentation", "StatusDetail"}

# Epochs in which a broker leads: counted from its first, which need not be 0.
EPOCHS = {"LeaderEpoch", "PartitionLeaderEpoch", "Epoch"}
AGED_EPOCHS = EPOCHS | {"CommittedLeaderEpoch"}

# A transaction coordinator's epoch is its broker's own; one that a sequence gives is at least this.
GIVEN_COORDINATOR_EPOCHS = 100

# Wall-clock times. A value from before the run was sent by the sequence and is compared.
CLOCKS = {"LogAppendTimeMs", "Timestamp", "BaseTimestamp", "MaxTimestamp", "LastTimestamp", "LastCaughtUpTimestamp",
          "LastFetchTimestamp", "TransactionStartTimeMs"}
HOUR_MS = 3_600_000
RUN_MS = 24 * HOUR_MS
# Timestamps this close to the start of the run derive from it (`Talk.now`), and are compared as offsets from it.
RELATIVE_MS = 1000 * HOUR_MS
# Offsets within RUN_MS that come from a sequence, not from the broker's clock.
SENT_OFFSETS_MS = range(12 * HOUR_MS, RUN_MS, HOUR_MS)
# Those of a token reach further. Sequences compare how far they are apart.
TOKEN_CLOCKS = {f"{name}Timestamp{unit}" for name in ("Issue", "Expiry", "Max") for unit in ("", "Ms")}

# Longer byte strings are compared by their hash, which keeps the recordings small.
MAX_BYTES = 1024

# In what SCRAM says: the nonce, and the proof that follows from it.
_RANDOM_OF_SCRAM = re.compile(rb"(?<![^,])([rv])=[^,]*")

# API and field of lists that have no order.
UNORDERED = {("JoinGroup", "Members"), ("DescribeGroups", "Members"), ("DescribeGroups", "Groups"),
             ("ListGroups", "Groups"), ("Metadata", "Topics"), ("Metadata", "Brokers"),
             ("ElectLeaders", "ReplicaElectionResults"), ("DescribeLogDirs", "Topics"),
             ("DescribeLogDirs", "Partitions"), ("ListConfigResources", "ConfigResources"),
             ("DescribeProducers", "ActiveProducers"), ("Produce", "Responses"), ("Produce", "PartitionResponses"),
             ("Fetch", "Partitions"), ("ListOffsets", "Topics"), ("ListOffsets", "Partitions"), ("DeleteRecords", "Topics"), ("OffsetForLeaderEpoch", "Partitions"),
             ("OffsetCommit", "Topics"), ("OffsetCommit", "Partitions"), ("OffsetFetch", "Topics"),
             ("OffsetFetch", "Partitions"), ("CreateTopics", "Topics"), ("DeleteTopics", "Responses"), ("CreatePartitions", "Results"),
             ("IncrementalAlterConfigs", "Responses"), ("AlterConfigs", "Responses"), ("DescribeConfigs", "Results"),
             ("DeleteGroups", "Results"), ("AlterReplicaLogDirs", "Partitions"), ("DescribeUserScramCredentials", "Results"),
             ("ListTransactions", "TransactionStates"), ("DescribeTransactions", "Topics"), ("DescribeTransactions", "Partitions"),
             ("AddPartitionsToTxn", "ResultsByPartition"), ("WriteTxnMarkers", "Partitions"), ("TxnOffsetCommit", "Partitions"),
             ("DescribeAcls", "Resources"), ("DescribeAcls", "Acls"), ("DeleteAcls", "MatchingAcls"), ("SaslHandshake", "Mechanisms"),
             ("AlterUserScramCredentials", "Results"), ("DescribeUserScramCredentials", "CredentialInfos"), ("DescribeDelegationToken", "Tokens"),
             *((api, field) for api in ("DescribeClientQuotas", "AlterClientQuotas") for field in ("Entries", "Entity", "Values")),
             ("ListTransactions", "UnknownStateFilters"), ("GetTelemetrySubscriptions", "RequestedMetrics"),
             *(("StreamsGroupHeartbeat", field) for field in ("ActiveTasks", "StandbyTasks", "PartitionsByUserEndpoint", "ActivePartitions",
                                                              "StandbyPartitions")),
             *(("StreamsGroupDescribe", field) for field in ("Groups", "Members", "TopicConfigs", "ClientTags")),
             ("ConsumerGroupHeartbeat", "TopicPartitions"), ("ConsumerGroupHeartbeat", "Partitions"),
             *(("ConsumerGroupDescribe", field) for field in ("Groups", "Members", "SubscribedTopicNames", "TopicPartitions", "Partitions")),
             *((api, field) for api in ("ShareGroupHeartbeat", "ShareGroupDescribe", "ShareFetch", "ShareAcknowledge",
                                        "DescribeShareGroupOffsets", "AlterShareGroupOffsets", "DeleteShareGroupOffsets")
               for field in ("Groups", "Members", "SubscribedTopicNames", "TopicPartitions", "Responses", "Topics", "Partitions")),
             *((api, "Partitions") for api in ("InitializeShareGroupState", "ReadShareGroupState", "WriteShareGroupState",
                                               "DeleteShareGroupState", "ReadShareGroupStateSummary"))}

# API and field of lists that are compared by key: the field that is their key.
KEYED = {("ApiVersions", "ApiKeys"): "ApiKey", ("ApiVersions", "SupportedFeatures"): "Name",
         ("ApiVersions", "FinalizedFeatures"): "Name", ("DescribeConfigs", "Configs"): "Name",
         ("CreateTopics", "Configs"): "Name"}

# Configs whose values are the broker's own.
OWN_CONFIGS = {"advertised.listeners", "listeners", "log.dir", "log.dirs", "controller.quorum.voters",
               "controller.quorum.bootstrap.servers", "controller.listener.names", "metadata.log.dir", "process.roles"}

# Loggers are named after a broker's own code, but for the root.
BROKER_LOGGER = 8

_NAMES = ("Name", "GroupId", "TopicName", "Topic", "ResourceName", "TransactionalId", "User")


@dataclass(frozen=True)
class Run:
    """What masking must know of a run: how names of its topics and groups begin, of all runs' and its own; when the run
    began; the broker's first leader epoch, and those of the topic that was led in several, if it is about that; whether batches are compressed anew."""

    token: str
    prefix: str
    now: int
    first_epoch: int
    epochs: tuple[int, ...]
    recompressed: bool
    # Whether no list of entries has an order: Kafka answers what it allows apart from what it refuses, often from hash tables.
    is_unordered: bool = False


def masked(transcript: list[Exchange], run: Run) -> list[Exchange]:
    """A transcript as it is compared."""
    masks = _Masks(run)
    entries = []
    for exchange in transcript:
        masks.see(exchange.request)
        if exchange.answer is not None:
            answer = _with_news(exchange.request, exchange.answer) if exchange.api == "ShareFetch" else dict(exchange.answer)
            exchange = replace(exchange, answer=masks.message(exchange.api, answer))
        entries.append(exchange)
    return entries


def _with_news(request: dict, answer: dict) -> dict:
    """A ShareFetch's answer without the partitions that have neither records, nor an error, nor acknowledgements to answer: whether
    Kafka names those depends on how far it has come with reading their state."""
    acknowledged = {(topic["TopicId"], part["PartitionIndex"]) for topic in request["Topics"] for part in topic["Partitions"]
                    if part["AcknowledgementBatches"]}
    topics = []
    for topic in answer["Responses"]:
        parts = [part for part in topic["Partitions"] if part["Records"] or part["AcquiredRecords"] or part["ErrorCode"]
                 or part["AcknowledgeErrorCode"] or (topic["TopicId"], part["PartitionIndex"]) in acknowledged]
        if request["BatchSize"] >= request["MaxRecords"]:
            parts = [part | {"AcquiredRecords": _joined(part["AcquiredRecords"])} for part in parts]
        if parts:
            topics.append(topic | {"Partitions": parts})
    return answer | {"Responses": topics}


def _joined(acquired: list[dict]) -> list[dict]:
    """Where a fetch has not asked for smaller ranges, each broker cuts them as it keeps them."""
    ranges: list[dict] = []
    for each in acquired:
        if ranges and (ranges[-1]["LastOffset"] + 1, ranges[-1]["DeliveryCount"]) == (each["FirstOffset"], each["DeliveryCount"]):
            each = each | {"FirstOffset": ranges.pop()["FirstOffset"]}
        ranges.append(each)
    return ranges


class _Masks:
    """The names given so far within one transcript."""

    def __init__(self, run: Run):
        self._run = run
        self._names: dict[str, dict[Any, str]] = {}

    def see(self, request: Any) -> None:
        """Names the topic ids of a request, whose order is the same on both brokers; that of an answer need not be."""
        for value in request.values() if isinstance(request, dict) else request if isinstance(request, list) else ():
            self.see(value)
        if isinstance(request, dict) and isinstance(request.get("TopicId"), UUID):
            self._id("topic id", request["TopicId"])

    def message(self, api: str, message: dict) -> dict:
        if api == "DescribeConfigs" and message.get("Name") in OWN_CONFIGS:
            message = message | {"Value": "(own)", "ConfigSource": "(own)", "Synonyms": "(own)"}
        if api == "DescribeConfigs" and message.get("ResourceType") == BROKER_LOGGER:
            message = message | {"Configs": [each for each in message["Configs"] if each["Name"] == "root"]}
        if str(message.get("Name")).startswith("__"):
            # It is as old as the broker, which may have been restarted.
            message = {key: [part | {"LeaderEpoch": "(own)"} if "LeaderEpoch" in part else part for part in value]
                       if key == "Partitions" else value for key, value in message.items()}
        return {key: self._value(api, key, value) for key, value in message.items()}

    def _value(self, api: str, key: str, value: Any) -> Any:
        if key == "Records" and isinstance(value, bytes):
            value = [self._batch(one) for one in batch.parse(value)]
        if isinstance(value, dict):
            return self.message(api, value)
        if isinstance(value, list):
            return self._list(api, key, value)
        if key in IDS:
            return self._id(IDS[key], value)
        if key == "AuthBytes":
            return _RANDOM_OF_SCRAM.sub(rb"\1=(own)", value)
        if key in TOKEN_CLOCKS and "Token" in api:
            return "(own)" if value > 0 else value
        if key in OWN:
            return "(own)"
        if key in TEXTS:
            return "(text)" if value else value
        if (api, key) in OWN_OF:
            return "(own)" if value > 0 else value
        if key == "CoordinatorEpoch" and 0 <= value < GIVEN_COORDINATOR_EPOCHS:
            return "(own)"
        if key == "LeaderEpoch" and "Share" in api and (value == 0 or api == "ReadShareGroupStateSummary"):
            # There 0 also stands for none; and the coordinator tells what the sequence gave it.
            return value
        if (api, key) == ("StreamsGroupDescribe", "Epoch"):
            # A topology's, and no leader's.
            return value
        if key in AGED_EPOCHS and value in self._run.epochs:
            return f"(epoch {self._run.epochs.index(value)})"
        if key in EPOCHS and isinstance(value, int) and value >= 0:
            return value - self._run.first_epoch
        if isinstance(value, str):
            return value.replace(self._run.prefix, "~")
        if isinstance(value, bytes):
            value = value.replace(self._run.prefix.encode(), b"~")
            return value if len(value) <= MAX_BYTES else f"({len(value)} bytes, SHA-256 {hashlib.sha256(value).hexdigest()})"
        if key in CLOCKS and self._is_relative(value):
            offset = value - self._run.now
            return "(now)" if 0 < offset < RUN_MS and offset not in SENT_OFFSETS_MS else f"(start {offset:+} ms)"
        return value

    def _is_relative(self, timestamp: int) -> bool:
        return abs(timestamp - self._run.now) < RELATIVE_MS

    def _id(self, kind: str, value: Any) -> Any:
        if value in UNNAMED_IDS:
            return value
        names = self._names.setdefault(kind, {})
        return names.setdefault(value, f"({kind} {len(names) + 1})")

    def _list(self, api: str, key: str, values: list) -> Any:
        values = [value for value in values if not self._foreign(api, value)]
        if (api, key) in UNORDERED or self._run.is_unordered and all(isinstance(value, dict) for value in values):
            values = sorted(values, key=self._order)
        if (api, key) in KEYED and all(isinstance(value, dict) for value in values):
            named: dict[str, Any] = {}
            for value in values:
                name = f"={value[KEYED[api, key]]}"
                while name in named:
                    name += " again"
                named[name] = self.message(api, value)
            return named
        return [self.message(api, value) if isinstance(value, dict) else self._value(api, "", value)
                for value in values]

    def _order(self, value: Any) -> str:
        """Sorts elements by what is neither an id nor a text, and by the names of ids that came before."""
        if not isinstance(value, dict):
            return repr(value)
        return repr({key: self._names.get(IDS[key], {}).get(each, "") if key in IDS else each
                     for key, each in value.items() if key not in TEXTS})

    def _foreign(self, api: str, value: Any) -> bool:
        """Whether an element of a list is about another sequence's topic or group, or about what was prepared for others, or the size of what all share."""
        if not isinstance(value, dict):
            return False
        for key in _NAMES:
            name = value.get(key)
            if name in (aged.NAME, aged.GROUP) and not self._run.epochs:
                return True
            if api == "DescribeLogDirs" and isinstance(name, str) and name.startswith("__"):
                return True
            if isinstance(name, str) and (name.startswith(secured.CLIENTS) or (key, name) == ("User", secured.USER)):
                return True
            if isinstance(name, str) and name.startswith(self._run.token) and not name.startswith(self._run.prefix):
                return True
        return False

    def _batch(self, fields: dict[str, Any]) -> Any:
        """A batch with timestamps or a producer id of the broker has a CRC of its own; whether it is right counts."""
        if "PartialBytes" in fields:
            return "(part of a batch)"
        fields = dict(fields)
        if fields.get("Attributes", 0) & batch.LOG_APPEND_TIME or fields.get("ProducerId", -1) >= 0:
            fields["Crc"] = "(own)"
        if self._is_relative(fields.get("MaxTimestamp", -1)):
            fields["Crc"] = "(own)"
        if fields.get("Attributes", 0) & batch.CONTROL and isinstance(fields["Records"], list):
            # A marker's value ends with the coordinator's epoch.
            fields |= {"Payload": "(own)", "Records": [each | {"Value": each["Value"][:-4]} for each in fields["Records"]]}
        if self._run.recompressed:
            fields |= {"Crc": "(own)", "Payload": "(own)", "BatchLength": "(own)"}
        return fields
