"""Runs tasks in threads, and ends them when the runner is interrupted."""

from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor

from . import process


def run_tasks(tasks: Iterable[Callable[[], None]], at_once: int) -> None:
    """Tasks report their own failures (`Run.guard`); an exception that reaches this function ends the run."""
    with ThreadPoolExecutor(at_once) as pool:
        try:
            for future in [pool.submit(task) for task in tasks]:
                future.result()
        except BaseException:
            process.end_all()
            pool.shutdown(cancel_futures=True)
            raise
