"""Cuts only the link between the controller and one other node.

The third node relays, and everything keeps working. With relaying disabled, changes acknowledged meanwhile are still in force.
"""

import argparse
import base64
import http.client
import json
import secrets
import shutil
import signal
import socket
import struct
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager, suppress
from pathlib import Path

from harness import paths
from harness.process import Failure

from .machines import ADMIN_PORT, CLIENT_PORT, Network, host
from .nodes import Node

NUMBERS = [1, 2, 3]
TIMEOUT_SECONDS = 120
# A starting broker waits this long for its metadata lease.
FIRST_LEASE_SECONDS = 2
# Records and rows expire after this time until the change.
EXPIRY_MS = 2000
# Longer than the recovery of a link.
BLOCK_SECONDS = 10
REQUEUE_SECONDS = 4
QUEUE = "--partitions 1 --config cleanup.policy=compact --config kv.enable=true --config kv.value=bytes"
KEYS = [f"key-{number}" for number in range(24)]
SETTINGS = {"log.retention.check.interval.ms": "200", "auto.create.topics.enable": "true", "default.replication.factor": "3"}
NO_RELAY = {"weir.peer.relay.enable": "false"}
AUTHORIZER = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "allow.everyone.if.no.acl.found": "true",
}
TOPIC_AUTHORIZATION_FAILED = 29
# Responses that are filtered by ACLs, and their ports.
LISTINGS = {"/views": CLIENT_PORT, "/console/api/topics": ADMIN_PORT, "/subjects": ADMIN_PORT}
PASSWORD = secrets.token_hex()


class NodeWithLogin(Node):
    """Authenticates on its admin port, so that ACLs apply there."""

    def command(self) -> list[str]:
        password, address = self.directory / "admin.password", host(self.number)
        password.touch(0o600)
        password.write_text(PASSWORD)
        settings = self.settings | {
            "listeners": f"PLAINTEXT://{self.listens},SASL_PLAINTEXT://{address}:9094",
            "log.dirs": str(self.data),
            "weir.admin.listen": f"{address}:{ADMIN_PORT}",
            "weir.admin.listener.name": "SASL_PLAINTEXT",
            "weir.admin.user": "admin",
            "weir.admin.password.file": str(password),
            "weir.console": "on",
        }
        return [*self._inside, str(self.binary), "serve", *(f"--set={name}={value}" for name, value in settings.items())]


class Cluster:
    """Three nodes. They are named by their roles: `stale` cannot reach `controller`, and `bridge` reaches both."""

    controller: Node
    stale: Node
    bridge: Node

    def __init__(self, directory: Path, network: Network, settings: dict[str, str]):
        directory.mkdir()
        secret = directory / "secret"
        secret.touch(0o600)
        secret.write_text(secrets.token_hex())
        self.network = network
        node_type = NodeWithLogin if AUTHORIZER.items() <= settings.items() else Node
        self.nodes = {number: node_type(number, NUMBERS, directory, secret, network) for number in NUMBERS}
        for node in self.nodes.values():
            node.settings |= SETTINGS | settings

    def await_whole(self) -> None:
        for node in self.nodes.values():
            wait("the cluster is whole", lambda node=node: not node.lacks())

    def await_balanced(self) -> None:
        """Every topic has one partition per node, so each node then leads a part of each."""
        self.await_whole()
        wait("the preferred replicas lead", lambda: len({node["leads"] for node in status(self.nodes[1])["nodes"]}) == 1)

    def cut(self) -> None:
        self.await_balanced()
        self.name_roles()
        self.separate(self.controller, self.stale)

    def name_roles(self) -> None:
        self.controller = self.nodes[status(self.nodes[1])["controller"]]
        self.stale, self.bridge = (node for node in self.nodes.values() if node is not self.controller)

    def separate(self, one: Node, other: Node) -> None:
        self.network.cut([one.number], [other.number])
        self.network.cut([other.number], [one.number])


@contextmanager
def running(directory: Path, network: Network, settings: dict[str, str]) -> Iterator[Cluster]:
    cluster = Cluster(directory, network, settings)
    try:
        for node in cluster.nodes.values():
            node.launch()
        cluster.await_whole()
        yield cluster
    finally:
        network.heal()
        for node in cluster.nodes.values():
            node.kill()
            node.disk.remove()


def wait(what: str, is_so: Callable[[], bool]) -> None:
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while not is_so():
        if time.monotonic() > deadline:
            raise Failure(f"timed out waiting until {what}")
        time.sleep(0.2)


def expect(what: str, found: object, expected: object) -> None:
    if found != expected:
        raise Failure(f"{what}: expected {expected!r}, found {found!r}")


def request(node: Node, method: str, path: str, body: object = None, port: int = CLIENT_PORT) -> tuple[int, bytes]:
    login = {"Authorization": "Basic " + base64.b64encode(f"admin:{PASSWORD}".encode()).decode()}
    with closing(http.client.HTTPConnection(host(node.number), port, timeout=TIMEOUT_SECONDS)) as connection:
        connection.request(method, path, None if body is None else json.dumps(body), login if port == ADMIN_PORT else {})
        response = connection.getresponse()
        return response.status, response.read()


def status(node: Node) -> dict:
    return json.loads(request(node, "GET", "/cluster")[1])


def weir(node: Node, command: str, stdin: str = "") -> str:
    done = subprocess.run([node.binary, *command.split(), "--bootstrap-server", node.listens], input=stdin, capture_output=True,
                          text=True, timeout=TIMEOUT_SECONDS)
    if done.returncode:
        raise Failure(f"weir {command}: {done.stdout}{done.stderr}")
    return done.stdout


def create(node: Node, topic: str, *configs: str) -> None:
    weir(node, f"topic create {topic} --partitions 3 --replication-factor 3 " + " ".join(f"--config {it}" for it in configs))


def answers_kafka(node: Node) -> bool:
    """Whether an ApiVersions request gets a response."""
    with socket.create_connection((host(node.number), CLIENT_PORT), TIMEOUT_SECONDS) as connection:
        connection.sendall(struct.pack(">ihhih", 10, 18, 0, 1, -1))
        return bool(connection.recv(4))


def denials_until_closed(node: Node) -> int:
    """Keeps the node busy authorizing Metadata requests until it closes the connection. Returns how many topics it denied."""
    names = [b"\x00\x09probe%04d" % number for number in range(5000)]
    message = struct.pack(">hhihi", 3, 4, 1, -1, len(names)) + b"".join(names) + b"\x00"
    frame, denial = struct.pack(">i", len(message)) + message, struct.pack(">h", TOPIC_AUTHORIZATION_FAILED) + b"\x00\x09probe"
    denials, deadline = 0, time.monotonic() + TIMEOUT_SECONDS
    with socket.create_connection((host(node.number), CLIENT_PORT), TIMEOUT_SECONDS) as connection, suppress(ConnectionError):
        responses = connection.makefile("rb")
        connection.sendall(frame)
        while time.monotonic() < deadline:
            connection.sendall(frame)
            if not (size := responses.read(4)):
                break
            denials += responses.read(int.from_bytes(size)).count(denial)
    return denials


def incomplete_listings(node: Node, path: str, port: int) -> list[bytes]:
    """Repeats a listing until the node is stale. Returns the successful responses that omit the view or its subject."""
    incomplete, deadline = [], time.monotonic() + TIMEOUT_SECONDS
    while time.monotonic() < deadline:
        code, body = request(node, "GET", path, port=port)
        if b"ACLs may be out of date" in body:
            return incomplete
        if code < 500 and b"users-now" not in body:
            incomplete.append(body)
    raise Failure(f"{path} is still served")


def redis(node: Node, command: str, table: str = "users") -> socket.socket:
    """Sends a command for a table, and reads the start of its reply."""
    connection = socket.create_connection((host(node.number), CLIENT_PORT), TIMEOUT_SECONDS)
    for words in (["SELECT", table], command.split()):
        connection.sendall(f"*{len(words)}\r\n".encode() + "".join(f"${len(it)}\r\n{it}\r\n" for it in words).encode())
        reply = connection.recv(4096)
        if reply.startswith(b"-"):
            raise Failure(f"{command}: {reply!r}")
    return connection


def watch(node: Node, path: str) -> socket.socket:
    connection = socket.create_connection((host(node.number), CLIENT_PORT), TIMEOUT_SECONDS)
    connection.sendall(f"GET {path} HTTP/1.1\r\nHost: {node.listens}\r\nConnection: close\r\n\r\n".encode())
    expect(path, connection.recv(4096)[:12], b"HTTP/1.1 200")
    return connection


def read_to_end(stream: socket.socket) -> bytes:
    received, deadline = b"", time.monotonic() + TIMEOUT_SECONDS
    with suppress(ConnectionError):
        while piece := stream.recv(4096):
            received += piece
            if time.monotonic() > deadline:
                raise Failure(f"a stream does not end: {received!r}")
    return received


def health(node: Node) -> set[str]:
    done = subprocess.run([node.binary, "cluster", "health", "--output", "json", "--bootstrap-server", node.listens],
                          capture_output=True, timeout=TIMEOUT_SECONDS)
    return {finding["kind"] for finding in json.loads(done.stdout)["findings"]}


def the_third_node_relays(cluster: Cluster) -> None:
    create(cluster.nodes[1], "users", "cleanup.policy=compact", "kv.enable=true", "kv.indexes=email:unique")
    cluster.cut()
    ends = (cluster.controller, cluster.stale)
    for node, other in (ends, ends[::-1]):
        route = [{"from": node.number, "to": other.number, "through": cluster.bridge.number}]
        wait("the link is relayed", lambda node=node, route=route: status(node)["relayed"] == route)
    cluster.await_balanced()
    expect("health tells of the link", "link_down" in health(cluster.bridge), True)
    # Each write asks the leaders of all three partitions whether its value is free.
    for number, key in enumerate(KEYS):
        node, other = ends[number % 2], ends[1 - number % 2]
        wait(f"{key} is written", lambda key=key, node=node: request(node, "PUT", f"/kv/users/{key}", {"email": key})[0] == 200)
        expect("a duplicate", request(other, "PUT", f"/kv/users/other-{key}", {"email": key})[0], 409)
    create(cluster.stale, "events")
    weir(cluster.stale, "produce events", "one\n")
    expect("the record", weir(cluster.controller, "consume events --exit"), "one\n")


def the_former_relay_is_not_needed(cluster: Cluster) -> None:
    ends = (cluster.controller, cluster.stale)

    def use_redis(client: socket.socket) -> None:
        """Each client has its own connections to the other nodes."""
        for key in KEYS:
            client.sendall(f"DEL missing-{key}\r\n".encode())
            expect("a Redis write", client.recv(4096), b":0\r\n")

    def create_queue(leader: Node) -> str:
        for queue in (f"queue-{it}" for it in range(100)):
            weir(leader, f"topic create {queue} {QUEUE}")
            if json.loads(weir(leader, f"topic describe {queue} --output json"))[0]["partitions"][0]["leader"] == leader.number:
                return queue
        raise Failure(f"node {leader.number} leads no queue")

    with redis(cluster.stale, "PING") as client, redis(cluster.stale, "PING", create_queue(cluster.controller)) as waiter:
        waiter.sendall(f"BLPOP jobs {BLOCK_SECONDS}\r\n".encode())
        use_redis(client)
        cluster.network.heal()
        wait("the link is direct again", lambda: not any(status(node)["relayed"] for node in ends))
        cluster.await_whole()
        cluster.bridge.send(signal.SIGSTOP)
        for number, key in enumerate(f"later-{it}" for it in KEYS):
            node = ends[number % 2]
            wait(f"{key} is written", lambda key=key, node=node: request(node, "PUT", f"/kv/users/{key}", {"email": key})[0] == 200)
        use_redis(client)
        expect("a blocked command", waiter.recv(4096), b"*-1\r\n")


def blocked_clients_lose_no_element(cluster: Cluster) -> None:
    """The leader never sees the other node close its connections over the cut link."""
    def call(client: socket.socket, command: str, last_reply: bytes) -> None:
        client.sendall(f"{command}\r\n".encode())
        received = b""
        while not received.endswith(last_reply) and (piece := client.recv(4096)):
            received += piece
        expect(command, received[-len(last_reply):], last_reply)

    def connection_count(client: socket.socket) -> int:
        client.sendall(b"INFO clients\r\n")
        return int(client.recv(4096).split(b"connected_clients:")[1].split()[0])

    weir(cluster.nodes[1], f"topic create queue {QUEUE}")
    cluster.await_whole()
    leader = cluster.nodes[json.loads(weir(cluster.nodes[1], "topic describe queue --output json"))[0]["partitions"][0]["leader"]]
    other = cluster.nodes[leader.number % len(NUMBERS) + 1]
    with redis(leader, "PING", "queue") as writer:
        # The other node may notice a stall first. It then cancels the wait over a new connection.
        with redis(leader, "WEIR.FOR queue 2", "queue") as old, redis(leader, "WEIR.FOR queue 2", "queue") as new:
            call(old, f"WEIR.WAITER {other.number} 7\r\nWEIR.BLOCK 600000 BLPOP cancelled 0", b"+WAITING\r\n")
            call(new, f"WEIR.WAITER {other.number} 7", b"+OK\r\n")
            call(writer, "RPUSH cancelled a\r\nLLEN cancelled", b":1\r\n:1\r\n")
            expect("the cancelled wait", read_to_end(old)[:10], b"-ELSEWHERE")

        with redis(other, "PING", "queue") as staying, redis(other, "PING", "queue") as leaving:
            for client, key in ((staying, "awaited"), (leaving, "left")):
                call(client, f"PING\r\nBLPOP {key} 0", b"+PONG\r\n")
            wait("both clients wait at the leader", lambda: connection_count(writer) == 3)
            cluster.separate(leader, other)
            leaving.close()
            wait("the link is relayed", lambda: status(leader)["relayed"] and status(other)["relayed"])
            wait("the leader has closed the stalled connections", lambda: connection_count(writer) <= 2)
            # A write before the client has queued again would disconnect it.
            time.sleep(REQUEUE_SECONDS)
            call(writer, "RPUSH left a\r\nLLEN left", b":1\r\n:1\r\n")
            call(writer, "RPUSH awaited a b", b":2\r\n")
            expect("the element", staying.recv(4096), b"*2\r\n$7\r\nawaited\r\n$1\r\na\r\n")


def settings_are_in_force(cluster: Cluster) -> None:
    create(cluster.nodes[1], "events", f"retention.ms={EXPIRY_MS}")
    create(cluster.nodes[1], "users", "cleanup.policy=compact", "kv.enable=true", f"kv.ttl.ms={EXPIRY_MS}")
    cluster.cut()
    bridge, stale = cluster.bridge, cluster.stale
    weir(bridge, "config set retention.ms=-1 --topic events")
    weir(bridge, "produce events -K =", "".join(f"{key}={key}\n" for key in KEYS))
    weir(bridge, "config set kv.ttl.ms=-1 kv.indexes=email:unique --topic users")
    # Once the stale node has transferred its leaderships, the leaders that check unique values all reach each other.
    wait("the stale node leads nothing", lambda: all(it["leads"] == 0 for it in status(bridge)["nodes"] if it["id"] == stale.number))
    for key in KEYS:
        wait(f"{key} is written", lambda key=key: request(bridge, "PUT", f"/kv/users/{key}", {"email": key})[0] == 200)
        expect("a duplicate", request(bridge, "PUT", f"/kv/users/other-{key}", {"email": key})[0], 409)

    expect("a new table", request(bridge, "PUT", "/kv/new/ana", {})[0], 200)
    expect("its row at the stale node", request(stale, "GET", "/kv/new/ana")[0], 503)
    weir(bridge, "topic delete new --yes")

    # Each replica applies retention by itself, so the stale node has to lead again to show what it kept.
    time.sleep(2 * EXPIRY_MS / 1000)
    cluster.network.heal()
    cluster.await_balanced()
    expect("the records", sorted(weir(bridge, "consume events --exit").split()), sorted(KEYS))
    expect("the rows", json.loads(request(stale, "GET", "/kv/users?count")[1]), {"count": len(KEYS)})


def a_watch_on_an_isolated_node_ends(cluster: Cluster) -> None:
    with closing(http.client.HTTPConnection(cluster.stale.listens, timeout=TIMEOUT_SECONDS)) as connection:
        connection.request("GET", "/kv/users?watch")
        response = connection.getresponse()
        expect("the watch", response.status, 200)
        cluster.separate(cluster.stale, cluster.controller)
        cluster.separate(cluster.stale, cluster.bridge)
        wait("the watch ends", lambda: not response.readline())


def a_revoked_permission_is_in_force(cluster: Cluster) -> None:
    create(cluster.nodes[1], "users", "cleanup.policy=compact", "kv.enable=true")
    expect("a write", request(cluster.nodes[1], "PUT", "/kv/users/ana", {})[0], 200)
    weir(cluster.nodes[1], "acl allow * all topic:users")
    weir(cluster.nodes[1], "view create users-now --from users")
    schema = {"schema": '"string"'}
    wait("the schema is registered", lambda: request(cluster.nodes[1], "POST", "/subjects/users-now/versions", schema, ADMIN_PORT)[0] == 200)
    for node in cluster.nodes.values():
        wait("the listings are complete",
             lambda node=node: all(b"users-now" in request(node, "GET", path, port=port)[1] for path, port in LISTINGS.items()))
    cluster.await_whole()
    cluster.name_roles()
    streams = [watch(cluster.stale, "/kv/users?watch"), redis(cluster.stale, "SUBSCRIBE news")]
    cluster.separate(cluster.controller, cluster.stale)
    expect("Kafka before the change", answers_kafka(cluster.stale), True)
    with ThreadPoolExecutor(len(LISTINGS) + 1) as pool:
        denials = pool.submit(denials_until_closed, cluster.stale)
        listings = {path: pool.submit(incomplete_listings, cluster.stale, path, port) for path, port in LISTINGS.items()}
        weir(cluster.bridge, "acl deny * read topic:users")
        expect("denials of requests in progress", denials.result(), 0)
        expect("incomplete listings", {path: it.result() for path, it in listings.items()}, {path: [] for path in LISTINGS})
    for key in KEYS:
        wait(f"{key} is written", lambda key=key: request(cluster.bridge, "PUT", f"/kv/users/{key}", {"is": "secret"})[0] == 200)
    redis(cluster.bridge, "PUBLISH news secret").close()
    for stream in streams:
        with stream:
            expect("a stream at the stale node has the secret", b"secret" in read_to_end(stream), False)
    expect("a read at the stale node", request(cluster.stale, "GET", "/kv/users/ana")[0], 503)
    for path, code in {"/metrics": 503, "/console/api/topics": 503, "/subjects": 500}.items():
        found, body = request(cluster.stale, "GET", path, port=ADMIN_PORT)
        expect(f"{path} at the stale node", (found, b"ACLs may be out of date" in body), (code, True))
    expect("Kafka at the stale node", answers_kafka(cluster.stale), False)
    expect("a read elsewhere", request(cluster.bridge, "GET", "/kv/users/ana")[0], 403)
    cluster.network.heal()
    wait("the node has caught up", lambda: request(cluster.stale, "GET", "/kv/users/ana")[0] == 403)


def a_restarted_node_answers_its_first_client(cluster: Cluster) -> None:
    def is_listening(node: Node) -> bool:
        with socket.socket() as probe:
            return probe.connect_ex((host(node.number), CLIENT_PORT)) == 0

    for node in cluster.nodes.values():
        other = cluster.nodes[node.number % len(NUMBERS) + 1]
        node.stop()
        weir(other, f"acl allow * all topic:missed-{node.number}")
        lease_deadline = time.monotonic() + FIRST_LEASE_SECONDS
        node.launch()
        wait("the node listens", lambda node=node: is_listening(node))
        expect("Kafka at a starting node", answers_kafka(node), True)
        has_lease = b"\nweir_metadata_confirmed 1" in request(node, "GET", "/metrics", port=ADMIN_PORT)[1]
        expect("the node has waited for its lease", has_lease or time.monotonic() > lease_deadline, True)
        cluster.await_whole()


def main() -> int:
    parser = argparse.ArgumentParser(prog="python3 -m faults.partial_cut", description=__doc__)
    parser.add_argument("--weir", type=Path, default=paths.WEIR, help="the binary (target/release/weir)")
    Node.binary = parser.parse_args().weir.resolve()
    directory = paths.TARGET / "faults" / "partial-cut"
    shutil.rmtree(directory, ignore_errors=True)
    directory.mkdir(parents=True)
    try:
        network = Network(directory, NUMBERS)
        with running(directory / "relay", network, {}) as cluster:
            the_third_node_relays(cluster)
            the_former_relay_is_not_needed(cluster)
        with running(directory / "blocked", network, {}) as cluster:
            blocked_clients_lose_no_element(cluster)
        with running(directory / "open", network, NO_RELAY) as cluster:
            settings_are_in_force(cluster)
            a_watch_on_an_isolated_node_ends(cluster)
        with running(directory / "authorizer", network, NO_RELAY | AUTHORIZER) as cluster:
            a_revoked_permission_is_in_force(cluster)
            a_restarted_node_answers_its_first_client(cluster)
    except Failure as failure:
        print(f"partial cut: {failure}\nlogs are in {directory}", file=sys.stderr)
        return 1
    print("partial cut: the link was relayed; without a relay, settings, indexes and ACLs were in force")
    return 0


if __name__ == "__main__":
    sys.exit(main())
