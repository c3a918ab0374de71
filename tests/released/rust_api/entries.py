"""Turns documented crates into listings: signatures for published crates, paths and members for the others."""

from collections import defaultdict
from collections.abc import Iterator

from .exports import Definition, Exports, definition
from .names import UNEXPORTED, Names
from .rustdoc import TEST_FEATURES, Crate, Json
from .syntax import Printer, tagged

# Unstable compiler details, and auto traits that almost any private field changes.
IGNORED_TRAITS = {"Freeze", "UnsafeUnpin", "StructuralPartialEq", "TrivialClone", "UnwindSafe", "RefUnwindSafe"}


def record(crates: list[Crate]) -> dict[str, set[str]]:
    """The listing of each crate. Items with `#[doc(hidden)]` are not promised."""
    return Lister(Exports(crates, include_hidden=False), set()).run()


def current(crates: list[Crate], recorded: set[str]) -> set[str]:
    """All entries, named as in `recorded`. A hidden re-export is enough to keep a path working."""
    return set().union(*Lister(Exports(crates, include_hidden=True), recorded).run().values())


class Lister:
    def __init__(self, exports: Exports, recorded: set[str]) -> None:
        self.exports, self.names = exports, Names(exports, recorded)
        self.checking = bool(recorded)
        self.listings: dict[str, set[str]] = defaultdict(set)

    def run(self) -> dict[str, set[str]]:
        for item, paths in self.exports.paths.items():
            for path in paths:
                self._export(path, item)
        for crate in self.exports.crates.values():
            self._features(crate)
            for impl in self.exports.visible(crate, [it["id"] for it in crate.doc["index"].values() if "impl" in it["inner"]]):
                self._impl(crate, impl["inner"]["impl"])
        return self.listings

    def _add(self, path: str, summary: str | None, *details: str) -> None:
        crate = self.exports.crates[path.partition("::")[0]]
        facts = list(details) if crate.published else []
        if summary and (self.checking or not facts):
            facts.append(summary)
        self.listings[crate.name].update(f"{path}: {fact}" for fact in facts)

    def _printer(self, crate: Crate) -> Printer:
        return Printer(lambda item_id: self.names.of(definition(crate, item_id)))

    def _features(self, crate: Crate) -> None:
        features = crate.package["features"]
        self._add(crate.name, f"package {crate.package['name']}")
        for feature in features.keys() - TEST_FEATURES:
            self._add(crate.name, f"feature {feature}")
            for implied in features.keys() & features[feature]:
                self._add(crate.name, f"feature {feature} enables {implied}")

    def _export(self, path: str, item: Definition) -> None:
        if item not in self.exports.items or (item.kind != "module" and path != self.names.of(item)):
            self._add(path, f"same {item.kind} as {self.names.of(item)}")
            return
        self._add(path, item.kind)
        crate, content = self.exports.items[item]
        self._item(path, crate, content, self._printer(crate))

    def _item(self, path: str, crate: Crate, item: Json, printer: Printer, context: str = "") -> None:
        kind, inner = tagged(item["inner"])
        ids, has_private = _members(kind, inner)
        members = self.exports.visible(crate, ids)
        details = [detail + context for detail in _signature(kind, inner, printer)]
        # Additions that break callers: a required trait item, or a member of a type that can be built or matched in full.
        if kind == "trait":
            everything = [crate.doc["index"][str(item_id)] for item_id in ids]
            details.append(f"requires {{{', '.join(sorted(it['name'] for it in everything if _is_required(it)))}}}")
        elif kind in ("struct", "enum", "variant") and not has_private and len(members) == len(ids):
            if "non_exhaustive" not in item["attrs"]:
                form = kind if kind == "enum" else tagged(inner["kind"])[0]
                details.append(f"exhaustive {form} {{{', '.join(sorted(it['name'] for it in members))}}}")
        self._add(path, kind, *details)
        for member in members:
            self._item(f"{path}::{member['name']}", crate, member, printer)

    def _impl(self, crate: Crate, impl: Json) -> None:
        trait = impl["trait"]
        if impl["blanket_impl"] or impl["is_negative"] or (trait and trait["path"].rpartition("::")[2] in IGNORED_TRAITS):
            return
        mentioned = (definition(crate, item_id) for item_id in _ids([impl["for"], trait]))
        owners = [self.names.of(item) for item in mentioned if item in self.exports.items]
        if not owners or any(owner.startswith(UNEXPORTED) for owner in owners):
            return
        # An impl is promised in full only if all of its workspace types are.
        owner = min(owners, key=lambda path: self.exports.crates[path.partition("::")[0]].published) if trait else owners[0]
        printer = self._printer(crate)
        printer.self_type = printer.type(impl["for"])
        parameters, where = printer.parameters(impl["generics"]), printer.where(impl["generics"])
        members = self.exports.visible(crate, impl["items"])
        if trait:
            target = "" if printer.self_type == owner else f" for {printer.self_type}"
            types = sorted(
                f"; type {it['name']} = {printer.type(it['inner']['assoc_type']['type'])}"
                for it in members
                if "assoc_type" in it["inner"]
            )
            self._add(owner, None, f"impl{parameters} {printer.path(trait)}{target}{where}{''.join(types)}")
            return
        context = "" if printer.self_type == owner else f"; in impl{parameters} {printer.self_type}{where}"
        for member in members:
            self._item(f"{owner}::{member['name']}", crate, member, printer, context)


def _signature(kind: str, inner: Json, printer: Printer) -> Iterator[str]:
    match kind:
        case "function":
            yield printer.function(inner)
            if inner["header"]["is_const"]:
                yield "const fn"
        case "struct_field":
            yield f"field {printer.type(inner)}"
        case "constant" | "static" | "assoc_const":
            yield f"{kind} {printer.type(inner['type'])}"
        case "variant" if inner["discriminant"]:
            yield f"discriminant {inner['discriminant']['value']}"
        case "proc_macro":
            yield from (f"helper attribute {helper}" for helper in inner["helpers"])
        case "struct" | "enum" | "union" | "trait" | "type_alias" | "assoc_type":
            bounds = f": {printer.bounds(inner['bounds'])}" if inner.get("bounds") else ""
            value = f" = {printer.type(inner['type'])}" if inner.get("type") else ""
            safety = "unsafe " if inner.get("is_unsafe") else ""
            parameters = printer.parameters(inner["generics"]) or "<>"
            yield f"{safety}{kind}{parameters}{bounds}{value}{printer.where(inner['generics'])}"
            if inner.get("is_dyn_compatible"):
                yield "dyn compatible"


def _members(kind: str, inner: Json) -> tuple[list[int | None], bool]:
    """The ids of an item's fields, variants or trait items, and whether it also has private ones."""
    match kind:
        case "trait":
            return inner["items"], False
        case "enum":
            return inner["variants"], inner["has_stripped_variants"]
        case "struct" | "variant":
            fields = tagged(inner["kind"])[1] or []
            return (fields, None in fields) if isinstance(fields, list) else (fields["fields"], fields["has_stripped_fields"])
    return [], False


def _is_required(trait_item: Json) -> bool:
    kind, inner = tagged(trait_item["inner"])
    return not inner[{"function": "has_body", "assoc_const": "value", "assoc_type": "type"}[kind]]


def _ids(value: Json) -> Iterator[int]:
    """The items that a type mentions, outermost first."""
    if isinstance(value, dict):
        if "id" in value:
            yield value["id"]
        yield from _ids(list(value.values()))
    elif isinstance(value, list):
        for element in value:
            yield from _ids(element)
