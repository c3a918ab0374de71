"""Describes JSON by the paths and types of its fields."""

import json
import re
from collections.abc import Iterator

from harness import Json

TYPES = {dict: "object", list: "array", str: "string", bool: "boolean", int: "integer", float: "number"}
# All that a null shows about a field.
PRESENT = "present"
# Whether these arrays have elements depends on timing.
TRANSIENT_ARRAYS = (".history", ".obstacles")


def of_text(label: str, text: str) -> Iterator[str]:
    """The fields of a JSON document, or of one document a line."""
    text = text.strip()
    while text:
        try:
            value, end = json.JSONDecoder().raw_decode(text)
        except json.JSONDecodeError:
            return
        variant = f" (type {value['type']})" if isinstance(value, dict) and "type" in value else ""
        yield from of_value(label + variant, value)
        text = text[end:].lstrip()


def of_value(label: str, value: Json, path: str = "$") -> Iterator[str]:
    yield f"{label} {path}: {PRESENT}"
    if value is not None:
        yield f"{label} {path}: {TYPES[type(value)]}"
    if isinstance(value, dict):
        for key, field in value.items():
            # Any other key is data, such as a node id or a setting's name.
            name = key if re.fullmatch(r"[A-Za-z_][\w-]*", key) else "*"
            yield from of_value(label, field, f"{path}.{name}")
    elif isinstance(value, list) and not path.endswith(TRANSIENT_ARRAYS):
        for element in value:
            yield from of_value(label, element, f"{path}[]")


def without_implied(entries: set[str]) -> set[str]:
    """Drops the presence of fields whose type is known."""
    split = (entry.rpartition(": ") for entry in entries)
    return entries - {f"{field}: {PRESENT}" for field, _, kind in split if kind in TYPES.values()}
