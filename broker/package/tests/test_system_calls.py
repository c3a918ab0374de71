"""The unit's sandbox permits the system calls and socket families that a broker uses. strace records them."""

import os
import re
import signal
import subprocess
import tempfile
import unittest
from contextlib import ExitStack
from pathlib import Path

from . import kerberos, secrets
from .brokers import BINARY, PACKAGE, SECONDS, free_ports, start, until

UNIT = (PACKAGE / "debian/weir.service").read_text()


def values(setting: str) -> set[str]:
    """The words of all lines of the unit that have this setting."""
    return {word for line in re.findall(rf"(?m)^{setting}=(.*)", UNIT) for word in line.split()}


def calls_of(name: str) -> set[str]:
    """A system call, or those of one of systemd's groups."""
    if not name.startswith("@"):
        return {name}
    listed = subprocess.run(["systemd-analyze", "syscall-filter", "--no-pager", name], check=True, capture_output=True, text=True)
    return {call for member in re.findall(r"(?m)^\s+([@\w-]+)$", listed.stdout) for call in calls_of(member)}


class SystemCalls(unittest.TestCase):
    """Two nodes, so that replication is traced too."""

    def test_the_filter_permits_what_a_broker_does(self) -> None:
        trace = self.trace()
        made = set(re.findall(r"(?m)^\d+ +(\w+)\(", trace))
        # The workload reaches mapped reads, zero-copy fetches, syncs, deletions and peers.
        self.assertLessEqual({"mincore", "sendfile", "fdatasync", "connect"}, made)
        self.assertTrue({"unlink", "unlinkat"} & made)
        allowed = values("SystemCallFilter")
        self.assertFalse([word for word in allowed if word.startswith("~")], "this test knows only allow lists")
        self.assertEqual(made - {call for name in allowed for call in calls_of(name)}, set())
        # glibc asks the kernel for the machine's addresses before it sorts a name's, and does without if that is refused.
        families = set(re.findall(r"socket(?:pair)?\((AF_\w+)", trace)) - {"AF_NETLINK"}
        self.assertLessEqual(families, values("RestrictAddressFamilies"))
        self.assertNotRegex(trace, r"PROT_WRITE\|PROT_EXEC", "MemoryDenyWriteExecute forbids it")

    def trace(self) -> str:
        ending = self.enterContext(ExitStack())
        folder = Path(ending.enter_context(tempfile.TemporaryDirectory(prefix="weir-calls-")))
        files = secrets.make(folder / "secrets", "localhost")
        (files / "tls.properties").write_text(f"security.protocol=SSL\nssl.truststore.location={files}/ca.pem\n")
        ports = free_ports(8)
        plain, tls, sasl, peer = (ports[first::4] for first in range(4))
        realm = folder / "kerberos"
        gssapi = [f"--set={name}={value}" for name, value in kerberos.realm(ending, realm, "localhost").items()]
        home = {"HOME": str(folder), "PATH": os.environ["PATH"], "KRB5_CONFIG": f"{realm}/krb5.conf", "KRB5RCACHEDIR": str(realm)}
        processes = []
        for node in range(2):
            processes.append(start(
                ending, folder / f"log-{node}", "strace", "--follow-forks", "--string-limit=0", "-o", folder / f"trace-{node}",
                "setpriv", "--pdeathsig", "KILL", BINARY, "serve", "--node-id", str(node),
                "--cluster", f"0@localhost:{peer[0]},1@localhost:{peer[1]}", "--cluster-secret-file", files / "cluster.secret",
                "--admin-listen", "127.0.0.1:0", "--set", f"log.dirs={folder}/{node}-a,{folder}/{node}-b",
                "--set", f"listeners=PLAINTEXT://localhost:{plain[node]},SSL://localhost:{tls[node]},"
                         f"SASL_PLAINTEXT://localhost:{sasl[node]}", *gssapi,
                "--set", f"ssl.keystore.location={files}/broker.pem", "--set", "log.segment.delete.delay.ms=0",
                "--set", "offsets.topic.num.partitions=2", "--set", "group.initial.rebalance.delay.ms=0",
                "--set", "num.partitions=4", "--set", "default.replication.factor=2", environment=home))
        for log in folder.glob("log-*"):
            until(lambda: "weir ready" in log.read_text(), log.read_text)

        def weir(*words: str, text: str = "", port: int = plain[0]) -> None:
            done = subprocess.run([BINARY, "-b", f"localhost:{port}", *words], input=text, text=True, capture_output=True,
                                  env=home, timeout=SECONDS, check=False)
            self.assertEqual(done.returncode, 0, f"{words}: {done.stderr}")

        weir("topic", "create", "orders")
        for partition in range(4):
            weir("produce", "orders", "--partition", str(partition), text=("x" * 1000 + "\n") * 300)
        weir("consume", "orders", "-e", "--group", "readers", "--offset", "beginning")
        weir("consume", "orders", "-e", "--command-config", str(files / "tls.properties"), port=tls[0])
        weir("consume", "orders", "-e", "--command-config", str(realm / "ana.properties"), port=sasl[0])
        weir("topic", "delete", "orders", "--yes")
        weir("kv", "put", "users", "ana", '{"age":31}')
        weir("kv", "get", "users", "ana")
        for process in processes:
            (broker,) = Path(f"/proc/{process.pid}/task/{process.pid}/children").read_text().split()
            os.kill(int(broker), signal.SIGTERM)
            process.wait(SECONDS)
        # setpriv's own calls come before the last execve.
        return "".join(trace.read_text().rpartition("execve(")[2] for trace in folder.glob("trace-*"))
