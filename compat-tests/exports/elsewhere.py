"""The same on three nodes, and behind TLS, logins and rules."""

import os
import signal
from pathlib import Path

from tool import call, has, make, produce, rows, said, same

SOME = {f"k{number}": {"number": number} for number in range(200)}


def cluster() -> str:
    """Partitions with different leaders, also when a node has died."""
    make("spread", partitions=6)
    produce("spread", SOME)
    call("kv", "snapshot", "spread", "kept")
    produce("spread", {"k1": None, "k2": {"number": "two"}})
    call("kv", "restore", "kept", "spread-again")
    expected = rows("spread")
    same(rows("spread-again"), expected)
    has(said("iceberg", "append", "spread", "lake", "--accept-misfits"), "appended 202 records")
    make("spread-back", partitions=2)
    os.kill(int(os.environ["WEIR_COMPAT_NODES"].split(",")[0]), signal.SIGKILL)
    call("kv", "export", "spread", "spread.parquet")
    call("kv", "import", "spread-back", "spread.parquet")
    same(rows("spread-back"), expected)
    produce("spread", {"k2": {"number": "two"}})
    has(said("iceberg", "append", "spread", "lake", "--accept-misfits"), "appended 1 record ")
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
    has(said("iceberg", "append", "secret", "lake", *ana, status=1), "permission denied")
    call("acl", "allow", "ana", "read", "topic:secret")
    has(said("iceberg", "append", "secret", "lake", *ana), "appended 200 records")
    has(said("kv", "export", "secret", "secret.parquet", *ana, status=1), "DescribeConfigs")
    assert not Path("secret.parquet").exists()
    call("acl", "allow", "ana", "DescribeConfigs", "topic:secret")
    call("kv", "export", "secret", "secret.parquet", *ana)
    has(said("kv", "import", "secret", "secret.parquet", *ana, status=1), "permission denied")
    call("acl", "allow", "ana", "create,write", "topic:copy")
    call("kv", "import", "copy", "secret.parquet", *ana)
    same(rows("copy"), SOME)
    call("kv", "export", "secret", "sqlite:secret.db", *ana)
    has(said("kv", "import", "secret", "sqlite:secret.db", *ana, status=1), "permission denied")
    done = call("shell", *ana, given="GET secret k1\nPUT secret k1 {}\n", status=1)
    same(done.stdout, b'{"number": 1}\n')
    has(done.stderr.decode(), "line 2")
    return "TLS, SCRAM and rules"
