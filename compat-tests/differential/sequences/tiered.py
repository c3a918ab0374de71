"""Tiered storage, with a folder as the store.

Brokers cut remote segments differently, so a Fetch is compared only if it returns a single batch. Longer reads are compared by
the batches that a consumer would deliver.
"""

import time
from pathlib import Path
from typing import Any, Callable

from .. import aged, batch, bodies
from ..batch import BASE_TIMESTAMP as BASE
from ..batch import Record
from ..bodies import Topic
from ..connection import ANSWER, Answer, Exchange
from ..schema import Message
from ..sequence import sequence
from ..talk import WAIT_SECONDS, Talk, Unready
from ..transactional import Transactional

ON = {"remote.storage.enable": "true"}
# A segment holds two batches of three records. Their timestamps are years old, but within `segment.ms`.
TIERED = ON | {"internal.segment.bytes": "1000", "segment.ms": str(10**13), "file.delete.delay.ms": "100"}
SPECIAL = {"latest": -1, "earliest": -2, "max_timestamp": -3, "earliest_local": -4, "latest_tiered": -5, "earliest_pending": -6}
# Each batch's first timestamp, after BASE. They are not sorted, and the largest is in the second segment.
TIMES = (100, 200, 150, 900, 300, 400, 500)
LATER_TIMES = (600, 700, 800, 1000)
# After these batches, three segments are closed.
ACTIVE, END = 18, 21
# For something that must not happen: five task intervals.
QUIET_SECONDS = 1.0
REQUEST_TIMED_OUT = 7


@sequence("tiered.not_enabled")
def not_enabled(t: Talk) -> None:
    topic = t.topic(configs=TIERED | {"remote.storage.enable": "false", "local.retention.bytes": "1"})
    _write(t, topic)
    t.pause(QUIET_SECONDS)
    _look(t, topic)


@sequence("tiered.before_upload")
def before_upload(t: Talk) -> None:
    """The active segment is not uploaded."""
    topic = t.topic(configs=TIERED)
    _write(t, topic, TIMES[:2])
    t.pause(QUIET_SECONDS)
    _look(t, topic)
    _delete_records(t, topic, 2)
    _offsets(t, topic, ("earliest", "earliest_local", "latest_tiered", "earliest_pending"))


@sequence("tiered.idle_segment")
def idle_segment(t: Talk) -> None:
    """Weir uploads an active segment after `segment.ms`. Kafka first needs an append."""
    topic = t.topic(configs=TIERED | {"segment.ms": "100"})
    _write(t, topic, TIMES[:1])
    t.pause(QUIET_SECONDS)
    if t.target.kind == "weir":
        _await_offset(t, topic, "latest_tiered", 2)
    _note(t, "ListOffsets", {"latest_tiered": {"Offset": _offset(t, topic, bodies.LATEST_TIERED)["Offset"]}})


@sequence("tiered.uploaded")
def uploaded(t: Talk) -> None:
    """Records are in both tiers."""
    _look(t, _uploaded(t))


@sequence("tiered.offloaded")
def offloaded(t: Talk) -> None:
    """Only the active segment is local."""
    topic = _offloaded(t)
    _look(t, topic)
    for offset in (0, 1, 5, 6, ACTIVE - 1, ACTIVE, END, END + 1):
        _fetch_one(t, topic, offset)
    _read(t, topic, 7)
    t.send("OffsetForLeaderEpoch", _epoch_end(topic, t.leader_epoch(topic)))


@sequence("tiered.all_remote")
def all_remote(t: Talk) -> None:
    """`local.retention.ms` rolls an idle segment, so the local log becomes empty."""
    topic = t.topic(configs=TIERED)
    _write(t, topic)
    _alter(t, topic, {"local.retention.ms": "1"})
    _await_offset(t, topic, "earliest_local", END)
    _look(t, topic)
    t.send("OffsetForLeaderEpoch", _epoch_end(topic, t.leader_epoch(topic)))


@sequence("tiered.fetch", api="Fetch", versions="ends")
def fetch(t: Talk) -> None:
    """The first Fetch below the local log gets records, even though it asks not to wait."""
    _fetch_one(t, _offloaded(t), 4)


@sequence("tiered.several_partitions")
def several_partitions(t: Talk) -> None:
    """One request reads remote records of two partitions."""
    topic = t.topic(partitions=2, configs=TIERED | {"local.retention.bytes": "1"})
    for partition in (0, 1):
        _write(t, topic, partition=partition)
    for partition in (0, 1):
        _await_offset(t, topic, "earliest_local", ACTIVE, partition)
    body = bodies.fetch(topic, {0: 0, 1: 6}, partition_bytes=len(_batch(topic, 0)))
    t.send_until(lambda answer: all(part["Records"] for part in answer["Responses"][0]["Partitions"]), "Fetch", body)


@sequence("tiered.transactions")
def transactions(t: Talk) -> None:
    """An open transaction holds back the upload. An aborted one is filtered, although its marker is in a later segment."""
    topic = t.topic(configs=TIERED | {"local.retention.bytes": "1"})
    long, short = (Transactional(t, t.name(name), compared=False).init() for name in ("long", "short"))
    _write(t, topic, TIMES[:2])
    long.write(topic, count=20)
    for commits in (False, True):
        short.write(topic, count=2)
        short.end(commits)
    _write(t, topic, TIMES[:4])
    _await_offset(t, topic, "latest_tiered", 5)
    t.pause(QUIET_SECONDS)
    _offsets(t, topic, ("latest_tiered",))
    _read(t, topic, 0, isolation=1)
    long.write(topic, count=2)
    long.end(False)
    _write(t, topic, TIMES[:3])
    _alter(t, topic, {"local.retention.ms": "1"})
    _await_offset(t, topic, "earliest_local", _offset(t, topic, -1)["Offset"])
    for start, isolation in ((0, 0), (0, 1), (10, 1), (27, 1), (44, 1)):
        _read(t, topic, start, isolation)
    _read(t, topic, 0, isolation=1, partition_bytes=1)


@sequence("tiered.delete_records", cases={"inside_batch": 4, "between_segments": 6, "second_segment": 10})
def delete_records(t: Talk, start: int) -> None:
    topic = _offloaded(t)
    _delete_records(t, topic, start)
    _offsets(t, topic, ("earliest", "earliest_local", "latest_tiered", "earliest_pending"))
    _by_time(t, topic)
    _fetch_one(t, topic, start - 1)
    _fetch_one(t, topic, start)
    _read(t, topic, start)


@sequence("tiered.delete_records_into_local")
def delete_records_into_local(t: Talk) -> None:
    """The local log start is never below the log start."""
    topic = _offloaded(t)
    _delete_records(t, topic, ACTIVE + 1)
    _offsets(t, topic, ("earliest", "earliest_local"))
    _fetch_one(t, topic, 0)
    _read(t, topic, ACTIVE + 1)
    _await_no_objects(t, topic)


@sequence("tiered.retention")
def retention(t: Talk) -> None:
    """`retention.ms` removes records from both tiers."""
    topic = _offloaded(t)
    _alter(t, topic, {"retention.ms": "1000"})
    _await_offset(t, topic, "earliest", END)
    _fetch_one(t, topic, 0)
    _await_no_objects(t, topic)


@sequence("tiered.missing_object")
def missing_object(t: Talk) -> None:
    """The consumer gets an error, and never skips. DeleteRecords lets it continue."""
    topic = _offloaded(t)
    files = _objects(t, topic)
    if not files:
        raise Unready("no object in the store has the topic's records")
    for file in files:
        file.unlink()
    answer = t.ask_until(lambda answer: _fetched(answer)["ErrorCode"] or _fetched(answer)["Records"], "Fetch", bodies.fetch(topic, {0: 0}))
    _note(t, "Fetch", {"missing": {"ErrorCode": _fetched(answer)["ErrorCode"], "Bytes": len(_fetched(answer)["Records"] or b"")}})
    [found] = t.ask("ListOffsets", bodies.list_offsets(topic, [0], BASE + 101) | {"TimeoutMs": 2000})["Topics"][0]["Partitions"]
    _note(t, "ListOffsets", {"Fails": found["ErrorCode"] != 0, "Offset": found["Offset"]})
    _offsets(t, topic, ("earliest", "earliest_local"))
    _delete_records(t, topic, ACTIVE)
    _read(t, topic, ACTIVE)


@sequence("tiered.disable")
def disable(t: Talk) -> None:
    """Disabling deletes the remote records. Tiering can then be enabled again."""
    topic = _offloaded(t)
    _alter(t, topic, {"remote.storage.enable": "false", "remote.log.delete.on.disable": "true"})
    _await_offset(t, topic, "earliest", ACTIVE)
    _await_no_objects(t, topic)
    _look(t, topic, ACTIVE)
    _fetch_one(t, topic, 0)
    _alter(t, topic, ON)
    _write(t, topic, LATER_TIMES)
    _await_offset(t, topic, "earliest_local", ACTIVE + 12)
    _look(t, topic, ACTIVE)


@sequence("tiered.copy_disable")
def copy_disable(t: Talk) -> None:
    """Remote records stay readable while uploads are suspended."""
    topic = _offloaded(t)
    _alter(t, topic, {"remote.log.copy.disable": "true", "local.retention.bytes": "-2"})
    t.pause(QUIET_SECONDS)
    _write(t, topic, LATER_TIMES)
    t.pause(QUIET_SECONDS)
    _look(t, topic)
    _alter(t, topic, {"remote.log.copy.disable": "false"})
    _await_offset(t, topic, "latest_tiered", ACTIVE + 11)
    _offsets(t, topic)


@sequence("tiered.copy_lag")
def copy_lag(t: Talk) -> None:
    """A segment is uploaded once enough newer bytes follow it."""
    topic = t.topic(configs=TIERED | {"remote.copy.lag.ms": "-1", "remote.copy.lag.bytes": "1500"})
    _write(t, topic)
    _await_offset(t, topic, "latest_tiered", 5)
    t.pause(QUIET_SECONDS)
    _offsets(t, topic, ("latest_tiered",))


@sequence("tiered.aged")
def several_epochs(t: Talk) -> None:
    """Tiering is enabled on an existing topic. Its leader epochs are still known after the local segments are gone."""
    topic = aged.topic(t)
    _alter(t, topic, ON | {"local.retention.ms": "1"})
    _await_offset(t, topic, "earliest_local", sum(aged.GROWTH[0]))
    for age in range(aged.PHASES):
        t.send_until(lambda answer: answer["Topics"][0]["Partitions"][0]["ErrorCode"] == 0, "OffsetForLeaderEpoch",
                     _epoch_end(topic, t.epoch(age)))
        body = bodies.list_offsets(topic, [0], BASE + age * aged.PHASE_MS)
        t.send_until(lambda answer: _is_comparable(t, answer), "ListOffsets", body)
    t.send("Fetch", bodies.fetch(topic, {0: 4}, LastFetchedEpoch=t.epoch(0), partition_bytes=1))
    _offsets(t, topic, ("earliest", "latest_tiered"))
    _read(t, topic, 0)


CONFIGS = {
    "local_ms": "retention.ms=1000 local.retention.ms=1001",
    "local_ms_equal": "retention.ms=1000 local.retention.ms=1000",
    "local_ms_unlimited": "retention.ms=1000 local.retention.ms=-1",
    "local_bytes": "retention.bytes=1000 local.retention.bytes=1001",
    "local_bytes_unlimited": "retention.bytes=1000 local.retention.bytes=-1",
    "both_unlimited": "retention.ms=-1 local.retention.ms=-1",
    "bytes_before_ms": "retention.ms=1 local.retention.ms=2 retention.bytes=1 local.retention.bytes=2",
    "copy_disable": "remote.log.copy.disable=true",
    "copy_disable_ms": "remote.log.copy.disable=true local.retention.ms=1000",
    "copy_disable_bytes": "remote.log.copy.disable=true local.retention.bytes=1000",
    "copy_disable_equal": "remote.log.copy.disable=true local.retention.bytes=1000 retention.bytes=1000",
    "lag_ms": "local.retention.ms=1000 remote.copy.lag.ms=1001",
    "lag_ms_equal": "local.retention.ms=1000 remote.copy.lag.ms=1000",
    "lag_bytes": "retention.bytes=1000 remote.copy.lag.bytes=1001",
    "lag_unlimited": "remote.copy.lag.ms=99999999999 remote.copy.lag.bytes=99999999999",
    "no_cleanup": "cleanup.policy=",
}


@sequence("tiered.config", cases=CONFIGS)
def config(t: Talk, text: str) -> None:
    """The same values at creation, on a tiered topic, and on a topic that is tiered later."""
    values = dict(pair.split("=") for pair in text.split())
    _note(t, "CreateTopics", _outcome(t.ask("CreateTopics", bodies.create_topic(t.name("new"), configs=ON | values))["Topics"][0]))
    _try_alter(t, t.topic("tiered", configs=ON), values)
    _try_alter(t, t.topic("plain", configs=values), ON)


@sequence("tiered.config_disable", cases={"refused": {}, "deletes": {"remote.log.delete.on.disable": "true"}})
def config_disable(t: Talk, values: dict[str, str]) -> None:
    _try_alter(t, t.topic("false", configs=ON), values | {"remote.storage.enable": "false"})
    _try_alter(t, t.topic("unset", configs=ON | values), {"remote.storage.enable": None}, bodies.DELETE)
    configs = [{"Name": key, "Value": value} for key, value in values.items()]
    body = {"Resources": [{"ResourceType": bodies.TOPIC, "ResourceName": t.topic("omitted", configs=ON).name, "Configs": configs}]}
    _note(t, "AlterConfigs", _outcome(t.ask("AlterConfigs", body)["Responses"][0]))


@sequence("tiered.compacted")
def compacted(t: Talk) -> None:
    compact = {"cleanup.policy": "compact"}
    created = t.ask("CreateTopics", bodies.create_topic(t.name("new"), configs=ON | compact))["Topics"][0]
    _note(t, "CreateTopics", {"ErrorCode": created["ErrorCode"]})
    for step, before, change in (("enable", compact, ON), ("add_compact", ON, compact)):
        answer = t.ask("IncrementalAlterConfigs", bodies.alter_config(bodies.TOPIC, t.topic(step, configs=before).name, change))
        _note(t, "IncrementalAlterConfigs", {step: {"ErrorCode": answer["Responses"][0]["ErrorCode"]}})


# Preparation, which is not compared


def _uploaded(t: Talk) -> Topic:
    topic = t.topic(configs=TIERED)
    _write(t, topic)
    _await_offset(t, topic, "latest_tiered", ACTIVE - 1)
    return topic


def _offloaded(t: Talk) -> Topic:
    topic = _uploaded(t)
    _alter(t, topic, {"local.retention.bytes": "1"})
    _await_offset(t, topic, "earliest_local", ACTIVE)
    return topic


def _batch(topic: Topic, after_base: int) -> bytes:
    return batch.build([Record(_value(topic), timestamp_delta=delta) for delta in range(3)], base_timestamp=BASE + after_base)


def _value(topic: Topic) -> bytes:
    """Identifies the topic's records in the store, whatever its layout. The run's token is left out."""
    return f"record of {topic.name.partition('-')[2]}".encode().ljust(100, b".")


def _write(t: Talk, topic: Topic, times: tuple[int, ...] = TIMES, partition: int = 0) -> None:
    for after_base in times:
        t.fill(topic, partition, data=_batch(topic, after_base))


def _alter(t: Talk, topic: Topic, values: dict[str, str]) -> None:
    [result] = t.ask("IncrementalAlterConfigs", bodies.alter_config(bodies.TOPIC, topic.name, values))["Responses"]
    if result["ErrorCode"]:
        raise Unready(f"IncrementalAlterConfigs answers {result}")
    t.settle()


def _offset(t: Talk, topic: Topic, timestamp: int, partition: int = 0) -> Message:
    body = bodies.list_offsets(topic, [partition], timestamp)
    return t.ask_until(lambda answer: _is_comparable(t, answer), "ListOffsets", body)["Topics"][0]["Partitions"][0]


def _is_comparable(t: Talk, offsets: Answer) -> bool:
    """Kafka occasionally lets a lookup in a healthy store time out. Weir must not."""
    return t.target.kind != "kafka" or offsets["Topics"][0]["Partitions"][0]["ErrorCode"] != REQUEST_TIMED_OUT


def _await_offset(t: Talk, topic: Topic, name: str, offset: int, partition: int = 0) -> None:
    _await(f"{name} to reach {offset}", lambda: _offset(t, topic, SPECIAL[name], partition)["Offset"] >= offset)


def _objects(t: Talk, topic: Topic) -> list[Path]:
    """The files in the store that contain records of the topic."""
    store = Path(t.ask("DescribeLogDirs", {"Topics": []})["Results"][0]["LogDir"]).with_name("store")
    while True:
        try:
            return [file for file in store.rglob("*") if file.is_file() and _value(topic) in file.read_bytes()]
        except FileNotFoundError:
            # The broker deleted something during the listing.
            continue


def _await_no_objects(t: Talk, topic: Topic) -> None:
    _await("the deletion of the topic's objects", lambda: not _objects(t, topic))


def _await(what: str, is_done: Callable[[], bool]) -> None:
    end = time.monotonic() + WAIT_SECONDS
    while not is_done():
        if time.monotonic() > end:
            raise Unready(f"timed out waiting for {what}")
        time.sleep(0.1)


def _fetched(answer: Message) -> Message:
    return answer["Responses"][0]["Partitions"][0]


def _epoch_end(topic: Topic, epoch: int) -> Message:
    return {"ReplicaId": -1, "Topics": [{"Topic": topic.name, "Partitions": [{"Partition": 0, "CurrentLeaderEpoch": -1, "LeaderEpoch": epoch}]}]}


# Observations, which are compared


def _note(t: Talk, api: str, found: dict[str, Any]) -> None:
    """Adds a summary of answers to the transcript. `differences.py` refers to its keys."""
    t.transcript.append(Exchange(api, t.at(api), None, ANSWER, found))


def _look(t: Talk, topic: Topic, start: int = 0) -> None:
    _offsets(t, topic)
    _by_time(t, topic)
    _read(t, topic, start)
    t.send("DescribeLogDirs", {"Topics": [{"Topic": topic.name, "Partitions": [0]}]})


def _offsets(t: Talk, topic: Topic, names: tuple[str, ...] = tuple(SPECIAL)) -> None:
    _note(t, "ListOffsets", {name: _offset(t, topic, SPECIAL[name]) for name in names})


def _by_time(t: Talk, topic: Topic) -> None:
    _note(t, "ListOffsets", {f"time_{after}": _offset(t, topic, BASE + after) for after in (0, 101, 151, 202, 203, 501, 902, 903)})


def _fetch_one(t: Talk, topic: Topic, offset: int) -> None:
    t.send("Fetch", bodies.fetch(topic, {0: offset}, partition_bytes=1))


def _read(t: Talk, topic: Topic, offset: int, isolation: int = 0, partition_bytes: int = 1 << 20) -> None:
    """Reads to the end as a consumer does, which filters each answer by that answer's aborted transactions."""
    delivered, end = [], time.monotonic() + WAIT_SECONDS
    while True:
        part = _fetched(t.ask("Fetch", bodies.fetch(topic, {0: offset}, isolation=isolation, partition_bytes=partition_bytes)))
        if part["ErrorCode"] or offset >= part["LastStableOffset" if isolation else "HighWatermark"] or time.monotonic() > end:
            break
        aborted = sorted((each["FirstOffset"], each["ProducerId"]) for each in part["AbortedTransactions"] or [])
        for one in batch.parse(part["Records"] or b""):
            if "PartialBytes" in one:
                break
            offset = one["BaseOffset"] + one["LastOffsetDelta"] + 1
            begun = [each for each in aborted if each[0] < offset and each[1] == one["ProducerId"]]
            if one["Attributes"] & batch.CONTROL:
                is_abort = one["Records"][0]["Key"][-1] == 0
                aborted = [each for each in aborted if not (is_abort and each in begun)]
            elif not begun:
                delivered.append({key: one[key] for key in ("BaseOffset", "PartitionLeaderEpoch", "MaxTimestamp", "CrcIsRight", "Records")})
    _note(t, "Fetch", {key: part[key] for key in ("ErrorCode", "HighWatermark", "LastStableOffset", "LogStartOffset")}
          | {"Position": offset, "Delivered": delivered})


def _delete_records(t: Talk, topic: Topic, offset: int) -> None:
    t.send("DeleteRecords", {"TimeoutMs": 30_000, "Topics": [{"Name": topic.name, "Partitions": [{"PartitionIndex": 0, "Offset": offset}]}]})


def _outcome(result: Message) -> dict[str, Any]:
    """Unlike `ErrorMessage`, `Text` is compared word for word."""
    return {"ErrorCode": result["ErrorCode"], "Text": result["ErrorMessage"] or None}


def _try_alter(t: Talk, topic: Topic, values: dict[str, Any], operation: int = bodies.SET) -> None:
    answer = t.ask("IncrementalAlterConfigs", bodies.alter_config(bodies.TOPIC, topic.name, values, operation))
    _note(t, "IncrementalAlterConfigs", _outcome(answer["Responses"][0]))
