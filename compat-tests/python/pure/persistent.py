"""The clients in Python send most admin calls once, whatever the broker. This makes them again after a kill."""

from typing import Callable

from common.checks import WITH_KILLS, again

# The broker is gone, or the lead is on its way to another; by name, as each client has classes of its own.
OF_KILLS = {"KafkaConnectionError", "NodeNotReadyError", "LeaderNotAvailableError", "NotLeaderForPartitionError",
            "OffsetNotAvailableError", "NotCoordinatorError", "CoordinatorNotAvailableError",
            "CoordinatorLoadInProgressError", "FencedLeaderEpochError", "UnknownLeaderEpochError"}


def is_of_kill(problem: Exception) -> bool:
    """Whether a dead leader explains this."""
    return type(problem).__name__ in OF_KILLS


class PersistentAdmin:
    """The client's `Admin`."""

    def __init__(self, client):
        self._client = client
        self._admin = again(client.admin, is_of_kill)

    def __getattr__(self, name: str) -> Callable:
        def call(*arguments, **options) -> object:
            try:
                return getattr(self._admin, name)(*arguments, **options)
            except Exception as problem:
                # kafka-python would go on asking a coordinator of the past.
                if WITH_KILLS and is_of_kill(problem):
                    self._admin.close()
                    self._admin = again(self._client.admin, is_of_kill)
                raise

        return lambda *arguments, **options: again(lambda: call(*arguments, **options), is_of_kill)
