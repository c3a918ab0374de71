"""One broker: what topics and tables refuse, who may write from where, and the registry's topic."""

import json
import socket
import subprocess
from pathlib import Path

from harness.brokers import COMMON, Broker, Weir
from rig import SECONDS, Sender, Site, checked_topic, framed, record, registry, until, weir


def validation(broker: Broker) -> str:
    """Each reason for a refusal, plain and compressed; a refusal names record and reason."""
    site = registry(broker)
    checked_topic(broker, "checked")
    assert not Sender(broker.bootstrap).takes("checked", framed(1, b"\2"))
    own, other = site.register("checked-value", record("a")), site.register("another-value", record("b"))
    lists = {"type": "array", "items": "null"}
    site.done("PUT", "/config/checked-value", {"compatibility": "NONE"})
    endless, large = site.register("checked-value", lists), site.register("checked-value", "string")
    text = framed(large, b"\x80\x80\x20" + b"a" * 2**18)
    for codec in ("none", "zstd"):
        sender = Sender(broker.bootstrap, **{"compression.type": codec, "enable.idempotence": "false"})
        for value in (b"", b"{}", framed(other, b"\2"), framed(2**30, b"\2"), framed(own, b""), framed(own, b"\2\2"),
                      framed(endless, b"\xfe" + b"\xff" * 7 + b"\x7f"), text[:-1] + b"\xff"):
            assert not sender.takes("checked", value), value[:20]
        assert all(sender.takes("checked", value) for value in (framed(own, b"\2"), text, None))
    ran = subprocess.run([str(Weir.binary), "produce", "checked", "-b", broker.bootstrap], input=framed(own, b"\x80\n"),
                         capture_output=True, timeout=SECONDS)
    why = f"failed schema validation for topic checked (weir.schema.validation): its value does not match schema {own}: at a: "
    assert f"record 0 of the batch {why}" in ran.stderr.decode(), ran.stderr
    site.done("DELETE", "/subjects/checked-value/versions/1")
    until("a deleted version is refused", lambda: not sender.takes("checked", framed(own, b"\2")))
    weir(broker, "config", "set", "weir.schema.validation=false", "--topic", "checked")
    assert sender.takes("checked", b"anything")
    return "8 reasons, 2 codecs"


def doors(broker: Broker) -> str:
    """A table's rows are checked whichever way they come."""
    table = ("--config=cleanup.policy=compact", "--config=kv.enable=true", "--config=kv.value=bytes")
    checked_topic(broker, "rows", *table)
    good, site = framed(registry(broker).register("rows-value", record("a")), b"\2"), Site(f"http://{broker.bootstrap}")
    site.done("PUT", "/kv/rows/ana", good)
    status, told = site.ask("PUT", "/kv/rows/ana", good + b"\2")
    assert status == 400 and "the row 'ana' does not" in told["message"], told
    for path, writes in [("/kv/rows", [{"key": "bo", "bytes": "AQ=="}]),
                         ("/kv", [{"topic": "rows", "key": "bo", "put": "AQ=="}, {"topic": "others", "key": "bo", "put": {}}])]:
        status, told = site.ask("POST", path, {"writes": writes})
        assert "weir.schema.validation" in str(told), (path, status, told)
    host, port = broker.bootstrap.rsplit(":", 1)
    with socket.create_connection((host, int(port)), SECONDS) as redis, redis.makefile("rb") as lines:
        for command, answer in [((b"SELECT", b"rows"), b"+OK"), ((b"SET", b"cy", good), b"+OK"), ((b"SET", b"bo", b"1"), b"-")]:
            redis.sendall(b"*%d\r\n" % len(command) + b"".join(b"$%d\r\n%s\r\n" % (len(word), word) for word in command))
            assert (line := lines.readline()).startswith(answer), line
    assert (site.done("GET", "/kv/rows/ana"), site.ask("GET", "/kv/rows/bo")[0]) == (good, 404)
    site.done("DELETE", "/kv/rows/ana")
    return "HTTP, transactions and Redis' protocol"


def pages(broker: Broker) -> str:
    """What a web page can send changes nothing."""
    url, schema = registry(broker).url, {"schema": '"int"'}
    for headers, status in [({"Origin": "https://page.invalid"}, 403), ({"Host": "page.invalid"}, 403), ({"Content-Type": "text/plain"}, 415)]:
        assert Site(url, headers).ask("POST", "/subjects/of-page/versions", schema)[0] == status, headers
    status, told = Site(url).ask("POST", "/subjects/of-page/versions", {"schema": " " * (2**21 + 1)})
    assert (status, told["error_code"], Site(url).ask("GET", "/subjects/of-page/versions")[0]) == (422, 42209, 404)
    return "by origin, host and type"


def topic(directory: Path) -> str:
    """It is made by the first write alone. Another registry's is followed and left alone until it is handed over."""
    with Weir(directory, COMMON) as broker:
        site = registry(broker)
        assert site.done("GET", "/subjects") == [] and "_schemas" not in weir(broker, "topic", "list")
        weir(broker, "topic", "create", "_schemas", "--partitions=1", "--config=cleanup.policy=compact")
        key = '{"keytype":"SCHEMA","subject":"old","version":1,"magic":1}'
        value = json.dumps({"subject": "old", "version": 1, "id": 41, "schema": '"long"', "deleted": False})
        weir(broker, "produce", "_schemas", "-K", "|", given=f"{key}|{value}\n")
        assert site.register("old", "long") == 41
        status, told = site.ask("POST", "/subjects/new/versions", {"schema": '"int"'})
        assert status == 422 and "weir.schema.registry=true" in told["message"], told
        assert weir(broker, "consume", "_schemas", "-e").splitlines() == [value]
        weir(broker, "config", "set", "weir.schema.registry=true", "--topic", "_schemas")
        assert site.register("new", "int") == 42
        weir(broker, "topic", "delete", "_schemas", "--yes")
        assert site.done("GET", "/subjects") == [] and site.register("new", "string") == 1
    return "followed, handed over, deleted and made anew"


def compaction(directory: Path) -> str:
    """A deleted schema's id is not given again when the cleaner has taken its records, and the broker was killed."""
    with Weir(directory, COMMON | {"log.cleaner.backoff.ms": "50"}) as broker:
        site = registry(broker)
        kept, gone = site.register("kept", "int"), site.register("gone", "long")
        weir(broker, "config", "set", "segment.ms=1", "delete.retention.ms=0", "min.cleanable.dirty.ratio=0", "--topic", "_schemas")
        site.done("DELETE", "/subjects/gone")
        site.done("DELETE", "/subjects/gone?permanent=true")

        def is_cleaned() -> bool:
            site.done("PUT", "/config", {"compatibility": "FULL"})
            return "gone" not in weir(broker, "consume", "_schemas", "-e", "-f", "%k\n")

        until("the cleaner has been there", is_cleaned)
        broker.kill()
        broker.start()
        site = registry(broker)
        assert site.done("GET", "/subjects?deleted=true") == ["kept"]
        assert (site.register("kept", "int"), site.register("new", "string")) == (kept, gone + 1)
    return f"after {gone} comes {gone + 1}"
