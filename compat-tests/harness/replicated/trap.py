"""Waits for the moment of one check, and kills the leader while the client waits for its answer."""

from dataclasses import dataclass
from typing import Callable

from differential.primitives import Reader
from differential.schema import Message
from proxy.messages import request_header

from ..cluster import Cluster
from . import moments
from .leaders import NOBODY, Controller, Lead, Led, Partition, ShareState, schemas
from .moments import Moment


@dataclass(frozen=True)
class Request:
    """A request whose answer may be the moment."""

    api: str
    version: int
    body: Message

    @property
    def may_repeat(self) -> bool:
        """Whether its answer can get lost without harm."""
        return moments.may_repeat(self.api, self.body)


@dataclass(frozen=True)
class Kill:
    """Who was killed, as what, and when."""

    led: Led
    lead: Lead
    when: str
    answer_lost: bool

    def __str__(self) -> str:
        return f"killed {self.lead.node}, {self.lead.role}, at {self.when} (answer {'lost' if self.answer_lost else 'passed on'})"


class Trap:
    """Springs once. The relay shows it all requests, and the answers to those that it watches."""

    def __init__(self, cluster: Cluster, moment: Moment, on_kill: Callable[[Kill], None]):
        self._cluster = cluster
        self._moment = moment
        self._on_kill = on_kill
        self._apis = {schemas().key(api): api for api in moment.apis}
        self._awaited = schemas().key(moment.after) if moment.after else None
        self._answers = 0
        self.is_set = True

    def watch(self, frame: bytes) -> Request | None:
        """The request, if it is one of the moment's."""
        key, version, _ = request_header(frame)
        if key == self._awaited:
            self._awaited = None
        if not self.is_set or self._awaited is not None or key not in self._apis:
            return None
        schema, reader = schemas()[f"{self._apis[key]}Request"], Reader(frame)
        schemas()["RequestHeader"].decode(reader, 2 if schema.flexible(version) else 1)
        body = schema.decode(reader, version)
        # Apache Kafka's followers fetch where clients do.
        return None if "ReplicaState" in body else Request(self._apis[key], version, body)

    def spring(self, node: int, request: Request, frame: bytes) -> Kill | None:
        """Kills the leader, if this answer of this node is the moment."""
        if not self.is_set:
            return None
        schema, reader = schemas()[f"{request.api}Response"], Reader(frame)
        schemas()["ResponseHeader"].decode(reader, 1 if schema.flexible(request.version) else 0)
        led = moments.led(request.api, request.body, schema.decode(reader, request.version))
        if led is None:
            return None
        self._answers += 1
        if self._answers < self._moment.nth:
            return None
        if self._moment.of_share_state and isinstance(led, Partition):
            led = ShareState(request.body["GroupId"], led.topic, led.number)
        lead = led.lead(self._cluster.brokers[node])
        if not isinstance(led, Controller | ShareState):
            # Only its leader answers so for a partition, a group or a transaction, whatever the metadata says yet.
            lead = Lead(node, lead.role)
        if lead.node == NOBODY:
            return None
        self.is_set = False
        self._cluster.brokers[lead.node].kill()
        kill = Kill(led, lead, f"{request.api} no. {self._answers}", request.may_repeat)
        self._on_kill(kill)
        return kill
