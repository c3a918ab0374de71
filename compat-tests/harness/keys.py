"""Certificates, key stores and signed tokens for the secured broker and its clients, made by openssl and keytool as an operator would."""

import base64
import json
import shutil
import subprocess
import time
from pathlib import Path

from . import install, java, paths
from .process import Failure, run

FOLDER = paths.TARGET / "keys"
# Of every store, and of the key in it.
STORE_PASSWORD = "store-secret"
ISSUER, AUDIENCE = "https://issuer.invalid", "weir-compat"
DAYS = 3650
# The serial numbers of the broker's certificate, and of the one that replaces it.
FIRST_SERIAL, SECOND_SERIAL = 1, 2


def prepare() -> None:
    """Makes all of them, once."""
    if not shutil.which("openssl"):
        raise Failure("openssl is not installed; install your system's package openssl")
    install.when_changed("keys", [Path(__file__)], _make)


def _make() -> None:
    shutil.rmtree(FOLDER, ignore_errors=True)
    FOLDER.mkdir(parents=True)
    elliptic = ["ec", "-pkeyopt", "ec_paramgen_curve:P-256"]
    _openssl("req", "-x509", "-newkey", *elliptic, "-nodes", "-keyout", "ca.key", "-out", "ca.crt", "-subj", "/CN=Weir's tests",
             "-days", str(DAYS), "-addext", "keyUsage=critical,keyCertSign")
    _certificate("broker", "/CN=broker", ["rsa:2048"], FIRST_SERIAL)
    _certificate("second", "/CN=broker", elliptic, SECOND_SERIAL)
    _certificate("app", "/O=Weir/CN=app", elliptic, 3)
    # The same name, but nobody vouches for it.
    _certificate("stranger", "/O=Weir/CN=app", elliptic, 4, is_signed=False)
    for kind, name in (("JKS", "broker.jks"), ("PKCS12", "broker-keytool.p12")):
        _keytool("-importkeystore", "-srckeystore", "broker.p12", "-srcstorepass", STORE_PASSWORD, "-destkeystore", name,
                 "-deststoretype", kind, "-deststorepass", STORE_PASSWORD)
    for kind, name in (("JKS", "trust.jks"), ("PKCS12", "trust.p12")):
        _keytool("-importcert", "-file", "ca.crt", "-alias", "ca", "-keystore", name, "-storetype", kind, "-storepass", STORE_PASSWORD)
    _tokens()


def _certificate(name: str, subject: str, key: list[str], serial: int, is_signed: bool = True) -> None:
    """NAME.key and NAME.crt, and both together as NAME.pem and NAME.p12."""
    _openssl("req", "-x509", "-newkey", *key, "-nodes", "-keyout", f"{name}.key", "-out", f"{name}.crt", "-subj", subject,
             "-days", str(DAYS), "-set_serial", str(serial), *(("-CA", "ca.crt", "-CAkey", "ca.key") if is_signed else ()),
             "-addext", "basicConstraints=critical,CA:FALSE", "-addext", "subjectAltName=DNS:localhost,IP:127.0.0.1")
    (FOLDER / f"{name}.pem").write_text((FOLDER / f"{name}.key").read_text() + (FOLDER / f"{name}.crt").read_text())
    _openssl("pkcs12", "-export", "-in", f"{name}.crt", "-inkey", f"{name}.key", "-name", name, "-out", f"{name}.p12",
             "-passout", f"pass:{STORE_PASSWORD}")


def _tokens() -> None:
    """An issuer's keys as jwks.json; a good token of the user `app`, and one for each thing that can be wrong with it."""
    _openssl("genpkey", "-algorithm", "RSA", "-out", "issuer.key")
    modulus = bytes.fromhex(_output("rsa", "-in", "issuer.key", "-noout", "-modulus").decode().split("=")[1])
    key = {"kty": "RSA", "kid": "one", "use": "sig", "alg": "RS256", "n": _encoded(modulus), "e": "AQAB"}
    (FOLDER / "jwks.json").write_text(json.dumps({"keys": [key]}))
    now = int(time.time())
    good = {"sub": "app", "iss": ISSUER, "aud": AUDIENCE, "iat": now - 7200, "exp": now + DAYS * 86_400}
    for name, changes in {"app": {}, "forged": {}, "unsigned": {}, "expired": {"exp": now - 3600}, "audience": {"aud": "others"},
                          "issuer": {"iss": "https://other.invalid"}, "early": {"nbf": good["exp"] - 1}, "nobody": {"sub": None},
                          "endless": {"exp": None}}.items():
        header = {"alg": "none"} if name == "unsigned" else {"alg": "RS256", "kid": "one", "typ": "JWT"}
        claims = {claim: value for claim, value in (good | changes).items() if value is not None}
        signed = ".".join(_encoded(json.dumps(part).encode()) for part in (header, claims))
        signature = _output("dgst", "-sha256", "-sign", "broker.key" if name == "forged" else "issuer.key", given=signed.encode())
        (FOLDER / f"{name}.jwt").write_text(f"{signed}.{'' if name == 'unsigned' else _encoded(signature)}")


def _encoded(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


def _openssl(*arguments: str) -> None:
    run(["openssl", *arguments], paths.TARGET / "keys.log", f"openssl {arguments[0]}", cwd=FOLDER)


def _output(*arguments: str, given: bytes = b"") -> bytes:
    return subprocess.run(["openssl", *arguments], input=given, capture_output=True, check=True, cwd=FOLDER).stdout


def _keytool(*arguments: str) -> None:
    run([java.binary("keytool"), *(f"-J{flag}" for flag in java.SHORT_LIVED), *arguments, "-noprompt"], paths.TARGET / "keys.log",
        f"keytool {arguments[0]}", cwd=FOLDER)
