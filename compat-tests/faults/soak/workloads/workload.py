"""What the applications have in common."""

import random
from abc import ABC, abstractmethod
from typing import NamedTuple

from .client import Client, Endpoint

SMALL_SEGMENTS = ("segment.bytes=1048576", "segment.ms=60000", "delete.retention.ms=600000")


class Options(NamedTuple):
    seed: int
    replicas: int
    tiered: bool
    sql: bool


class Workload(ABC):
    """An application with one thread and a bounded set of keys, which nothing else writes."""

    # Seconds between steps at rate 1.
    interval = 0.5

    def __init__(self, endpoint: Endpoint, options: Options):
        self.name = type(self).__name__.lower()
        self.client, self.options, self.admin = Client(endpoint), options, endpoint.admin
        self.random = random.Random(f"{options.seed}-{self.name}")
        self.steps = 0
        self.tiered_topics: list[str] = []

    def set_up(self) -> None:
        """Creates topics, using only what the release before the upgrade supports."""

    @abstractmethod
    def step(self) -> None:
        """Completes one unit of work, retrying as needed, and checks the result."""

    def verify(self, client: Client) -> None:
        """Compares everything that the application wrote with its ledger."""

    def verify_from_bucket(self, client: Client) -> None:
        self.verify(client)

    def close(self) -> None:
        self.client.close()

    def create(self, kind: str, name: str, partitions: int, *arguments: str, tiered: tuple[str, ...] | None = None) -> None:
        """Runs `weir KIND create`. If `tiered` is given and the cluster has a store, tiers the topic with those settings."""
        settings = list(SMALL_SEGMENTS)
        if tiered is not None and self.options.tiered:
            settings += ["remote.storage.enable=true", *tiered]
            self.tiered_topics.append(name)
        layout = ("-p", str(partitions), "-r", str(self.options.replicas))
        self.admin(kind, "create", name, *layout, *arguments, *(f"--config={it}" for it in settings))
        if kind == "view":
            self.admin("view", "wait", name)

    def write_id(self) -> str:
        return f"{self.random.getrandbits(128):x}"
