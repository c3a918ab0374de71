"""The files that an operator prepares: the unpacked package, certificates, passwords, keys and settings."""

import os
import secrets
from pathlib import Path

from harness import paths
from harness.process import run
from harness.seaweedfs import BUCKET

from ..machines import host

SIZE = 5
# An address of the namespace that routes between the nodes.
STORE_HOST = "10.0.1.1"
REMOTE, BACKUPS = f"s3://{BUCKET}/remote", f"s3://{BUCKET}/backups"
# Only `admin` is a super user. `streams` runs the Kafka clients, `app` the workloads, and `keeper` the backups.
USERS = ("streams", "app", "keeper")
MECHANISM = "SCRAM-SHA-512"

SETTINGS = {
    "security.inter.broker.protocol": "SASL_SSL",
    "sasl.enabled.mechanisms": MECHANISM,
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "weir.admin.user": "admin",
    "default.replication.factor": "3",
    "min.insync.replicas": "2",
    "share.coordinator.state.topic.num.partitions": "4",
    "remote.log.storage.system.enable": "true",
    "weir.remote.store": REMOTE,
    "weir.rebalance.enable": "true",
    # Timers and limits are scaled down, so that logs and caches reach their steady state within minutes.
    "weir.rebalance.interval.ms": "10000",
    "weir.rebalance.dead.broker.ms": "30000",
    "leader.imbalance.check.interval.seconds": "10",
    "remote.log.manager.task.interval.ms": "2000",
    "weir.remote.cache.bytes": str(4 << 20),
    "log.retention.check.interval.ms": "5000",
    "log.cleaner.backoff.ms": "5000",
    "log.cleaner.delete.retention.ms": "120000",
    "log.segment.delete.delay.ms": "10000",
    "share.coordinator.state.topic.segment.bytes": str(1 << 20),
    "metadata.log.max.snapshot.interval.ms": "120000",
    "metadata.max.retention.ms": "120000",
    "weir.scrub.interval.ms": "300000",
}


class Installation:
    """Creating it points this process and its children at the new CA and credentials."""

    def __init__(self, directory: Path, package: Path | None, binary: Path):
        self.directory = directory
        self.secrets = directory / "secrets"
        self.ca, self.certificate = self.secrets / "ca.pem", self.secrets / "broker.pem"
        self.users_key, self.remote_key = self.secrets / "users.key", self.secrets / "remote.key"
        log = directory / "installation.log"
        if package:
            run(["dpkg-deb", "--extract", str(package), str(directory / "package")], log, "unpacking the package")
            binary, shared = directory / "package/usr/bin/weir", directory / "package/usr/share/weir"
            os.environ["WEIR_DEFAULTS"] = str(shared / "defaults.properties")
        else:
            shared = paths.PROJECT / "broker/package"
        self.binary = binary.resolve()
        run([str(shared / "secrets.sh"), str(self.secrets), STORE_HOST, *map(host, range(1, SIZE + 1))], log, "generating secrets",
            env=os.environ | {"AT": str(self.secrets)})
        for file in (self.users_key, self.remote_key, *(self.secrets / f"{user}.password" for user in USERS)):
            file.touch(0o600)
            file.write_text(secrets.token_hex())
        for user in USERS:
            login = self.properties("admin").read_text().replace('"admin"', f'"{user}"')
            self.properties(user).touch(0o600)
            self.properties(user).write_text(login.replace(self.password("admin"), self.password(user)))
        os.environ.update(WEIR_COMMAND_CONFIG=str(self.properties("admin")), SSL_CERT_FILE=str(self.ca),
                          FAULTS_USER="streams", FAULTS_PASSWORD=self.password("streams"))

    def password(self, user: str) -> str:
        return (self.secrets / f"{user}.password").read_text().strip()

    def properties(self, user: str) -> Path:
        return self.secrets / f"{user}.properties"

    def settings(self) -> dict[str, str]:
        """The broker settings that all nodes share."""
        return SETTINGS | {
            "ssl.keystore.location": str(self.certificate),
            "ssl.truststore.location": str(self.ca),
            "weir.admin.password.file": str(self.secrets / "admin.password"),
            "weir.backup.users.key.file": str(self.users_key),
            "weir.remote.key.file": str(self.remote_key),
        }
