"""`weir shell`, with a script and in a pseudo-terminal."""

import fcntl
import json
import os
import select
import stat
import struct
import subprocess
import termios
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

import tool
from tool import call, has, rows, said, same

# What would give the window a title, and clear it.
ESCAPES = "\x1b]0;title\x07\x9b2J"


class Terminal:
    """The other side of a shell's terminal."""

    def __init__(self, own: int, process: subprocess.Popen[bytes]):
        self.own, self.process, self.unread = own, process, b""

    def expect(self, text: str) -> str:
        """What is shown up to a text."""
        while text.encode() not in self.unread:
            assert select.select([self.own], [], [], tool.SECONDS)[0], f"{text!r} is not in {self.unread!r}"
            self.unread += os.read(self.own, 4096)
        before, _, self.unread = self.unread.partition(text.encode())
        return before.decode()

    def type(self, keys: str, shown: str) -> None:
        """Types, and waits until this is shown."""
        os.write(self.own, keys.encode())
        self.expect(shown)

    def enter(self, keys: str, prompt: str = "weir> ") -> str:
        """Types a line to its end, and gives what is printed before the next prompt."""
        self.type(keys + "\r", "\r\n")
        return self.expect(prompt)


@contextmanager
def _terminal() -> Iterator[Terminal]:
    own, other = os.openpty()
    fcntl.ioctl(other, termios.TIOCSWINSZ, struct.pack("4H", 40, 200, 0, 0))
    process = subprocess.Popen([tool.BINARY, "shell"], stdin=other, stdout=other, stderr=other, env=os.environ | {"TERM": "xterm"},
                               start_new_session=True, preexec_fn=lambda: fcntl.ioctl(0, termios.TIOCSCTTY, 0))
    os.close(other)
    try:
        terminal = Terminal(own, process)
        terminal.expect("weir> ")
        yield terminal
    finally:
        process.kill()
        process.wait()
        os.close(own)


def shell_script() -> str:
    """Each command; the first line that fails ends a script."""
    script = """\ufeff# Pets\r
        PUT pets rex {"kind": "dog; old"}\r
        put pets "tom cat" '{"kind":"cat"}';
        PUT pets gone {}
        DELETE pets gone

        GET pets 'tom cat'
        LIST pets
        list pets t limit 1
        SIZE pets
        QUIT
        PUT pets never {}"""
    same(call("shell", given=script).stdout.decode().splitlines(), [
        *["OK"] * 4, '{"kind":"cat"}', 'rex\t{"kind": "dog; old"}', *['"tom cat"\t{"kind":"cat"}'] * 2, "2"])
    has(call("shell", given="LIST\nSTATS pets\nHELP\nSNAPSHOT pets kept/pets").stdout.decode(), "pets\n", "indexes", "SIZE TABLE", "kept/pets/pets-")
    has(said("shell", given="LIST pets LIMIT 1"), "showing the first 1 rows")
    for line, advice in {"GET pets": "GET TABLE KEY", "SIZ pets": "did you mean SIZE", "GET pets 'a": "unclosed single quote",
                         "delete from pets": "SQL is read-only", "GET pets nobody": "nobody", "PUT pets a [1]": "JSON"}.items():
        has(said("shell", given=f"\n{line}\nPUT pets never {{}}", status=1), "line 2", advice)
    same(set(rows("pets")), {"rex", "tom cat"})
    return "9 commands, 6 mistakes"


def shell_escapes() -> str:
    """Nothing in a key, a value or an error is for the terminal."""
    call("kv", "put", "tricks", ESCAPES, json.dumps({"a": ESCAPES}, ensure_ascii=False))
    call("kv", "put", "tricks-raw", "k", "--bytes", given=ESCAPES.encode() + b"\x9b\r")
    key = json.dumps(ESCAPES)
    done = call("shell", given=f"LIST tricks\nGET tricks {key}\nLIST tricks-raw\nGET tricks-raw k\nGET tricks-raw {key}", status=1)
    shown = (done.stdout + done.stderr).decode()
    assert shown.replace("\n", "").replace("\t", "").isprintable() and shown.count("title") == 6, repr(shown)
    same(json.loads(shown.splitlines()[1]), {"a": ESCAPES})
    return "6 places"


def shell_sql() -> str:
    """A query goes to `POST /sql` as it was typed, and its answer is a table. The door is played here: not every binary has SQL."""
    asked = []

    class Door(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            asked.append((self.path, self.rfile.read(int(self.headers["Content-Length"])).decode()))
            columns = [{"name": "city", "type": "text"}, {"name": "n", "type": "bigint"}]
            self.send_response(200)
            self.end_headers()
            self.wfile.write(json.dumps({"columns": columns, "rows": [["Oslo\x1b", 2], [None, 10**30]]}).encode())

    with HTTPServer(("127.0.0.1", 0), Door) as door:
        threading.Thread(target=door.serve_forever, args=[0.01], daemon=True).start()
        try:
            done = call("shell", "-b", f"127.0.0.1:{door.server_port}", given="select 'a;\n\nb' -- it's;\nfrom t;\nSHOW tables\n\nselect 1")
        finally:
            door.shutdown()
    same(asked, [("/sql", "select 'a;\n\nb' -- it's;\nfrom t;"), ("/sql", "SHOW tables"), ("/sql", "select 1")])
    same([line.split() for line in done.stdout.decode().splitlines()[:3]],
         [["CITY", "N"], ["Oslo\\u{1b}", "2"], ["-", str(10**30)]])
    return "3 queries"


def shell_terminal() -> str:
    """Completion, mistakes, Ctrl-C, and a history that the next shell has and nobody else can read."""
    call("kv", "put", "zebras", "marty", '{"stripes":30}')
    with _terminal() as terminal:
        terminal.type("ge\t", "get ")
        terminal.type("zeb\t", "zebras ")
        terminal.type("m\t", "marty ")
        has(terminal.enter(""), '{"stripes":30}')
        has(terminal.enter("GET zebras nobody"), "error:")
        terminal.enter("select 1", "... ")
        terminal.type("\x03", "weir> ")
        has(terminal.enter(' PUT zebras hidden {"pin":1}'), "OK")
        has(terminal.enter("SIZE zebras"), "2\r\n")
        os.write(terminal.own, b"\x04")
        same(terminal.process.wait(tool.SECONDS), 0)
    history = Path(os.environ["XDG_STATE_HOME"]) / "weir" / "history"
    same([stat.S_IMODE(path.stat().st_mode) for path in (history, history.parent)], [0o600, 0o700])
    assert "pin" not in history.read_text()
    with _terminal() as terminal:
        terminal.type("\x1b[A", "SIZE zebras")
        has(terminal.enter(""), "2\r\n")
        os.write(terminal.own, b"quit\r")
        same(terminal.process.wait(tool.SECONDS), 0)
    return "2 shells"


CHECKS: list[tool.Check] = [shell_script, shell_escapes, shell_sql, shell_terminal]
