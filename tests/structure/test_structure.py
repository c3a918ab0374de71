"""Checks the structure that ARCHITECTURE.md describes: the order of crates, and the layers inside the two largest."""

import json
import subprocess
import unittest
from functools import cache
from pathlib import Path
from typing import Any

from rust_source import CrateRoot, module_path, product_code, product_files, root_paths

PROJECT = Path(__file__).resolve().parents[2]
NOT_PRODUCT = ("tests", "bench", "compat-tests")

# The crates that make up the broker, and which of them each may depend on, directly or not. Any other product crate may depend on
# none of them, except as listed in LIBRARIES.
BASE = {"weir-wire", "weir-metrics", "weir-config"}
SERVER = {"weir-coordinator", "weir-network", "weir-registry", "weir-kafka", "weir-gateways", "weir-view-runtime"}
BROKER_CRATES: dict[str, set[str]] = {
    "weir-wire": set(),
    "weir-metrics": {"weir-wire"},
    "weir-coordinator": {"weir-wire", "weir-metrics"},
    "weir-config": set(),
    "weir-network": BASE,
    "weir-registry": BASE | {"weir-network"},
    "weir-kafka": BASE | {"weir-coordinator", "weir-network", "weir-registry"},
    "weir-view-runtime": BASE | {"weir-coordinator", "weir-network", "weir-registry", "weir-kafka"},
    "weir-health": set(),
    "weir-gateways": BASE | {"weir-network", "weir-registry", "weir-health"},
    "weir-cli": BASE | {"weir-coordinator", "weir-health"},
    "weir-broker": BASE | SERVER | {"weir-health", "weir-cli"},
}
LIBRARIES = {"weir-backup": {"weir-wire", "weir-metrics", "weir-coordinator"}}
# Of the broker's crates, only weir-cli and weir-broker may use these.
TOOL_CRATES = {"weir-databases", "weir-iceberg", "weir-backup", "weir-adopt", "weir-object-storage", "weir-bench"}

# Lowest first. A module imports only from those before it.
LAYERS = {
    "consensus/node/src": "base data_dir transport store maintenance reconciler node lifecycle".split(),
    "kv-layer/tables/src": "planted runtime store table rpc write transaction catalog topic query".split(),
}


@cache
def packages() -> dict[str, Any]:
    """The workspace's members, by name."""
    command = ["cargo", "metadata", "--offline", "--no-deps", "--format-version", "1"]
    metadata = json.loads(subprocess.run(command, cwd=PROJECT, stdout=subprocess.PIPE, check=True).stdout)
    return {package["name"]: package for package in metadata["packages"]}


def product_crates() -> dict[str, Path]:
    """The directory of each crate that ships."""
    directories = {name: Path(package["manifest_path"]).resolve().parent for name, package in packages().items()}
    return {name: path for name, path in directories.items() if path.relative_to(PROJECT).parts[0] not in NOT_PRODUCT}


def dependency_chains(crate: str) -> dict[str, str]:
    """Each member that `crate` depends on, with any features but without its tests, and a shortest chain that leads there."""
    chains = {crate: crate}
    queue = [crate]
    for current in queue:
        for dependency in packages()[current]["dependencies"]:
            name = dependency["name"]
            if dependency["kind"] != "dev" and name in packages() and name not in chains:
                chains[name] = f"{chains[current]} -> {name}"
                queue.append(name)
    del chains[crate]
    return chains


def top_level_modules(source_dir: Path) -> set[str]:
    return {module_path(source_dir, file)[0] for file in product_files(source_dir)} - {"lib"}


def upward_imports(source_dir: Path, layers: list[str]) -> list[str]:
    """Each path in product code that names an item of a higher layer."""
    root = CrateRoot((source_dir / "lib.rs").read_text(), set(layers))
    found = []
    for file in product_files(source_dir):
        module = module_path(source_dir, file)
        if module[0] not in layers:
            continue
        higher = set(layers[layers.index(module[0]) + 1 :])
        for line, path in root_paths(product_code(file.read_text()), len(module)):
            for owner in sorted(root.owners(path) & higher):
                found.append(f"{file.relative_to(PROJECT)}:{line}: crate::{'::'.join(path)} is in the higher layer `{owner}`")
    return found


class StructureTest(unittest.TestCase):
    def assert_none(self, violations: list[str]) -> None:
        if violations:
            self.fail("\n" + "\n".join(violations))

    def test_the_rules_name_existing_crates(self) -> None:
        self.assert_none(sorted({*BROKER_CRATES, *LIBRARIES, *TOOL_CRATES} - packages().keys()))

    def test_crates_depend_only_downward(self) -> None:
        violations = []
        for crate in product_crates():
            forbidden = BROKER_CRATES.keys() - (BROKER_CRATES | LIBRARIES).get(crate, set())
            if crate in BROKER_CRATES and crate not in ("weir-cli", "weir-broker"):
                forbidden |= TOOL_CRATES
            violations += [chain for name, chain in dependency_chains(crate).items() if name in forbidden]
        self.assert_none(violations)

    def test_views_decide_without_io(self) -> None:
        self.assertEqual(set(dependency_chains("weir-view")), {"weir-model"})

    def test_the_client_needs_no_node(self) -> None:
        self.assertNotIn("weir-node", dependency_chains("weir-client"))

    def test_each_feature_of_the_weir_crate_builds_only_its_half(self) -> None:
        engine = {"weir-storage", "weir-consensus", "weir-node", "weir-tables", "weir-text"}
        for feature, forbidden in (("client", engine), ("embedded", {"hyper", "http", "tantivy"})):
            command = f"cargo tree --locked -p weir --no-default-features --features {feature} -e normal --prefix none"
            tree = subprocess.check_output(command.split(), cwd=PROJECT, text=True)
            self.assertEqual({line.split()[0] for line in tree.splitlines()} & forbidden, set(), feature)

    def test_folder_package_and_import_have_one_name(self) -> None:
        violations = []
        for name, directory in product_crates().items():
            (library,) = (it["name"] for it in packages()[name]["targets"] if it["kind"] in (["lib"], ["proc-macro"]))
            in_package = name in (directory.name, f"weir-{directory.name}", f"weir-{directory.parent.name}-{directory.name}")
            if not in_package or library.removeprefix("weir_") != directory.name.replace("-", "_"):
                violations.append(f"{directory.relative_to(PROJECT)} is the package {name}, imported as {library}")
        self.assert_none(violations)

    def test_every_top_level_module_is_a_layer(self) -> None:
        for source_dir, layers in LAYERS.items():
            with self.subTest(source_dir):
                self.assertEqual(set(layers), top_level_modules(PROJECT / source_dir))

    def test_layers_import_only_downward(self) -> None:
        self.assert_none([found for name, layers in LAYERS.items() for found in upward_imports(PROJECT / name, layers)])


class RustSourceTest(unittest.TestCase):
    """The layer test passes if the reader finds nothing, so the reader has tests of its own."""

    ROOT = """
pub use high::{Item, inner::Other as Renamed};
pub use low::Basic;
pub use model::Foreign;
pub use {Item as Released};
pub mod facade {
    pub use crate::high::Report;
    pub use crate::low::Frame;
    pub use {Report as OldReport};
}
"""

    def owners(self, code: str) -> set[str]:
        root = CrateRoot(self.ROOT, {"low", "high"})
        return {owner for _, path in root_paths(product_code(code), depth=2) for owner in root.owners(path)}

    def test_finds_every_form_of_import(self) -> None:
        for code in [
            "use crate::high::X;",
            "use crate::{low::{a, b}, high::{self}};",
            "use crate::{\n    Basic as B,\n    Item,\n};",
            "use crate::Renamed;",
            "use crate::Released;",
            "use crate::facade::OldReport;",
            "use crate::facade;",
            "use crate::*;",
            "use super::super::high::X;",
            "let x = crate::Item { a: 1 };",
            "f('\"', $crate::high::g::<u8>(), '\"');",
            "#[cfg(test)]\nmod tests {\n}\nuse crate::Item;",
        ]:
            with self.subTest(code):
                self.assertIn("high", self.owners(code))

    def test_ignores_what_is_not_an_import(self) -> None:
        for code in [
            "use crate::{Foreign, facade::Frame, low::{high, Item}};",
            "use super::high;",
            "let x = crate::Basic { high: 1 };",
            "/// See [`crate::Item`].",
            'let text = "crate::Item";',
            "#[cfg(test)]\nmod tests {\n    use crate::Item;\n}\n",
        ]:
            with self.subTest(code):
                self.assertNotIn("high", self.owners(code))


if __name__ == "__main__":
    unittest.main()
