"""Finds every public path of every item, following re-exports across the crates of a workspace."""

from collections import defaultdict
from typing import NamedTuple

from .rustdoc import Crate, Json

NAMESPACES = {"function": "value", "constant": "value", "static": "value", "macro": "macro", "proc_derive": "macro"}


class Definition(NamedTuple):
    """Identifies an item within one build. The path changes when the item moves, and may be private."""

    path: str
    kind: str


def definition(crate: Crate, item_id: int) -> Definition:
    summary = crate.doc["paths"].get(str(item_id))
    if summary is None:
        # Rustdoc gives no path to a derive macro, or to a private module whose content is re-exported by a glob.
        item = crate.doc["index"][str(item_id)]
        if "proc_macro" in item["inner"]:
            return Definition(f"{crate.name}::{item['name']}", "proc_derive")
        return Definition(f"{crate.name}::{item_id}", next(iter(item["inner"])))
    return Definition("::".join(summary["path"]), summary["kind"])


class Exports:
    def __init__(self, crates: list[Crate], include_hidden: bool) -> None:
        self.include_hidden = include_hidden
        self.crates = {crate.name: crate for crate in crates}
        self.items: dict[Definition, tuple[Crate, Json]] = {
            definition(crate, item["id"]): (crate, item)
            for crate in crates
            for item_id, item in crate.doc["index"].items()
            if item["crate_id"] == 0 and (item_id in crate.doc["paths"] or item["inner"].keys() & {"module", "proc_macro"})
        }
        self.paths: dict[Definition, list[str]] = defaultdict(list)
        for crate in crates:
            self._walk(crate.name, definition(crate, crate.doc["root"]), ())

    def visible(self, crate: Crate, ids: list[int | None]) -> list[Json]:
        """The items with these ids, without those that rustdoc stripped as private."""
        items = filter(None, (crate.doc["index"].get(str(item_id)) for item_id in ids))
        return [item for item in items if self.include_hidden or "doc(hidden)" not in str(item["attrs"])]

    def _walk(self, path: str, item: Definition, parents: tuple[Definition, ...]) -> None:
        self.paths[item].append(path)
        if item.kind == "module" and item not in parents:
            for (name, _), child in self._children(item, ()).items():
                self._walk(f"{path}::{name}", child, (*parents, item))

    def _children(self, parent: Definition, importers: tuple[Definition, ...]) -> dict[tuple[str, str], Definition]:
        """What a module or an enum exports, by name and namespace. Explicit names shadow glob imports."""
        if parent not in self.items or parent in importers:
            return {}
        crate, item = self.items[parent]
        globbed: dict[tuple[str, str], Definition] = {}
        named = {}
        for child in self.visible(crate, item["inner"][parent.kind]["items" if parent.kind == "module" else "variants"]):
            source = child["inner"].get("use", child)
            if "extern_crate" in child["inner"]:
                source = {"name": child["inner"]["extern_crate"]["rename"] or child["name"]}
                target = Definition(child["inner"]["extern_crate"]["name"], "module")
            else:
                target = definition(crate, source["id"])
            if source.get("is_glob"):
                globbed |= self._children(target, (*importers, parent))
            else:
                named[source["name"], NAMESPACES.get(target.kind, "type")] = target
        return globbed | named
