"""Seeded tables of awkward JSON values, and exact comparison of JSON."""

import json
import random
from dataclasses import dataclass
from decimal import Decimal

LONG = "x" * 300
NUMBERS = {
    "small": ["0", "7", "31", "100", "-5", "450"],
    "wide": ["9007199254740992", "9007199254740993", "9223372036854775807", "-9223372036854775808", "18446744073709551615"],
    "ids": ["12345678901234567890", "12345678901234567891", "98765432109876543210", "98765432109876543211"],
    "money": ["0.10", "0.20", "19.90", "12.5", "99999999999999.99", "-0.05", "8"],
    "floats": ["1e-7", "2.5E3", "0.1234567890123456789", "0.1234567890123456788", "0.30000000000000004", "1e22"],
}
STRINGS = {
    "numerals": ["44", "1000", "007", "1.200", "1,50", "1e3", "NaN", "true", "null"],
    "long": [LONG, LONG + "a", LONG + "b", LONG + "ab", LONG + "é"],
    "text": ["", " a", "a ", "José", "Jose\u0301", "😀", "\uffff", "=1+1", "'=1", 'say "hi"', "a\nb", "a,b;c", "\\x00", "paid"],
}
OTHERS = {
    "constants": ["true", "false", "null"],
    "nested": ["[]", "{}", "[1,null,2.50]", '{"a":null}', '{"a":{"b":[12345678901234567891]}}', '[[],{"":1}]'],
}
# Each family's values, as JSON text.
FAMILIES = NUMBERS | OTHERS | {name: list(map(json.dumps, texts)) for name, texts in STRINGS.items()}
NAMES = ["key", "timestamp", "value", "_key", "_rest", "_expires", "a.b", "", "V", "näme", "a b", "a:text"]
KEYS = ["1", "01", "1.0", "ä", "a b", "a/b", "=x", "null", " a", "k" * 200, "K", "k", "1e3", "a,b"]


@dataclass
class Table:
    name: str
    families: list[str]
    # Key to JSON text. Every row has `v`; some have a field with an awkward name.
    rows: dict[str, str]

    def expected(self):
        return {key: parse(text) for key, text in self.rows.items()}

    def values(self):
        return {key: row["v"] for key, row in self.expected().items()}

    def records(self):
        return "".join(json.dumps({"key": key, "value": text}) + "\n" for key, text in self.rows.items())


def tables(seed: int, count: int) -> list[Table]:
    """The first table is ordinary, so that no path may refuse it."""
    rng = random.Random(seed)
    found = [Table("ordinary", ["small"], {f"k{at}": f'{{"v":{value}}}' for at, value in enumerate(FAMILIES["small"])})]
    order = rng.sample(sorted(FAMILIES), len(FAMILIES))
    for number in range(count):
        families = [order[number % len(order)], *rng.sample(order, int(number >= len(order)))]
        values, name, rows = [it for family in families for it in FAMILIES[family]], json.dumps(rng.choice(NAMES)), {}
        for key in rng.sample(KEYS, 8):
            other = f",{name}:{rng.choice(values)}" if rng.random() < 0.5 else ""
            rows[key] = f'{{"v":{rng.choice(values)}{other}}}'
        found.append(Table(f"t{number}", families, rows))
    return found


def parse(text: str):
    """Reads numbers as decimals. Booleans become tuples, because Python takes `True` for 1."""

    def typed(value):
        if isinstance(value, dict):
            return {name: typed(it) for name, it in value.items()}
        if isinstance(value, list):
            return list(map(typed, value))
        return (value,) if isinstance(value, bool) else value

    return typed(json.loads(text, parse_float=Decimal, parse_int=Decimal))
