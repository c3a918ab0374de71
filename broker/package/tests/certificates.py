"""Certificates for tests."""

import subprocess
from pathlib import Path


def certify(folder: Path, *names: str) -> Path:
    """Makes an authority, and its certificate for names as `DNS:localhost`: ca.crt, tls.crt and tls.key in a new folder."""
    folder.mkdir(parents=True)
    new = ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", "365"]
    for more in (
        ["-subj", "/CN=authority", "-keyout", "ca.key", "-out", "ca.crt"],
        ["-subj", "/CN=weir", "-keyout", "tls.key", "-out", "tls.crt", "-CA", "ca.crt", "-CAkey", "ca.key",
         "-addext", "basicConstraints=CA:false", "-addext", f"subjectAltName={','.join(names)}"],
    ):
        subprocess.run([*new, *more], cwd=folder, check=True, capture_output=True)
    (folder / "ca.key").unlink()
    return folder
