"""Kerberos logins to the image, the Debian package and the chart's pods. Runs in `throwaway`."""

import grp
import os
import shutil
import sys
from pathlib import Path

from . import debian, kerberos
from .brokers import BINARY, PACKAGE
from .container import Container
from .debian import run
from .image import built
from .pods import NAMESPACE, USER, Pods
from .test_chart import EXTERNAL, render
from .throwaway import MARK
from .unit import Unit

MOUNT = "/run/secrets/kerberos"
AS_ANA = ("--command-config", f"{MOUNT}/ana.properties")
ONLY_ANA = {"listeners": "SASL_PLAINTEXT://127.0.0.1:9092", "advertised.listeners": "SASL_PLAINTEXT://localhost:9092",
            "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users": "User:ana"}


class Kerberos(Pods):
    # The KDC runs in this process's network.
    has_own_network = False

    def setUp(self) -> None:
        self.assertTrue(MARK in os.environ, "this installs a package: run it with `python3 -m tests.throwaway`")
        super().setUp()
        self.files = self.folder / "kerberos"

    def test_images_with_a_read_only_root(self) -> None:
        settings = ONLY_ANA | kerberos.realm(self.ending, self.files, "localhost", group=USER, at=MOUNT)
        variables = {"KAFKA_" + name.upper().replace("_", "__").replace(".", "_"): value for name, value in settings.items()}
        for number, (_, root, config) in enumerate((built(), built("--testcontainers"))):
            self.assertIn("Massachusetts", (root / "usr/share/doc/libgssapi-krb5-2/copyright").read_text())
            data = self.folder / f"data-{number}"
            run("cp", "-a", root / "var/lib/weir", data)
            with Container(root, config, data, variables, mounts={MOUNT: self.files}, network=os.getpid()) as container:
                container.await_health()
                # Only the client gets a krb5.conf.
                container.environment |= {"KRB5_CONFIG": f"{MOUNT}/krb5.conf", "WEIR_BOOTSTRAP": "localhost:9092"}
                container.run("weir", "topic", "create", "greetings", *AS_ANA)
                container.run("weir", "produce", "greetings", *AS_ANA, text="hello\n")
                self.assertEqual(container.run("weir", "consume", "greetings", "-e", *AS_ANA).stdout, "hello\n")
                self.assertEqual(container.stop(), 0, container.said())

    def test_debian_package(self) -> None:
        run(sys.executable, PACKAGE / "deb.py", BINARY, self.folder / "weir.deb")
        run("rm", "-rf", debian.DATA, debian.CONFIG.parent)
        run("dpkg", "--install", "--force-confmiss", self.folder / "weir.deb")
        self.assertIn("libgssapi-krb5-2", run("dpkg-query", "--show", "--showformat=${Depends}", "weir"))
        files = Path("/etc/weir/kerberos")
        settings = ONLY_ANA | kerberos.realm(self.ending, files, "localhost", group=grp.getgrnam("weir").gr_gid)
        shutil.copyfile(files / "krb5.conf", "/etc/krb5.conf")
        debian.CONFIG.write_text("".join(f"{name}={value}\n" for name, value in settings.items()))
        weir = ("/usr/bin/weir", "-b", "localhost:9092", "--command-config", files / "ana.properties")
        with Unit(debian.UNIT) as service:
            run(*weir, "topic", "create", "greetings")
            run(*weir, "produce", "greetings", text="hello\n")
            self.assertEqual(run(*weir, "consume", "greetings", "-e"), "hello\n")
            self.assertEqual(service.stop(), 0, service.printed())

    def test_chart(self) -> None:
        hosts = [f"weir-{node}.{domain}" for node in range(3) for domain in (f"weir-nodes.{NAMESPACE}.svc", "example.com")]
        bootstrap = f"weir.{NAMESPACE}.svc"
        kerberos.realm(self.ending, self.files, bootstrap, *hosts, group=USER, at=MOUNT)
        with open(self.files / "ana.properties", "a") as properties:
            properties.write("security.protocol=SASL_SSL\nssl.truststore.location=/run/secrets/weir/ca.pem\n")
        resources = render({"security": {"kerberosSecretName": "kerberos"}, "controllers": {"enabled": True},
                            "external": EXTERNAL | {"addresses": EXTERNAL["addresses"][:3]}})
        self.validate(resources)
        pod = self.apply(resources, kerberos=self.files)[0]
        pod.run("weir", "topic", "create", "orders", "--partitions", "3")
        pod.run("weir", "acl", "allow", "ana", "read", "topic:orders")
        for partition in range(3):
            pod.run("weir", "produce", "orders", "--partition", str(partition), text="a\n")
        for address in (f"{bootstrap}:9092", "weir-1.example.com:9094"):
            self.assertEqual(pod.run("weir", "-b", address, "consume", "orders", "-e", *AS_ANA).stdout, "a\n" * 3)
        self.assertRegex(pod.run("weir", "produce", "orders", *AS_ANA, text="no\n", check=False).stdout, "(?i)authoriz")
