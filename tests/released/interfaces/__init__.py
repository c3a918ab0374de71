"""One observer for each listing. An observer exercises the binary in a sandbox and yields the entries it sees."""

from collections.abc import Callable, Iterator

from harness import Sandbox

from . import command_output, commands, http_routes, loggers, metrics, protocols, settings

OBSERVERS: dict[str, Callable[[Sandbox], Iterator[str]]] = {
    "commands": commands.observe,
    "command_output": command_output.observe,
    "settings": settings.observe,
    "metrics": metrics.observe,
    "loggers": loggers.observe,
    "http": http_routes.observe,
    "protocols": protocols.observe,
}


def observe(name: str) -> set[str]:
    with Sandbox() as sandbox:
        return set(OBSERVERS[name](sandbox))
