"""The clients in Python send most admin calls once, whatever the broker. This makes them again after a kill."""

from typing import Callable

from common.checks import again

# The broker is gone, or the lead is on its way to another; by name, as each client has classes of its own.
OF_KILLS = {"KafkaConnectionError", "NodeNotReadyError", "LeaderNotAvailableError", "NotLeaderForPartitionError",
            "OffsetNotAvailableError", "NotCoordinatorError", "CoordinatorNotAvailableError",
            "CoordinatorLoadInProgressError"}


def is_of_kill(problem: Exception) -> bool:
    """Whether a dead leader explains this."""
    return type(problem).__name__ in OF_KILLS


class PersistentAdmin:
    """The client's `Admin`."""

    def __init__(self, client):
        self._admin = again(client.admin, is_of_kill)

    def __getattr__(self, name: str) -> Callable:
        method = getattr(self._admin, name)
        return lambda *arguments, **options: again(lambda: method(*arguments, **options), is_of_kill)
