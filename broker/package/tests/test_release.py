"""release.sh, and that the workflow, the Dockerfile, `./test ship` and the manual build the same way."""

import json
import os
import re
import tempfile
import tomllib
import unittest
from pathlib import Path

from image import BUILD

from .brokers import BINARY, PACKAGE, PROJECT
from .debian import run

WORKFLOW = PROJECT / ".github/workflows/release.yml"
MANUAL = PROJECT / "docs/getting-started/install.md"


class Release(unittest.TestCase):
    def test_files(self) -> None:
        out = Path(self.enterContext(tempfile.TemporaryDirectory(prefix="weir release ")))
        run(PACKAGE / "release.sh", os.path.relpath(out), os.path.relpath(BINARY))
        version = run(BINARY, "--version").split()[1]
        name = f"weir-{version}-linux-{os.uname().machine}"
        checked = run("env", "-C", out, "LC_ALL=C", "sha256sum", "--check", f"{name}.sha256")
        images = {"image.tar": "weir", "testcontainers.tar": "weir-testcontainers"}
        self.assertEqual(checked.splitlines(), [f"{name}.{kind}: OK" for kind in ("tar.gz", "deb", *images)])

        run("tar", "-xf", out / f"{name}.tar.gz", "-C", out)
        self.assertEqual(sorted(os.listdir(out / name)), ["LICENSE", "THIRD-PARTY", "weir"])
        self.assertEqual(run(out / name / "weir", "--version"), run(BINARY, "--version"))
        self.assertEqual(run("dpkg-deb", "--field", out / f"{name}.deb", "Version").partition("+")[0], version)
        for kind, repository in images.items():
            (manifest,) = json.loads(run("tar", "-xOf", out / f"{name}.{kind}", "manifest.json"))
            self.assertEqual(manifest["RepoTags"], [f"{repository}:{version}"])

    def test_one_build_command(self) -> None:
        for path in (PACKAGE / "release.sh", PACKAGE / "Dockerfile", MANUAL):
            self.assertIn(f"{BUILD}\n", path.read_text(), path)
        for path in (WORKFLOW, PROJECT / "tests/parts/packages.sh", MANUAL):
            self.assertIn("broker/package/release.sh target/packages\n", path.read_text(), path)

    def test_the_workspace_has_the_profile_and_rust_version(self) -> None:
        manifest = tomllib.loads((PROJECT / "Cargo.toml").read_text())
        for path in (WORKFLOW, PACKAGE / "Dockerfile"):
            self.assertEqual(re.findall(r"rust:([\d.]+)", path.read_text()), [manifest["workspace"]["package"]["rust-version"]])
        self.assertIn("dist", list(manifest["profile"]))
