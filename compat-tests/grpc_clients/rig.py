"""What the checks share."""

import subprocess
import time
from collections.abc import Callable

import grpc
from weir_kv import WeirError
from weir_kv.error import translated

from harness.brokers import Weir

SECONDS = 120


def weir(*arguments: str) -> str:
    """What a command prints."""
    ran = subprocess.run([str(Weir.binary), *arguments], capture_output=True, text=True, timeout=SECONDS)
    assert ran.returncode == 0, f"weir {arguments}: {ran.stderr}"
    return ran.stdout


def refused(code: grpc.StatusCode, words: str, call: Callable[[], object]) -> None:
    """A call ends with this code, and a message that has these words."""
    try:
        with translated():
            answer = call()
    except WeirError as error:
        assert error.code == code and words in error.message, (error.code, error.message)
    else:
        raise AssertionError(f"not {code}, but {answer!s:.200}")


def until(what: str, look: Callable[[], object]) -> None:
    """Waits until something is so."""
    end = time.monotonic() + SECONDS
    while not look():
        assert time.monotonic() < end, f"not so after {SECONDS} s: {what}"
        time.sleep(0.02)
