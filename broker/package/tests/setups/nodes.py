"""Starts the nodes of a configuration: on Weir's image, or on Apache Kafka."""

import os
import re
import shutil
import socket
import subprocess
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from ..brokers import PROJECT, start
from ..container import Container
from ..image import built
from . import keys

USER = 1000
SECRETS = "/etc/kafka/secrets"
CLUSTER_SECRET = "/run/secrets/cluster"


@dataclass
class Node:
    """One container of a configuration."""

    host: str
    address: str
    environment: dict[str, str]
    files: dict[str, bytes]
    volumes: list[str]


@dataclass
class Running:
    """A started node."""

    process: subprocess.Popen[bytes]
    log: Path
    ready: str
    # Where its writable mounts are on this machine.
    root: Path


def expand(entries: list[dict[str, Any]]) -> list[Node]:
    """The nodes that a configuration's entries stand for."""
    each = [(entry, str(number)) for entry in entries for number in entry.get("ids", [""])]
    nodes = []
    for index, (entry, number) in enumerate(each):
        address = f"127.0.0.{10 + index}"
        environment = {name: str(value).replace("{id}", number) for name, value in entry.get("env", {}).items()}
        texts = {path: text.replace("{id}", number) for path, text in entry.get("files", {}).items()}
        if len(each) > 1:
            environment = {name: _narrow(value, address) if re.fullmatch("KAFKA_(CFG_)?LISTENERS", name) else value
                           for name, value in environment.items()}
            texts = {path: re.sub("(?m)^listeners=.*", lambda line: _narrow(line[0], address), text)
                     for path, text in texts.items()}
            environment |= {"KAFKA_WEIR_ADMIN_LISTEN": f"{address}:9644", "KAFKA_WEIR_CLUSTER_SECRET_FILE": CLUSTER_SECRET}
            texts[CLUSTER_SECRET] = "the same on all nodes"
        files = {path.replace("{id}", number): (keys.folder() / text[1:]).read_bytes() if text.startswith("@") else text.encode()
                 for path, text in texts.items()}
        nodes.append(Node(entry["host"].replace("{id}", number), address, environment, files, entry.get("volumes", [])))
    return nodes


def hosts(nodes: list[Node]) -> str:
    """Lines for /etc/hosts."""
    return "".join(f"{node.address} {node.host}\n" for node in nodes)


def start_weir(ending: ExitStack, folder: Path, node: Node, names: str) -> Running:
    """Starts Weir's image with the node's variables and mounts."""
    _write(folder / "files", node.files)
    parents = {Path(path).parent for path in node.files}
    mounts = {str(parent): folder / "files" / parent.relative_to("/") for parent in parents if not parents & set(parent.parents)}
    volumes = {inside: folder / inside.lstrip("/") for inside in ("/tmp", "/var/lib/weir", *node.volumes)}
    for volume in volumes.values():
        volume.mkdir(parents=True)
        os.chown(volume, USER, USER)
    _, root, config = built()
    container = Container(root, config, volumes.pop("/var/lib/weir"), node.environment, mounts=mounts, volumes=volumes,
                          network=os.getpid(), names=names, host_name=node.host)
    ending.enter_context(container)
    return Running(container.process, container.log, "weir ready", folder)


def start_kafka(ending: ExitStack, folder: Path, node: Node, libs: str) -> Running:
    """Starts Apache Kafka as its image would. The files go to their real paths, so this is for a throwaway machine only."""
    socket.sethostname(node.host)
    _write(Path("/"), node.files)
    for path in node.files:
        ending.callback(os.unlink, path)
    variables = node.environment | _secrets(node)
    mounted = node.files.get(variables.get("WEIR_CONFIG", "/mnt/shared/config/server.properties"), b"").decode()
    lines = [f"{_property(name)}={value}" for name, value in variables.items() if re.match("KAFKA_(?!.*OPTS$)", name)]
    folder.mkdir()
    properties = folder / "server.properties"
    # Every directory is this node's own.
    properties.write_text("\n".join([mounted, *lines, f"log.dirs={folder}/data", f"metadata.log.dir={folder}/data"]))
    java = [shutil.which("java") or "java", "-Xmx512m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", f"{libs}/*",
            f"-Dlog4j2.configurationFile={PROJECT}/compat-tests/kafka/log4j2.xml"]
    subprocess.run([*java, "kafka.tools.StorageTool", "format", "-t", "4L6g3nShT-eMCtK--X86sw", "-c", properties], env=variables,
                   check=True, stdout=subprocess.DEVNULL)
    options = [option for option in variables.get("KAFKA_OPTS", "").split() if not option.startswith("-javaagent")]
    process = start(ending, folder / "log", *java, *options, "kafka.Kafka", properties, environment=variables)
    return Running(process, folder / "log", "Kafka Server started", folder)


def _secrets(node: Node) -> dict[str, str]:
    """The variables that the image's entry point derives from those that name files."""
    derived = {}
    for name, value in node.environment.items():
        if name.endswith("STORE_FILENAME"):
            derived[name.replace("_FILENAME", "_LOCATION")] = f"{SECRETS}/{value}"
        elif name.endswith("_CREDENTIALS"):
            derived[name.replace("_CREDENTIALS", "_PASSWORD")] = node.files[f"{SECRETS}/{value}"].decode().rstrip("\n")
    return derived


def _property(variable: str) -> str:
    return variable.removeprefix("KAFKA_").lower().replace("_", ".").replace("...", "-").replace("..", "_")


def _narrow(listeners: str, address: str) -> str:
    return re.sub(r"://(0\.0\.0\.0)?:", f"://{address}:", listeners)


def _write(root: Path, files: dict[str, bytes]) -> None:
    for path, content in files.items():
        file = root / path.lstrip("/")
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_bytes(content)
