"""The three databases, each asked with its own client. Servers listen on a free port of the loopback address, and on nothing else of the machine's."""

import os
import pwd
import shutil
import socket
import sqlite3
import subprocess
import tempfile
from contextlib import ExitStack, closing
from pathlib import Path

from tool import SECONDS, until

PASSWORD = "made-up/p@ss"
# As an address has it.
ESCAPED = "made-up%2Fp%40ss"


def free_port() -> int:
    """One that nobody uses right now."""
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        return int(probe.getsockname()[1])


def started(stack: ExitStack, command: list[str], log: Path, signal: str = "KILL") -> subprocess.Popen[bytes]:
    """A process that ends with the stack, and with the thread that calls this however that ends."""
    with open(log, "ab") as output:
        process = subprocess.Popen(["setpriv", f"--pdeathsig={signal}", *command], stdin=subprocess.DEVNULL, stdout=output, stderr=output)
    stack.callback(process.wait)
    stack.callback(process.terminate if signal != "KILL" else process.kill)
    return process


def certify(folder: Path) -> Path:
    """Fills a folder with two CAs, and the first one's certificates for 127.0.0.1 and for the user carl."""
    signed = ["-CA", "ca.pem", "-CAkey", "ca.key", "-addext", "basicConstraints=CA:FALSE"]
    for name, more in (("ca", []), ("other-ca", []), ("server", [*signed, "-addext", "subjectAltName=IP:127.0.0.1"]), ("carl", signed)):
        subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", "2", "-subj",
                        f"/CN={name}", "-keyout", f"{name}.key", "-out", f"{name}.pem", *more], check=True, capture_output=True, cwd=folder)
    (folder / "empty.pem").touch()
    return folder


class Database:
    """Statements here have names in double quotes, and texts without backslashes' escapes."""

    name = ""
    port = 0

    def address(self, port: int = 0) -> str:
        """For `weir`, without the password; at another port if one is given."""
        raise NotImplementedError

    def ask(self, sql: str) -> list[list[str]]:
        """Runs statements, and gives the rows of the last as texts."""
        raise NotImplementedError

    def one(self, sql: str) -> str:
        """The only value of a query."""
        [[value]] = self.ask(sql)
        return value


class Sqlite(Database):
    """A file."""

    name = "sqlite"

    def __init__(self, file: str = "theirs.db") -> None:
        self._file = file

    def address(self, port: int = 0) -> str:
        return f"sqlite:{self._file}"

    def ask(self, sql: str) -> list[list[str]]:
        with closing(sqlite3.connect(self._file, timeout=SECONDS)) as connection:
            if not sql.startswith("select"):
                connection.executescript(sql)
                return []
            return [["NULL" if cell is None else str(cell) for cell in row] for row in connection.execute(sql)]


class Server(Database):
    """One with a client of its own."""

    client: list[str]
    # The folder of `certify`.
    certificates: Path

    def ask(self, sql: str) -> list[list[str]]:
        return self._ask(self.client, sql)

    def as_admin(self, sql: str) -> list[list[str]]:
        """The same with all privileges, which ana has in PostgreSQL."""
        return self._ask([word.replace("-uana", "-uadmin") for word in self.client], sql)

    def _ask(self, client: list[str], sql: str) -> list[list[str]]:
        done = subprocess.run(client, input=sql, capture_output=True, text=True, errors="backslashreplace", timeout=SECONDS)
        assert done.returncode == 0, f"{sql[:200]}: {done.stderr}"
        return [line.split("\t") for line in done.stdout.splitlines()]

    def await_ready(self, process: subprocess.Popen[bytes], log: Path) -> None:
        """Waits until it answers."""
        def answers() -> bool:
            assert process.poll() is None, log.read_text()[-2000:]
            return subprocess.run(self.client, input=b"select 1", capture_output=True).returncode == 0
        until(f"{self.name} answers", answers)


class Postgres(Server):
    """With SCRAM and TLS, in a zone that is not UTC. It does not run as root."""

    name = "postgres"

    def __init__(self, stack: ExitStack, unpacked: Path, *extra_settings: str) -> None:
        self.port, home, nobody = free_port(), Path("postgres").resolve(), pwd.getpwnam("nobody")
        user = [f"--reuid={nobody.pw_uid}", f"--regid={nobody.pw_gid}", "--clear-groups"] if os.geteuid() == 0 else []
        if subprocess.run(["setpriv", *user, "test", "-x", str(unpacked), "-a", "-x", str(home.parent)]).returncode != 0:
            # The project lies where its user may not look, and so may TMPDIR.
            copy = Path(stack.enter_context(tempfile.TemporaryDirectory(dir="/tmp")))
            copy.chmod(0o755)
            for part in (it for it in ("lib", "usr/lib", "usr/sbin", "usr/share/postgresql") if (unpacked / it).exists()):
                shutil.copytree(unpacked / part, copy / part, symlinks=True, ignore=shutil.ignore_patterns("bitcode", "mysql", "mariadbd"))
            home, unpacked = copy / "postgres", copy
        home.mkdir()
        self.unpacked, self.user = unpacked, user
        self.certificates = certify(home)
        (home / "password").write_text(PASSWORD)
        for path in [home, *home.iterdir()] if user else []:
            os.chown(path, nobody.pw_uid, nobody.pw_gid)
        [programs] = unpacked.glob("usr/lib/postgresql/*/bin")
        env, log = ["env", "-C", str(home), _libraries(unpacked)], Path("postgres.log")
        made = subprocess.run(["setpriv", *user, *env, str(programs / "initdb"), "-D", "data", "-U", "ana", "--pwfile=password",
                               "--auth=scram-sha-256", "--no-sync", "--locale=C", "-E", "UTF8"], capture_output=True, text=True)
        assert made.returncode == 0, made.stderr
        (home / "data/pg_hba.conf").write_text("hostssl all carl 127.0.0.1/32 cert\nhost all all 127.0.0.1/32 scram-sha-256\n")
        settings = ["listen_addresses=127.0.0.1", f"port={self.port}", "unix_socket_directories=", "fsync=off", "jit=off", "ssl=on",
                    f"ssl_cert_file={home / 'server.pem'}", f"ssl_key_file={home / 'server.key'}", f"ssl_ca_file={home / 'ca.pem'}", "timezone=XYZ-5",
                    *extra_settings]
        process = started(stack, [*user, *env, str(programs / "postgres"), "-D", "data", *(f"--{it}" for it in settings)], log, "QUIT")
        self.client = [*env, f"PGPASSWORD={PASSWORD}", "PGTZ=UTC", "PGCLIENTENCODING=UTF8", str(programs / "psql"), "-XqAt", "-F", "\t",
                       "-P", "null=NULL", "-v", "ON_ERROR_STOP=1", "-h", "127.0.0.1", "-p", str(self.port), "-U", "ana", "postgres"]
        self.await_ready(process, log)

    def address(self, port: int = 0) -> str:
        security = "sslmode=disable" if port else f"sslmode=verify-full&sslrootcert={self.certificates / 'ca.pem'}"
        return f"postgres://ana@127.0.0.1:{port or self.port}/postgres?{security}"


class PgBouncer(Server):
    """With default settings, but for the pool mode. `direct` is the server behind it."""

    name = "postgres"

    def __init__(self, stack: ExitStack, direct: Postgres, *settings: str) -> None:
        self.port, self.direct, log = free_port(), direct, Path("pgbouncer.log")
        config, users = direct.certificates / f"pgbouncer-{self.port}.ini", direct.certificates / "users.txt"
        users.write_text(f'"ana" "{PASSWORD}"\n')
        config.write_text("\n".join(["[databases]", f"postgres = host=127.0.0.1 port={direct.port}", "[pgbouncer]", "listen_addr = 127.0.0.1",
                                     f"listen_port = {self.port}", "unix_socket_dir =", "auth_type = md5", f"auth_file = {users}", *settings, ""]))
        for path in (config, users):
            path.chmod(0o644)
        program = str(direct.unpacked / "usr/sbin/pgbouncer")
        process = started(stack, [*direct.user, "env", _libraries(direct.unpacked), program, str(config)], log)
        self.client = [str(self.port) if word == str(direct.port) else word for word in direct.client]
        self.await_ready(process, log)

    def address(self, port: int = 0) -> str:
        return f"postgres://ana@127.0.0.1:{port or self.port}/postgres"


class MariaDb(Server):
    """With TLS, as lax as it can be, in Latin-1 and in a zone that is not UTC."""

    name = "mariadb"

    def __init__(self, stack: ExitStack, unpacked: Path) -> None:
        self.port, home, log = free_port(), Path("mariadb").resolve(), Path("mariadb.log")
        home.mkdir()
        [tables] = unpacked.glob("usr/share/*/m*_system_tables.sql")
        env = ["env", _libraries(unpacked)]
        server = [*env, str(unpacked / "usr/sbin/mariadbd"), "--no-defaults", f"--basedir={unpacked / 'usr'}", f"--datadir={home}",
                  f"--lc-messages-dir={tables.parent}", f"--tmpdir={home}", "--innodb-log-file-size=8M", "--innodb-use-native-aio=0",
                  "--innodb-flush-log-at-trx-commit=0", "--debug-no-sync", *(["--user=root"] if os.geteuid() == 0 else [])]
        first = f"create database mysql;\nuse mysql;\nSET @auth_root_socket=NULL;\n{tables.read_text()}"
        made = subprocess.run([*server, "--bootstrap"], input=first, capture_output=True, text=True)
        assert made.returncode == 0, made.stderr
        (home / "first.sql").write_text(f"create database shop;\ncreate user ana@'127.0.0.1' identified by '{PASSWORD}';\n"
                                        "grant all on shop.* to ana@'127.0.0.1';\n"
                                        f"grant all on *.* to admin@'127.0.0.1' identified by '{PASSWORD}' with grant option;\n")
        self.certificates = certify(home)
        process = started(stack, [*server, "--bind-address=127.0.0.1", f"--port={self.port}", "--socket=./own.sock", "--skip-name-resolve",
                                  f"--ssl-ca={home / 'ca.pem'}", f"--ssl-cert={home / 'server.pem'}", f"--ssl-key={home / 'server.key'}",
                                  "--sql-mode=", "--default-time-zone=+05:00", f"--init-file={home / 'first.sql'}"], log)
        self.client = [*env, str(unpacked / "usr/bin/mariadb"), "--no-defaults", "--protocol=tcp", "-h127.0.0.1", f"-P{self.port}", "-uana",
                       f"-p{PASSWORD}", "-NBr", "--default-character-set=utf8mb4",
                       "--init-command=set sql_mode='ANSI_QUOTES,NO_BACKSLASH_ESCAPES', time_zone='+00:00'", "shop"]
        self.await_ready(process, log)

    def address(self, port: int = 0) -> str:
        security = "sslmode=disabled" if port else f"sslmode=verify_identity&ssl-ca={self.certificates / 'ca.pem'}"
        return f"mysql://ana@127.0.0.1:{port or self.port}/shop?{security}"


def _libraries(unpacked: Path) -> str:
    """The variable by which programs find the libraries that were unpacked."""
    return "LD_LIBRARY_PATH=" + ":".join(str(it) for folder in ("lib", "usr/lib") for it in unpacked.glob(f"{folder}/*-linux-gnu"))
