"""Reads Rust source as text: which of it is test code, and which items of its own crate it names."""

import re
from collections.abc import Iterator
from pathlib import Path

# A file or directory that holds only tests, their support code, benchmarks or examples.
TEST_PATH = re.compile(r"(^|/)(tests?|benches|examples|test_\w+|\w+_tests|testing|fixture)(/|\.rs$)")
INLINE_TEST_MODULE = re.compile(r"^#\[cfg\(test\)\]\nmod \w+ \{\n.*?^\}\n", re.MULTILINE | re.DOTALL)
COMMENT_OR_LITERAL = re.compile(
    r"""//[^\n]* | /\*.*?\*/ | \bb?r(\#*)".*?"\1 | "(?:\\.|[^"\\])*" | '(?:\\.|[^'\\])'""", re.VERBOSE | re.DOTALL
)
PATH_FROM_ABOVE = re.compile(r"\b(crate::|(?:super::)+)")
TOKEN = re.compile(r"\w+|::|\S")


def product_files(source_dir: Path) -> list[Path]:
    """The files under a crate's `src` that are not test code."""
    return sorted(path for path in source_dir.rglob("*.rs") if not TEST_PATH.search(path.relative_to(source_dir).as_posix()))


def product_code(text: str) -> str:
    """The text without inline test modules, comments and literals. Line numbers are preserved."""
    for pattern in (INLINE_TEST_MODULE, COMMENT_OR_LITERAL):
        text = pattern.sub(lambda match: "\n" * match[0].count("\n"), text)
    return text


def use_tree(code: str, start: int) -> Iterator[tuple[list[str], str]]:
    """Expands the path or use tree at `start`, such as `a::{b, c as d}`, to each full path and the name that it binds."""
    groups: list[list[str]] = []
    path: list[str] = []
    name, previous = "", "::"
    for match in TOKEN.finditer(code, start):
        token = match[0]
        if previous == "as":
            name = token
        elif token == "{" and previous in ("::", "{", ","):
            groups.append(path)
            path, name = list(path), ""
        elif re.fullmatch(r"\w+|\*", token) and previous in ("::", "{", ","):
            path = path if token == "self" else [*path, token]
            name = path[-1] if path else ""
        elif token not in ("::", "as"):
            if name:
                yield path, name
            if token == "}" and groups:
                groups.pop()
            if not groups:
                return
            path, name = list(groups[-1]), ""
        previous = token


def root_paths(code: str, depth: int) -> Iterator[tuple[int, list[str]]]:
    """Each path from the crate root, with its line, in a module that is `depth` levels below the root."""
    for match in PATH_FROM_ABOVE.finditer(code):
        if match[0] == "crate::" or match[0].count("super") >= depth:
            line = code.count("\n", 0, match.start()) + 1
            yield from ((line, path) for path, _ in use_tree(code, match.end()))


def module_path(source_dir: Path, file: Path) -> list[str]:
    """The module of a file: `store/flush/mod.rs` is `store::flush`."""
    parts = list(file.relative_to(source_dir).with_suffix("").parts)
    return parts[:-1] if parts[-1] == "mod" else parts


class CrateRoot:
    """A crate's `lib.rs`: resolves its re-exports to the top-level modules that define them."""

    INLINE_MODULE = re.compile(r"^pub mod (\w+) \{\n(.*?)^\}\n", re.MULTILINE | re.DOTALL)

    def __init__(self, text: str, modules: set[str]) -> None:
        self.modules = modules
        code = product_code(text)
        # The inline modules of a root only re-export, so they are namespaces here and belong to no layer.
        self.namespaces = {name: self.imports(body) for name, body in self.INLINE_MODULE.findall(code)}
        self.names = self.imports(self.INLINE_MODULE.sub("", code))

    @staticmethod
    def imports(code: str) -> dict[str, list[str]]:
        return {name: path for use in re.finditer(r"\buse ", code) for path, name in use_tree(code, use.end())}

    def owners(self, path: list[str]) -> set[str]:
        """The top-level modules that a path from the root leads to: none for another crate's item, all for a glob."""
        first, *rest = path
        if first == "crate":
            return self.owners(rest)
        if first == "*":
            return self.modules
        if first in self.modules:
            return {first}
        if names := self.namespaces.get(first):
            targets = [names[rest[0]]] if rest and rest[0] in names else list(names.values())
            # An alias names another item of its namespace.
            return {owner for target in targets for owner in self.owners(names.get(target[0], target))}
        target = self.names.get(first)
        return self.owners(target) if target and target[0] != first else set()
