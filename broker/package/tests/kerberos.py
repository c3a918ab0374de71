"""A Kerberos realm on the loopback, and the files that a packaged broker and its client need."""

import os
import shutil
import sys
from contextlib import ExitStack
from pathlib import Path

from .brokers import PROJECT

sys.path.append(str(PROJECT / "compat-tests"))
from harness.kdc import Kdc, login_module


def realm(ending: ExitStack, folder: Path, *hosts: str, group: int = 0, at: str = "") -> dict[str, str]:
    """Starts a KDC, writes broker.keytab, krb5.conf and ana.properties, and returns the broker's settings.

    Broker and client see the folder `at` this path.
    """
    kdc = ending.enter_context(Kdc(folder.with_name("kdc")))
    at = at or str(folder)
    folder.mkdir()
    for host in hosts:
        kdc.add(f"kafka/{host}")
        kdc.new_key(f"kafka/{host}", folder / "broker.keytab")
    for file in (kdc.add("ana"), kdc.config):
        shutil.copy(file, folder)
    (folder / "ana.properties").write_text("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=GSSAPI\n"
                                           f"sasl.jaas.config={login_module(f'{at}/ana.keytab', 'ana')}\n")
    for file in folder.iterdir():
        os.chown(file, 0, group)
        file.chmod(0o440)
    return {"sasl.enabled.mechanisms": "GSSAPI",
            "listener.name.sasl_plaintext.gssapi.sasl.jaas.config": login_module(f"{at}/broker.keytab", f"kafka/{hosts[0]}")}
