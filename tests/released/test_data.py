"""Data stored by a release opens whole. Each archive holds, in SHAPE.txt, what the release itself read from it."""

import json
import time
import unittest
from urllib.parse import quote

from brokers import Broker, cluster
from harness import AUTHORIZER, KEY_FILE, Sandbox, binary, request
from listing import RELEASES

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


def contents(broker, shape):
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
    kcat = ["kcat", "-Ceq", "-b", broker.address, "-t", "ledger", "-f", "%o %s\n", "-X", "fetch.wait.max.ms=20"]
    yield from broker.sandbox.run(*kcat).stdout.splitlines()
    yield compact([offset["committed"] for offset in broker.json("group describe readers")[0]["offsets"]])
    for kind in ("acl", "quota", "user") if shape == "sealed" else ("quota", "user"):
        yield f"{kind} {sum('ann' in compact(entry) for entry in broker.json(f'{kind} list'))}"


class ReleasedData(unittest.TestCase):
    maxDiff = None

    def check(self, shape, start, ignored=()):
        archives = sorted(RELEASES.glob("*/data.tar.zst"))
        self.assertTrue(archives)
        for archive in archives:
            with self.subTest(release=archive.parent.name), Sandbox() as sandbox:
                sandbox.run("tar", "--no-same-owner", "-xf", str(archive))
                expected = sandbox.folder / f"{shape}.txt"
                lease_expired = time.time() > expected.stat().st_mtime + LEASE_TTL - DAY
                skipped = (*ignored, LEASE_ROW) if lease_expired else ignored
                self.assertEqual(
                    [line for line in expected.read_text().splitlines() if not line.startswith(skipped)],
                    [line for line in contents(start(sandbox).ready(), shape) if not line.startswith(skipped)],
                )

    def test_stopped_broker(self):
        self.check("plain", lambda sandbox: Broker(sandbox, "--data-dir=plain", *NO_RETENTION))

    def test_killed_encrypted_broker_with_two_directories(self):
        options = ("--set=log.dirs=sealed/a,sealed/b", f"--set=weir.encryption.key.file={KEY_FILE}", *AUTHORIZER)
        self.check("sealed", lambda sandbox: Broker(sandbox, *options, *NO_RETENTION))

    def test_killed_cluster(self):
        self.check("cluster", lambda sandbox: cluster(sandbox, *NO_RETENTION)[0])

    def test_restored_backup(self):
        def start(sandbox):
            sandbox.run(binary(), "restore", "backup", "--data-dir=restored")
            return Broker(sandbox, "--data-dir=restored", *NO_RETENTION)

        # Backups do not include users.
        self.check("restored", start, ignored=("user ",))
