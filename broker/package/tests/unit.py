"""Runs the command of a systemd unit as the unit says, and hears what it tells systemd."""

import grp
import os
import pwd
import resource
import shlex
import signal
import socket
import subprocess
import tempfile
from pathlib import Path
from typing import Self

SECONDS = 60


class Unit:
    """A service of `Type=notify`. `with` starts it and waits until it is ready."""

    def __init__(self, path: Path, environment: dict[str, str] | None = None):
        # Lines may repeat in a unit, which no reader of .ini files likes; here none does that matters.
        lines = [line.split("=", 1) for line in path.read_text().splitlines() if "=" in line and not line.startswith("#")]
        self.says = {name: value for name, value in lines}
        assert self.says["Type"] == "notify"
        self.heard = ""
        self.environment = {"PATH": "/usr/sbin:/usr/bin"} | (environment or {})

    def __enter__(self) -> Self:
        user, group = pwd.getpwnam(self.says["User"]), grp.getgrnam(self.says["Group"])
        state = Path("/var/lib") / self.says["StateDirectory"]
        state.mkdir(exist_ok=True)
        os.chown(state, user.pw_uid, group.gr_gid)
        folder = Path(tempfile.mkdtemp(dir="/run"))
        folder.chmod(0o755)
        self.socket = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        self.socket.settimeout(SECONDS)
        self.socket.bind(str(folder / "notify"))
        (folder / "notify").chmod(0o777)
        self.log = open(folder / "log", "w+")
        as_user = ["setpriv", f"--reuid={self.says['User']}", f"--regid={self.says['Group']}", "--init-groups",
                   "--no-new-privs", "--bounding-set=-all", "--inh-caps=-all"]
        assert (self.says["ProtectSystem"], self.says["PrivateTmp"]) == ("strict", "yes")
        sandbox = ["unshare", "--mount", "sh", "-ec", f"""
            mount --bind {state} {state}; mount -t tmpfs tmp /tmp; mount -t tmpfs tmp /var/tmp; mount -o remount,bind,ro /
            cd {self.says["WorkingDirectory"]}; exec "$@"
            """, "sandbox"]
        # Where this machine's own limit is lower, no process can have more.
        files = min(int(self.says["LimitNOFILE"]), resource.getrlimit(resource.RLIMIT_NOFILE)[1])
        self.process = subprocess.Popen(
            [*sandbox, "prlimit", f"--nofile={files}", *as_user, *shlex.split(self.says["ExecStart"])],
            umask=int(self.says["UMask"], 8), stdin=subprocess.DEVNULL,
            stdout=self.log, stderr=self.log, env=self.environment | {"NOTIFY_SOCKET": str(folder / "notify")})
        self.await_word("READY=1")
        return self

    def __exit__(self, *_: object) -> None:
        if self.process.poll() is None:
            self.process.kill()
            self.process.wait()
        self.socket.close()
        self.log.close()

    def await_word(self, word: str) -> None:
        """Waits until the service has said this to systemd."""
        while word not in self.heard.splitlines():
            if word == "READY=1" and self.process.poll() is not None:
                raise AssertionError(f"it ended with {self.process.returncode}:\n{self.printed()}")
            try:
                self.heard += self.socket.recv(4096).decode() + "\n"
            except TimeoutError:
                raise AssertionError(f"no {word}; it said {self.heard!r}:\n{self.printed()}") from None

    def stop(self) -> int:
        """Stops it as systemd does, and returns its exit status."""
        self.process.send_signal(signal.SIGTERM)
        return self.process.wait(timeout=int(self.says["TimeoutStopSec"]))

    def printed(self) -> str:
        """What would be in the machine's journal."""
        self.log.seek(0)
        return self.log.read()
