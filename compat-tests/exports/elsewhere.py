"""The same with an object store, on three nodes, and behind TLS, logins and rules."""

import os
import signal
from pathlib import Path

import pyarrow.fs  # type: ignore[import-untyped]
import pyarrow.parquet  # type: ignore[import-untyped]

from tool import call, has, make, produce, rows, said, same

SOME = {f"k{number}": {"number": number} for number in range(200)}


def s3() -> str:
    """To moto and back; pyarrow reads the object there."""
    make("stored")
    produce("stored", SOME)
    call("kv", "export", "stored", "s3://tables/out/stored.parquet")
    store = pyarrow.fs.S3FileSystem(access_key=os.environ["AWS_ACCESS_KEY_ID"], secret_key=os.environ["AWS_SECRET_ACCESS_KEY"],
                                    region=os.environ["AWS_REGION"], endpoint_override=os.environ["AWS_ENDPOINT_URL"])
    same(pyarrow.parquet.read_table("tables/out/stored.parquet", filesystem=store).column("number").to_pylist(), list(range(200)))
    call("kv", "import", "stored-back", "s3://tables/out/stored.parquet")
    same(rows("stored-back"), SOME)
    taken = [call("kv", "snapshot", "stored", "s3://tables/kept/", "--keep", "2").stdout.decode().strip() for _ in range(3)]
    same(sorted(f"s3://{file.path}" for file in store.get_file_info(pyarrow.fs.FileSelector("tables/kept"))), taken[1:])
    produce("stored", {"k0": None, "new": {}})
    call("kv", "restore", "s3://tables/kept", "stored-again")
    same(rows("stored-again"), rows("stored"))
    make("stored-empty")
    call("kv", "export", "stored-empty", "s3://tables/empty.jsonl")
    has(said("kv", "import", "stored-empty", "s3://tables/empty.jsonl"), "imported 0 rows")
    has(said("kv", "import", "x", "s3://tables/missing.csv", status=1), "no such object")
    has(said("kv", "export", "stored", "s3://missing/x.csv", status=1), "cannot write s3://missing/x.csv")
    return "export, import, 3 snapshots, restore"


def cluster() -> str:
    """Partitions with different leaders, also when a node has died."""
    make("spread", partitions=6)
    produce("spread", SOME)
    call("kv", "snapshot", "spread", "kept")
    produce("spread", {"k1": None, "k2": {"number": "two"}})
    call("kv", "restore", "kept", "spread-again")
    expected = rows("spread")
    same(rows("spread-again"), expected)
    make("spread-back", partitions=2)
    os.kill(int(os.environ["WEIR_COMPAT_NODES"].split(",")[0]), signal.SIGKILL)
    call("kv", "export", "spread", "spread.parquet")
    call("kv", "import", "spread-back", "spread.parquet")
    same(rows("spread-back"), expected)
    same(call("shell", given="SIZE spread-back\nLIST").stdout, b"199\nspread\nspread-again\nspread-back\n")
    return "6 partitions, with three nodes and with two"


def secured() -> str:
    """Each command needs the rights that the manual names, and no others."""
    os.environ["WEIR_COMMAND_CONFIG"] = "admin.properties"
    ana = ("--command-config", "ana.properties")
    call("user", "add", "ana", given=Path("password").read_text())
    make("secret")
    produce("secret", SOME)
    said("kv", "export", "secret", "secret.parquet", *ana, status=1)
    call("acl", "allow", "ana", "read", "topic:secret")
    has(said("kv", "export", "secret", "secret.parquet", *ana, status=1), "DescribeConfigs")
    assert not Path("secret.parquet").exists()
    call("acl", "allow", "ana", "DescribeConfigs", "topic:secret")
    call("kv", "export", "secret", "secret.parquet", *ana)
    has(said("kv", "import", "secret", "secret.parquet", *ana, status=1), "not allowed")
    call("acl", "allow", "ana", "create,write", "topic:copy")
    call("kv", "import", "copy", "secret.parquet", *ana)
    same(rows("copy"), SOME)
    done = call("shell", *ana, given="GET secret k1\nPUT secret k1 {}\n", status=1)
    same(done.stdout, b'{"number": 1}\n')
    has(done.stderr.decode(), "line 2")
    return "TLS, SCRAM and rules"
