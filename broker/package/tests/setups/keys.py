"""Certificates and stores for the configurations, generated once."""

import atexit
import functools
import shutil
import subprocess
import tempfile
from pathlib import Path

STORE_PASSWORD = "store-secret"
# A JKS file can protect its key with another password.
KEY_PASSWORD = "key-secret"
HOSTS = ("localhost", "broker", "kafka", *(f"kafka-{node}" for node in range(7)), "*.my-cluster-kafka-brokers.shop.svc",
         "*.kafka-controller-headless.shop.svc")


@functools.cache
def folder() -> Path:
    """NAME.key and NAME.crt for `ca`, `broker`, `app`, `admin` and the self-signed `stranger`, and the broker's stores."""
    top = Path(tempfile.mkdtemp(prefix="weir-keys-"))
    atexit.register(shutil.rmtree, top)

    def run(*command: str) -> None:
        subprocess.run(command, cwd=top, check=True, capture_output=True)

    def certificate(name: str, subject: str, *options: str) -> None:
        run("openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", subject,
            "-keyout", f"{name}.key", "-out", f"{name}.crt", *options)

    def keytool(*options: str) -> None:
        run("keytool", "-J-XX:TieredStopAtLevel=1", *options, "-noprompt")

    signed = ("-CA", "ca.crt", "-CAkey", "ca.key", "-addext", "basicConstraints=CA:FALSE")
    certificate("ca", "/CN=authority")
    certificate("broker", "/O=io.strimzi/CN=my-cluster-kafka", *signed,
                "-addext", "subjectAltName=" + ",".join(f"DNS:{host}" for host in HOSTS))
    certificate("app", "/O=Shop/CN=app", *signed)
    certificate("admin", "/CN=admin", *signed)
    certificate("stranger", "/CN=admin")
    run("openssl", "pkcs12", "-export", "-in", "broker.crt", "-inkey", "broker.key", "-name", "broker", "-out", "broker.p12",
        "-passout", f"pass:{STORE_PASSWORD}")
    for name, key_password in (("broker.jks", STORE_PASSWORD), ("two-passwords.jks", KEY_PASSWORD)):
        keytool("-importkeystore", "-srckeystore", "broker.p12", "-srcstorepass", STORE_PASSWORD, "-srcalias", "broker",
                "-destkeystore", name, "-deststoretype", "JKS", "-deststorepass", STORE_PASSWORD, "-destkeypass", key_password)
    for name, kind in (("trust.jks", "JKS"), ("trust.p12", "PKCS12")):
        keytool("-importcert", "-file", "ca.crt", "-keystore", name, "-storetype", kind, "-storepass", STORE_PASSWORD)
    return top
