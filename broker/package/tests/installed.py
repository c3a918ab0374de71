"""What the image and the installed Debian package need from their surroundings: CA roots, DNS, time zones and /tmp.

Runs on a throwaway copy of this machine (see `throwaway`), to which it adds two CAs before it builds the packages: a "public" one
among Mozilla's, and a private one as an administrator would. So no test has to change the image's trust store.
"""

import json
import os
import shutil
import ssl
import sys
import tempfile
import unittest
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path

from . import cloud, debian, secrets
from .brokers import BINARY, PACKAGE, until
from .container import Container
from .debian import run
from .image import built
from .throwaway import MARK
from .unit import Unit

PUBLIC, PRIVATE = Path("/tmp/public-ca"), Path("/tmp/private-ca")
DEB = Path("/tmp/weir.deb")
MOZILLA = Path("/usr/share/ca-certificates/mozilla")
RESOLVER = "nameserver 127.0.0.1\n"
USER = 1000
RECORDS = "".join(f"record {number}\n" for number in range(1000))


def setUpModule() -> None:
    if MARK not in os.environ:
        raise AssertionError("this installs packages and CAs: run it with `python3 -m tests.throwaway`")
    for ca, folder in ((PUBLIC, MOZILLA), (PRIVATE, Path("/usr/local/share/ca-certificates"))):
        secrets.make(ca, cloud.HOST, "localhost", group=USER)
        shutil.copyfile(ca / "ca.pem", folder / f"{ca.name}.crt")
    run("update-ca-certificates", "--hooksdir", tempfile.mkdtemp())
    Path("/etc/resolv.conf").unlink(missing_ok=True)
    Path("/etc/resolv.conf").write_text(RESOLVER)
    cloud.serve_dns(unittest.enterModuleContext(ExitStack()))
    with ThreadPoolExecutor() as pool:
        package = pool.submit(run, sys.executable, PACKAGE / "deb.py", BINARY, DEB)
        built()
        package.result()


class Installed(unittest.TestCase):
    def setUp(self) -> None:
        self.ending = self.enterContext(ExitStack())
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.bucket = f"bucket-{os.urandom(4).hex()}"

    def store(self, ca: Path | None, host: str = cloud.HOST) -> dict[str, str]:
        return cloud.KEYS | {"AWS_ENDPOINT_URL": cloud.serve(self.ending, cloud.s3(self.bucket), ca, host)}

    def tier_back_up_and_restore(self, broker, data: Path, as_ana: tuple[str, str]) -> None:
        """`broker(settings)` runs a secured broker, whose /var/lib/weir is `data`, and yields its command and its log."""
        backups = f"s3://{self.bucket}/backups"
        with broker({"log.dirs": "/var/lib/weir/first", "remote.log.storage.system.enable": "true",
                     "weir.remote.store": f"s3://{self.bucket}/tiered", "remote.log.manager.task.interval.ms": "100",
                     "log.retention.check.interval.ms": "100"}) as (weir, log):
            weir("topic", "create", "events", "--config", "remote.storage.enable=true", "--config", "local.retention.ms=1")
            weir("consume", "events", "-e")
            (segment,) = until(lambda: list(data.glob(f"first/events-*/{0:020}.log")), log)
            weir("produce", "events", text=RECORDS)
            until(lambda: not segment.exists(), log)

            self.assertRaisesRegex(AssertionError, "(?i)authentication", weir, "topic", "list", *as_ana)
            weir("user", "add", "ana", text="anas-password\n")
            weir("acl", "allow", "ana", "read", "topic:events")
            self.assertEqual(weir("consume", "events", "-e", *as_ana), RECORDS)
            self.assertRaisesRegex(AssertionError, "(?i)authoriz", weir, "produce", "events", *as_ana, text="no\n")

            weir("backup", backups)
            weir("backup", "verify", backups)
            weir("restore", backups, "--data-dir", "/var/lib/weir/restored")
        shutil.rmtree(data / "first")
        with broker({"log.dirs": "/var/lib/weir/restored"}) as (weir, _):
            self.assertEqual(weir("consume", "events", "-e"), RECORDS)


class Image(Installed):
    @contextmanager
    def container(self, environment: dict[str, str], **options):
        _, root, config = built()
        # An engine provides this file.
        (root / "etc/resolv.conf").write_text(RESOLVER)
        data = self.folder / "data"
        data.mkdir(exist_ok=True)
        os.chown(data, USER, USER)
        with Container(root, config, data, environment, network=os.getpid(), **options) as container:
            container.await_health()
            try:
                yield container
            finally:
                status = container.stop()
            self.assertEqual(status, 0, container.said())

    def test_tiering_backup_and_restore_with_tls_and_users(self) -> None:
        lines = (PACKAGE / "image/secured.env").read_text().splitlines()
        variables = dict(line.split("=", 1) for line in lines if not line.startswith("#")) | self.store(PUBLIC)
        files = secrets.make(self.folder / "secrets", "localhost", group=USER)
        secrets.add_user(files, "ana", "anas-password")

        @contextmanager
        def broker(settings):
            own = {"KAFKA_" + name.upper().replace(".", "_"): value for name, value in settings.items()}
            with self.container(variables | own, mounts={"/run/secrets/weir": files}) as container:
                yield lambda *words, text="": container.run("weir", *words, text=text).stdout, container.said

        self.tier_back_up_and_restore(broker, self.folder / "data", ("--command-config", "/run/secrets/weir/ana.properties"))

    def test_generated_certificates_pass_strict_verification(self) -> None:
        """Python 3.13 and newer verify in this way by default."""
        run("openssl", "verify", "-x509_strict", "-purpose", "sslserver", "-CAfile", PUBLIC / "ca.pem", PUBLIC / "broker.pem")

    def test_has_all_public_roots_and_the_licences(self) -> None:
        _, root, _ = built()
        trusted = ssl.create_default_context(cafile=root / "etc/ssl/certs/ca-certificates.crt").get_ca_certs(binary_form=True)
        self.assertEqual(set(trusted), {ssl.PEM_cert_to_DER_cert(file.read_text()) for file in MOZILLA.iterdir()})
        for package in ("ca-certificates", "tzdata", "libc6"):
            self.assertTrue((root / "usr/share/doc" / package / "copyright").is_file(), package)

    def test_trusts_a_private_ca_only_if_it_is_mounted(self) -> None:
        backup = ("weir", "backup", f"s3://{self.bucket}")
        with self.container(self.store(PRIVATE)) as container:
            self.assertIn("invalid peer certificate", container.run(*backup, check=False).stdout)
            mounted = shutil.copyfile(PRIVATE / "ca.pem", container.root / "etc/ssl/certs/private.pem")
            self.addCleanup(mounted.unlink)
            container.run(*backup)

    def test_aws_ca_bundle_needs_no_system_roots(self) -> None:
        variables = self.store(PRIVATE) | {"AWS_CA_BUNDLE": "/ca/ca.pem", "SSL_CERT_FILE": "/dev/null"}
        with self.container(variables, mounts={"/ca": PRIVATE}) as container:
            container.run("weir", "backup", f"s3://{self.bucket}")

    def test_only_https_needs_system_roots(self) -> None:
        backup = ("weir", "backup", f"s3://{self.bucket}/backups")
        tiering = {"KAFKA_REMOTE_LOG_STORAGE_SYSTEM_ENABLE": "true", "KAFKA_WEIR_REMOTE_STORE": f"s3://{self.bucket}/tiered"}
        with self.container(self.store(None) | tiering | {"SSL_CERT_FILE": "/dev/null"}) as container:
            container.run(*backup)
            container.environment |= self.store(PUBLIC)
            self.assertIn("install the ca-certificates package", container.run(*backup, check=False).stdout)

    def test_cloud_identities(self) -> None:
        authorizations: list[str] = []
        store = cloud.serve(self.ending, cloud.refusing_store(authorizations), PUBLIC)
        remote, local = cloud.serve(self.ending, cloud.token_service, PUBLIC), cloud.serve(self.ending, cloud.token_service)
        (self.folder / "pod").mkdir()
        (self.folder / "pod/token").write_text(cloud.POD_TOKEN)
        # The variables that each platform injects, with every endpoint replaced by a local one.
        endpoints = {"AWS_ENDPOINT_URL_S3": store, "AWS_ENDPOINT_URL_STS": remote, "AWS_METADATA_ENDPOINT": local,
                     "AZURE_STORAGE_ENDPOINT": store, "AZURE_AUTHORITY_HOST": f"{remote}/", "AZURE_MSI_ENDPOINT": local,
                     "GOOGLE_BASE_URL": store, "GCE_METADATA_HOST": local.removeprefix("http://"),
                     "GCE_METADATA_IP": local.removeprefix("http://")}
        platforms = (
            ("s3", {"AWS_ROLE_ARN": "arn:aws:iam::1:role/weir", "AWS_WEB_IDENTITY_TOKEN_FILE": "/pod/token"}),
            ("s3", {"AWS_CONTAINER_CREDENTIALS_FULL_URI": local, "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE": "/pod/token"}),
            ("gs", {"GOOGLE_USE_METADATA_SERVER": "true"}),
            ("az", {"AZURE_CLIENT_ID": "client", "AZURE_TENANT_ID": "tenant", "AZURE_FEDERATED_TOKEN_FILE": "/pod/token",
                    "AZURE_STORAGE_ACCOUNT_NAME": "account"}))
        with self.container(endpoints, mounts={"/pod": self.folder / "pod"}) as container:
            common = container.environment
            for scheme, variables in platforms:
                with self.subTest(variables):
                    authorizations.clear()
                    container.environment = common | variables
                    done = container.run("weir", "backup", "list", f"{scheme}://bucket/backups", check=False)
                    self.assertIn(cloud.ISSUED, "".join(authorizations), done.stdout)

    def test_reads_local_times_in_the_zone_of_tz(self) -> None:
        midnight_utc, hour = 1_767_225_600_000, 3_600_000
        records = "\n".join(json.dumps({"value": str(at), "timestamp": midnight_utc + at * hour}) for at in range(24))
        with self.container({"TZ": "Europe/Berlin"}) as container:
            container.run("weir", "topic", "create", "hours", "--config", "retention.ms=-1")
            container.run("weir", "produce", "hours", "--input", "json", text=records)
            self.assertEqual(container.run("weir", "consume", "hours", "--from-time", "2026-01-01 12:00", "-c1").stdout, "11\n")

    def test_exports_and_imports_through_tmp(self) -> None:
        url = f"s3://{self.bucket}/users.parquet"
        # The root is read-only here, so mount a copy with the same mode.
        tmp = shutil.copytree(built()[1] / "tmp", self.folder / "tmp")
        with self.container(self.store(PUBLIC), volumes={"/tmp": tmp}) as container:
            container.run("weir", "kv", "put", "users", "ana", '{"age":31}')
            container.run("weir", "kv", "export", "users", url)
            container.run("weir", "kv", "import", "copy", url)
            self.assertEqual(json.loads(container.run("weir", "kv", "get", "copy", "ana").stdout), {"age": 31})


class Debian(Installed):
    @classmethod
    def setUpClass(cls) -> None:
        run("rm", "-rf", debian.DATA, debian.CONFIG.parent)
        run("dpkg", "--install", "--force-confmiss", DEB)

    def test_depends_on_roots_and_time_zones(self) -> None:
        depends = run("dpkg-query", "--show", "--showformat=${Depends}", "weir").split(", ")
        self.assertLessEqual({"ca-certificates", "tzdata"}, set(depends))

    def test_tiering_backup_and_restore_with_tls_and_users(self) -> None:
        files = debian.secure()
        secured = debian.CONFIG.read_text()
        store = self.store(PRIVATE, "localhost")
        variables = store | {"WEIR_BOOTSTRAP": "localhost:9093", "WEIR_COMMAND_CONFIG": f"{files}/admin.properties"}
        command = ("setpriv", "--reuid=weir", "--regid=weir", "--init-groups", "timeout", "60",
                   "env", "-i", *map("=".join, variables.items()), "/usr/bin/weir")

        @contextmanager
        def broker(settings):
            debian.CONFIG.write_text(secured + "".join(f"{name}={value}\n" for name, value in settings.items()))
            with Unit(debian.UNIT, store) as service:
                yield lambda *words, text="": run(*command, *words, text=text), service.printed
                self.assertEqual(service.stop(), 0, service.printed())

        self.tier_back_up_and_restore(broker, debian.DATA, ("--command-config", f"{files}/ana.properties"))
