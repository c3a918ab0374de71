"""The failures that earn one rerun: named faults of other projects' software, recognized by their message.

A pattern must match only its fault, and never a message about lost, duplicated or reordered records.
"""

import re
from dataclasses import dataclass

from .results import Result


@dataclass(frozen=True)
class KnownFault:
    """`check` and `detail` are regular expressions that must match the whole field of a result."""

    name: str
    broker: str
    check: str
    detail: str

    def matches(self, result: Result) -> bool:
        return bool(result.broker == self.broker and re.fullmatch(self.check, result.check) and re.fullmatch(self.detail, result.detail))


KNOWN_FAULTS = [
    # Nothing has been compared at this point: the run on Kafka only collects the reference answers.
    KnownFault("Kafka timed out during the setup of a request sequence", "kafka", r"differential\.\w+",
               r"1: \S+ stops: Unready at line \d+: \w+ still answers .*"),
]


def known_fault(result: Result) -> KnownFault | None:
    """The fault that explains a failure, if any does."""
    return next((fault for fault in KNOWN_FAULTS if fault.matches(result)), None)
