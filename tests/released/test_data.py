"""Data stored by a release opens whole. Each archive holds, in SHAPE.txt, what the release itself read from it."""

import json
import os
import time
import unittest
from contextlib import contextmanager
from urllib.parse import quote

from brokers import Broker, cluster
from harness import AUTHORIZER, KEY_FILE, Sandbox, binary, request
from listing import RELEASES

# Its data has no views, tiered topics, tie-breakers or Redis stream groups.
FIRST_RELEASE = "7690576f"
# Its data also has a table with column types, and a view that retracts.
TYPED_RELEASE = "b3bf4d71"
ENCRYPTED = ("--set=log.dirs=sealed/a,sealed/b", f"--set=weir.encryption.key.file={KEY_FILE}", *AUTHORIZER)
NO_RETENTION = ("--set=log.retention.ms=-1", "--set=offsets.retention.minutes=2147483647")
REDIS_READS = ["GET s", "HGETALL h", "LRANGE l 0 -1", "SMEMBERS t", "ZRANGE z 0 -1 WITHSCORES", "XRANGE x - +"]
DAY = 86_400
LEASE_ROW, LEASE_TTL = '["long",', 9000 * DAY


def compact(value):
    return json.dumps(value, separators=(",", ":"))


def get(address, path):
    response = request(address, "GET", path)
    assert response.status == 200, f"GET {path}: {response.status} {response.text}"
    return response


def consume(broker, topic, layout):
    return broker.sandbox.run("kcat", "-Ceq", "-b", broker.address, "-t", topic, "-f", layout, "-Xfetch.wait.max.ms=20").stdout


def contents(broker, release, shape):
    """Yields the lines of SHAPE.txt."""

    def checksum(rows):
        lines = sorted(compact([row["key"], row["value"]]) + "\n" for row in rows)
        return broker.sandbox.run("cksum", stdin="".join(lines)).stdout.strip()

    yield checksum(map(json.loads, get(broker.address, "/kv/people?all").text.splitlines()))
    for condition in ("city = 'c2' and age > 80", "bio matches 'w77'"):
        yield checksum(get(broker.address, f"/kv/people?where={quote(condition)}").json()["rows"])
    # The unique index rejects a duplicate.
    yield str(request(broker.address, "PUT", "/kv/people/twin", {"mail": "m9"}).status)
    for row in get(broker.address, "/kv/leases").json()["rows"]:
        yield compact([row["key"], row["value"], "expires" in row])
    yield " ".join(broker.redis(REDIS_READS).split())
    if shape != "sealed":
        schema = get(broker.admin, "/subjects/s-value/versions/1").json()
        yield compact([schema["id"], schema["schema"]])
    # Two committed transactions, with an aborted one between them.
    yield from consume(broker, "ledger", "%o %s\n").splitlines()
    yield compact([offset["committed"] for offset in broker.json("group describe readers")[0]["offsets"]])
    if release != FIRST_RELEASE:
        yield " ".join(broker.redis(["XPENDING x g", "PFCOUNT hll", "GETBIT bits 77"]).split())
        for view in ("latest", "totals", "current") if release == TYPED_RELEASE else ("latest", "totals"):
            broker.weir(f"view wait {view}")
            yield checksum(get(broker.address, f"/kv/{view}?fresh").json()["rows"])
        if release == TYPED_RELEASE:
            columns = get(broker.address, "/columns/priced").json()
            yield compact([columns["declaration"], columns["strict"]])
            yield str(request(broker.address, "PUT", "/kv/priced/0", {"id": 0, "total": "much"}).status)
            late = get(broker.address, "/kv/priced?where=" + quote("placed >= '2026-03-01T20:00:00Z'")).json()["rows"]
            yield broker.sandbox.run("cksum", stdin=compact(sorted(row["key"] for row in late)) + "\n").stdout.strip()
        # These records are only in the remote store.
        for topic in ("cold-delete", "cold-compact") if shape in ("sealed", "cluster") else ():
            yield broker.sandbox.run("cksum", stdin=consume(broker, topic, "%o %k %s\n")).stdout.strip()
    for kind in ("acl", "quota", "user") if shape == "sealed" else ("quota", "user"):
        yield f"{kind} {sum('ann' in compact(entry) for entry in broker.json(f'{kind} list'))}"


def start(sandbox, release, shape):
    """Starts the brokers of a shape, and returns the first."""
    options = [*NO_RETENTION]
    if release != FIRST_RELEASE:
        options += ["--set=remote.log.storage.system.enable=true", f"--set=weir.remote.store=./bucket-{shape}"]
        options += [f"--set=weir.remote.key.file={KEY_FILE}"] if shape == "sealed" else []
    if shape == "cluster":
        return cluster(sandbox, *options)[0]
    if shape == "restored":
        sandbox.run(binary(), "restore", "backup", "--data-dir=restored")
    return Broker(sandbox, *options, *(ENCRYPTED if shape == "sealed" else [f"--data-dir={shape}"])).ready()


@contextmanager
def unpacked(release):
    with Sandbox() as sandbox:
        sandbox.run("tar", "--no-same-owner", "-xf", str(RELEASES / release / "data.tar.zst"))
        yield sandbox


class ReleasedData(unittest.TestCase):
    maxDiff = None

    def check(self, shape, ignored=()):
        for release in sorted(path.name for path in RELEASES.iterdir()):
            with self.subTest(release=release), unpacked(release) as sandbox:
                expected = sandbox.folder / f"{shape}.txt"
                lease_expired = time.time() > expected.stat().st_mtime + LEASE_TTL - DAY
                skipped = (*ignored, LEASE_ROW) if lease_expired else ignored
                broker = start(sandbox, release, shape)
                self.assertEqual(
                    [line for line in expected.read_text().splitlines() if not line.startswith(skipped)],
                    [line for line in contents(broker, release, shape) if not line.startswith(skipped)],
                )
                if shape == "cluster" and release != FIRST_RELEASE:
                    partitions = broker.json("topic describe events")[0]["partitions"]
                    self.assertEqual([(len(it["replicas"]), bool(it.get("tie_breaker"))) for it in partitions], [(2, True)] * 2)

    def test_stopped_broker(self):
        self.check("plain")

    def test_killed_encrypted_broker_with_two_directories(self):
        self.check("sealed")

    def test_killed_cluster(self):
        self.check("cluster")

    def test_restored_backup(self):
        # These backups do not include users.
        self.check("restored", ignored=("user ",))

    def test_ring_restores_a_batch_that_the_segment_lost(self):
        # In that release, a kill left the segments complete, so recovery would not need the ring's content.
        for shape in ("sealed", "cluster"):
            with self.subTest(shape), unpacked("4b8d80b7") as sandbox:
                segments = list(sandbox.folder.glob(f"{shape}/*/redis-0/*.log"))
                self.assertTrue(segments)
                for segment in segments:
                    os.truncate(segment, segment.stat().st_size - 1)
                offsets = consume(start(sandbox, "4b8d80b7", shape), "redis", "%o\n").split()
                self.assertEqual(offsets[-1], "923")

    def test_restore_from_the_remote_store(self):
        expected = "".join(f"k{number} {number:0100}\n" for number in range(1, 301))
        with unpacked("4b8d80b7") as sandbox:
            sandbox.run(binary(), "restore", "--from-remote", "bucket-cluster", "--data-dir=restored")
            options = ("--set=remote.log.storage.system.enable=true", "--set=weir.remote.store=bucket-cluster", *NO_RETENTION)
            broker = Broker(sandbox, "--data-dir=restored", *options).ready()
            self.assertEqual(consume(broker, "cold-delete", "%k %s\n"), expected)
            # Quotas come from the cluster state that the controller saved in the store.
            self.assertIn("ann", compact(broker.json("quota list")))
