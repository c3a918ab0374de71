"""librdkafka soon gives up admin calls, commits and look-ups of offsets, whatever the broker. These make them again after a kill."""

from concurrent.futures import Future
from typing import Any, Callable

from confluent_kafka import OFFSET_INVALID, Consumer, KafkaError, KafkaException, TopicPartition
from confluent_kafka.admin import AdminClient

from .checks import PATIENCE_SECONDS, WITH_KILLS, again

# The broker is gone, or the lead is on its way to another.
OF_KILLS = {KafkaError._TRANSPORT, KafkaError._ALL_BROKERS_DOWN, KafkaError._WAIT_COORD, KafkaError.LEADER_NOT_AVAILABLE,
            KafkaError.NOT_LEADER_FOR_PARTITION, KafkaError.OFFSET_NOT_AVAILABLE, KafkaError.NOT_COORDINATOR,
            KafkaError.COORDINATOR_NOT_AVAILABLE, KafkaError.COORDINATOR_LOAD_IN_PROGRESS, KafkaError._NOENT,
            KafkaError.FENCED_LEADER_EPOCH, KafkaError.UNKNOWN_LEADER_EPOCH}


def is_of_kill(problem: BaseException | None) -> bool:
    """Whether a dead leader explains this."""
    return isinstance(problem, KafkaException) and problem.args[0].code() in OF_KILLS


def _raise_what_a_kill_did(future: Future) -> None:
    if problem := future.exception():
        if is_of_kill(problem):
            raise problem
        return
    # So list_consumer_groups tells of the brokers that did not answer.
    for error in getattr(future.result(), "errors", []):
        if error.code() in OF_KILLS:
            raise KafkaException(error)
    # So list_offsets says that its broker did not answer.
    if getattr(future.result(), "offset", 0) == OFFSET_INVALID:
        raise KafkaException(KafkaError(KafkaError._TRANSPORT))


def _persistent(method: Callable) -> Callable:
    def once(*arguments, **options) -> Any:
        answer = method(*arguments, **options)
        for part in answer.values() if isinstance(answer, dict) else [answer]:
            if isinstance(part, Future):
                _raise_what_a_kill_did(part)
        return answer

    return lambda *arguments, **options: again(lambda: once(*arguments, **options), is_of_kill)


class PersistentAdmin:
    """An AdminClient whose futures are done when it returns them."""

    def __init__(self, configs: dict):
        self._configs = configs
        self._admin = AdminClient(configs)

    def __getattr__(self, name: str) -> Callable:
        def call(*arguments, **options) -> Any:
            # A client that remembers a coordinator of the past may crash (librdkafka's issues 3663 and 5040), and one
            # that knows a partition without a leader does not ask for another.
            if "consumer_group" in name or name == "list_offsets":
                self._admin = AdminClient(self._configs)
            return getattr(self._admin, name)(*arguments, **options)

        return _persistent(call)


class PersistentConsumer(Consumer):
    """Fetching and rebalancing are left to the library."""

    commit = _persistent(Consumer.commit)
    committed = _persistent(Consumer.committed)
    list_topics = _persistent(Consumer.list_topics)

    def __init__(self, configs: dict):
        # A commit that waits to be sent again fails when the coordinator is found, which is then looked for anew. This goes round
        # for as long as the look waits behind a fetch for longer than the commit's pause (100 ms), up to the session's end.
        super().__init__(({"fetch.wait.max.ms": 40} if WITH_KILLS else {}) | configs)

    def get_watermark_offsets(self, part: TopicPartition, **options) -> Any:
        return self._look_up(part, lambda: Consumer.get_watermark_offsets(self, part, **options))

    def offsets_for_times(self, parts: list[TopicPartition], **options) -> Any:
        return self._look_up(parts[0], lambda: Consumer.offsets_for_times(self, parts, **options))

    def _look_up(self, part: TopicPartition, call: Callable) -> Any:
        def lacks_leader(problem: Exception) -> bool:
            """The library keeps the leader that it knows, or calls a partition without one unknown, until it asks anew."""
            listed = self.list_topics(part.topic, PATIENCE_SECONDS).topics[part.topic].partitions
            return is_of_kill(problem) or (isinstance(problem, KafkaException) and part.partition in listed
                                           and problem.args[0].code() == KafkaError._UNKNOWN_PARTITION)

        return again(call, lacks_leader)
