"""Prints rustdoc's types and signatures in Rust's syntax, without parameter names."""

from collections.abc import Callable, Iterable
from dataclasses import dataclass

from .rustdoc import Json


def tagged(value: Json) -> tuple[str, Json]:
    """The variant and the content of a serialized Rust enum."""
    return (value, None) if isinstance(value, str) else next(iter(value.items()))


def _angled(parts: Iterable[str]) -> str:
    text = ", ".join(parts)
    return f"<{text}>" if text else ""


@dataclass
class Printer:
    name_of: Callable[[int], str]
    self_type: str = "Self"

    def type(self, value: Json) -> str:
        kind, it = tagged(value)
        match kind:
            case "resolved_path":
                return self.path(it)
            case "generic" | "primitive":
                return self.self_type if it == "Self" else str(it)
            case "tuple":
                return f"({', '.join(map(self.type, it))}{',' * (len(it) == 1)})"
            case "slice":
                return f"[{self.type(it)}]"
            case "array":
                return f"[{self.type(it['type'])}; {it['len']}]"
            case "borrowed_ref":
                lifetime = f"{it['lifetime']} " if it["lifetime"] else ""
                return f"&{lifetime}{'mut ' * it['is_mutable']}{self.type(it['type'])}"
            case "raw_pointer":
                return f"*{'mut' if it['is_mutable'] else 'const'} {self.type(it['type'])}"
            case "impl_trait":
                return f"impl {self.bounds(it)}"
            case "dyn_trait":
                traits = sorted(self.path(bound["trait"]) for bound in it["traits"])
                return "dyn " + " + ".join(filter(None, [*traits, it["lifetime"]]))
            case "function_pointer":
                return self.function(it | {"generics": {"params": it["generic_params"], "where_predicates": []}})
            case "qualified_path":
                trait = f" as {self.path(it['trait'])}" if it["trait"] else ""
                return f"<{self.type(it['self_type'])}{trait}>::{it['name']}{self._arguments(it['args'])}"
        raise ValueError(f"unsupported type in rustdoc's output: {value}")

    def path(self, path: Json) -> str:
        return self.name_of(path["id"]) + self._arguments(path["args"])

    def function(self, function: Json) -> str:
        signature, generics = function["sig"], function["generics"]
        qualifiers = "".join(f"{word} " for word in ("async", "unsafe") if function["header"][f"is_{word}"])
        inputs = ", ".join(
            f"self: {self.type(it).replace(self.self_type, 'Self')}" if name == "self" else self.type(it)
            for name, it in signature["inputs"]
        )
        return f"{qualifiers}fn{self.parameters(generics)}({inputs}){self._output(signature)}{self.where(generics)}"

    def parameters(self, generics: Json) -> str:
        parts = []
        for parameter in generics["params"]:
            kind, it = tagged(parameter["kind"])
            if kind == "const":
                parts.append(f"const {parameter['name']}: {self.type(it['type'])}" + f" = {it['default']}" * bool(it["default"]))
            elif not it.get("is_synthetic"):
                parts.append(parameter["name"] + (f" = {self.type(it['default'])}" if it.get("default") else ""))
        return _angled(parts)

    def where(self, generics: Json) -> str:
        """All bounds as one sorted clause, wherever the source has them."""
        subjects = [(it["name"], tagged(it["kind"])[1]) for it in generics["params"]]
        for _, it in map(tagged, generics["where_predicates"]):
            subjects.append((it.get("lifetime") or self.type(it["type"]), it))
        clauses = {
            f"{subject}: {bound}"
            for subject, it in subjects
            if not it.get("is_synthetic")
            for bound in [*map(self._bound, it.get("bounds", [])), *it.get("outlives", [])]
        }
        return f" where {', '.join(sorted(clauses))}" if clauses else ""

    def bounds(self, bounds: Json) -> str:
        return " + ".join(sorted(map(self._bound, bounds)))

    def _bound(self, bound: Json) -> str:
        kind, it = tagged(bound)
        if kind == "trait_bound":
            return ("?" if it["modifier"] == "maybe" else "") + self.path(it["trait"])
        return f"use<{', '.join(tagged(captured)[1] for captured in it)}>" if kind == "use" else str(it)

    def _output(self, signature: Json) -> str:
        return f" -> {self.type(signature['output'])}" if signature["output"] else ""

    def _arguments(self, arguments: Json) -> str:
        if arguments is None:
            return ""
        kind, it = tagged(arguments)
        if kind == "parenthesized":
            return f"({', '.join(map(self.type, it['inputs']))}){self._output(it)}"
        return _angled([*map(self._term, it["args"]), *map(self._constraint, it["constraints"])])

    def _constraint(self, constraint: Json) -> str:
        kind, it = tagged(constraint["binding"])
        return f"{constraint['name']} = {self._term(it)}" if kind == "equality" else f"{constraint['name']}: {self.bounds(it)}"

    def _term(self, term: Json) -> str:
        kind, it = tagged(term)
        return self.type(it) if kind == "type" else str(it if kind == "lifetime" else it["expr"])
