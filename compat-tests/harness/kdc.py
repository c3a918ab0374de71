"""A Kerberos realm on the loopback: MIT's KDC (Debian's krb5-kdc, krb5-admin-server and krb5-user), confined to one directory.

`with Kdc(directory) as kdc:` starts it. Programs find it through `kdc.variables`, a JVM through `kdc.java_option`. Nothing asks DNS.
"""

import os
import subprocess
from pathlib import Path

from .process import await_line, free_ports, run, start, stop

REALM = "WEIR.TEST"


def login_module(keytab: Path | str, principal: str) -> str:
    """A value of `sasl.jaas.config`, for a broker or a client."""
    return ("com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true storeKey=true "
            f'keyTab="{keytab}" principal="{principal}@{REALM}";')


class Kdc:
    """Tickets stay valid for `clock_skew` seconds after their end."""

    def __init__(self, directory: Path, clock_skew: int = 300):
        directory.mkdir(parents=True, exist_ok=True)
        self.directory = directory
        self.config = directory / "krb5.conf"
        self.log = directory / "kdc.log"
        self.java_option = f"-Djava.security.krb5.conf={self.config}"
        self.variables = {"KRB5_CONFIG": str(self.config), "KRB5_KDC_PROFILE": str(self.config),
                          "KRB5CCNAME": f"FILE:{directory}/default.cache", "KRB5RCACHEDIR": str(directory)}
        self.process: subprocess.Popen[bytes] | None = None
        address = f"127.0.0.1:{free_ports(1)[0]}"
        self.config.write_text(f"""\
[libdefaults]
default_realm = {REALM}
clockskew = {clock_skew}
dns_lookup_kdc = false
dns_lookup_realm = false
dns_canonicalize_hostname = false
qualify_shortname = ""
rdns = false
udp_preference_limit = 1
[realms]
{REALM} = {{
  kdc = {address}
  kdc_listen = {address}
  kdc_tcp_listen = {address}
  database_name = {directory}/principals
  key_stash_file = {directory}/stash
}}
[logging]
default = STDERR
""")
        self._run("/usr/sbin/kdb5_util", "create", "-s", "-P", "master password")

    def add(self, principal: str, *options: str) -> Path:
        """Creates a principal, such as `kafka/localhost`, and returns its keytab. The options are those of `addprinc`."""
        self._run("/usr/sbin/kadmin.local", "addprinc", "-randkey", *options, principal)
        return self.new_key(principal, self.directory / f"{principal.replace('/', '_')}.keytab")

    def new_key(self, principal: str, keytab: Path) -> Path:
        """Changes a principal's key, and adds it to this keytab only."""
        self._run("/usr/sbin/kadmin.local", "ktadd", "-k", str(keytab), principal)
        return keytab

    def kinit(self, principal: str, keytab: Path, lifetime: str = "1h") -> Path:
        """Returns a ticket cache with a new ticket."""
        cache = keytab.with_suffix(".cache")
        self._run("kinit", "-k", "-t", str(keytab), "-c", str(cache), "-l", lifetime, principal)
        return cache

    def start(self) -> None:
        self.log.unlink(missing_ok=True)
        self.process = start(["/usr/sbin/krb5kdc", "-n"], self.log, env=os.environ | self.variables)
        await_line(self.process, self.log, "commencing operation", 60)

    def stop(self) -> None:
        if self.process:
            stop(self.process, 0)

    def __enter__(self) -> "Kdc":
        self.start()
        return self

    def __exit__(self, *problem: object) -> None:
        self.stop()

    def _run(self, *command: str) -> None:
        run(list(command), self.directory / "admin.log", " ".join(command), env=os.environ | self.variables)
