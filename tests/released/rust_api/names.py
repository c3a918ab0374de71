"""Names items by a public path, so that a listing does not depend on where they are defined."""

from .exports import Definition, Exports

MAIN_CRATE = "weir"
UNEXPORTED = "(unexported)"


class Names:
    def __init__(self, exports: Exports, recorded: set[str]) -> None:
        self.exports, self.recorded = exports, recorded
        self.names = {
            item: min(paths, key=lambda path: self._rank(path, item.kind))
            for item, paths in exports.paths.items()
            if item in exports.items
        }

    def of(self, item: Definition) -> str:
        if item in self.names:
            return self.names[item]
        crate, *modules = item.path.split("::")
        if item in self.exports.items:
            # Public in a private module, such as a sealed trait.
            return f"{UNEXPORTED}::{modules[-1]}"
        if crate in ("core", "alloc", "std"):
            # Deeper modules of the standard library are mostly private, and change between toolchains.
            return "::".join(["std", *modules[:-1][:1], modules[-1]])
        return item.path

    def _rank(self, path: str, kind: str) -> tuple[bool, bool, bool, int, str]:
        """The path that the recorded listing uses comes first, even if the item has gained a shorter one."""
        crate = self.exports.crates[path.partition("::")[0]]
        return f"{path}: {kind}" not in self.recorded, not crate.published, crate.name != MAIN_CRATE, path.count("::"), path
