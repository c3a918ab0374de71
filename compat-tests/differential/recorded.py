"""The format of Kafka's checked-in answers: JSON, compressed with xz, one line per transcript.

Transcripts are stored masked, so they hold no dates, ports, paths or generated ids. An exchange is the list
`[api, version, request, outcome, answer, detail]`; the request is null except for the number of a random sequence.
Types that JSON lacks are objects with one key: `$bytes`, `$uuid` or `$tuple`.

`python -m differential.recorded RUN PROFILE…` converts the answers in the folder of a run on Kafka; `run.py --record` calls it.
"""

import json
import lzma
import sys
from pathlib import Path
from typing import Any
from uuid import UUID

from harness import recordings

from . import random_sequences, runner, sequences
from .connection import Exchange
from .runner import Recording

# The default seed and number of random sequences.
RANDOM_SEED, RANDOM_COUNT = 1, 1000


def load(profile: str) -> Recording:
    """Reads a recording. The caller checks that it is current."""
    stored = json.loads(lzma.decompress(recordings.path(profile).read_bytes()), object_hook=_decode)
    versions = {api: (first, last) for api, (first, last) in stored["versions"].items()}
    transcripts = {name: [Exchange(*fields) for fields in rows] for name, rows in stored["transcripts"].items()}
    return Recording(versions, stored["token"], now=0, transcripts=transcripts, is_masked=True)


def save(profile: str, live: Recording) -> None:
    """Masks and writes the answers of a complete run."""
    instances = runner.instances([], live.versions, profile)
    if profile == "differential":
        instances += random_sequences.blocks(RANDOM_SEED, 0, RANDOM_COUNT)
    lines = []
    for instance in instances:
        rows = [_row(exchange) for exchange in live.masked(instance, live.transcripts[instance.name])]
        lines.append(f"{json.dumps(instance.name)}:{json.dumps(rows, separators=(',', ':'))}")
    # A replay uses the same token, so that both brokers get the same names.
    text = f'{{"token":"{live.token}","versions":{json.dumps(live.versions)},"transcripts":{{\n' + ",\n".join(lines) + "\n}}\n"
    recordings.FOLDER.mkdir(exist_ok=True)
    recordings.path(profile).write_bytes(lzma.compress(text.encode()))


def _row(exchange: Exchange) -> list[Any]:
    request = exchange.request if exchange.api == random_sequences.BEGIN else None
    return [exchange.api, exchange.version, request, exchange.outcome, _encode(exchange.answer), exchange.detail]


def _encode(value: Any) -> Any:
    match value:
        case dict():
            return {key: _encode(each) for key, each in value.items()}
        case list():
            return [_encode(each) for each in value]
        case tuple():
            return {"$tuple": [_encode(each) for each in value]}
        case bytes():
            return {"$bytes": value.hex()}
        case UUID():
            return {"$uuid": str(value)}
    return value


def _decode(fields: dict[str, Any]) -> Any:
    if "$bytes" in fields:
        return bytes.fromhex(fields["$bytes"])
    if "$uuid" in fields:
        return UUID(fields["$uuid"])
    if "$tuple" in fields:
        return tuple(fields["$tuple"])
    return fields


if __name__ == "__main__":
    sequences.load()
    for each in sys.argv[2:]:
        save(each, Recording.load(Path(sys.argv[1]) / f"{each}.answers"))
