"""Sends seeded awkward values along each path. A path gives the exact result or an error, and never refuses ordinary rows.

WEIR_BIN must have the feature sql. WEIR_EXACT_SEED and WEIR_EXACT_TABLES select the tables.
"""

import decimal
import json
import os
import unittest
from decimal import Decimal
from urllib.parse import quote, urlencode

import awkward
from awkward import parse
from brokers import Broker
from harness import Sandbox, binary, request, wait_for

SEED = int(os.environ.get("WEIR_EXACT_SEED", "1"))
TABLES = awkward.tables(SEED, int(os.environ.get("WEIR_EXACT_TABLES", "16")))
decimal.getcontext().prec = 100


class Refused(Exception):
    pass


def numbers(values):
    """The numbers that an aggregate covers. It must refuse any other value than null, or a string that spells a number."""
    try:
        return [Decimal(it) for it in values if it is not None]
    except (decimal.InvalidOperation, TypeError, ValueError):
        raise AssertionError("a value that is not a number was skipped") from None


def is_uniform(values):
    return {type(it) for it in values} in ({Decimal}, {str})


class Paths(unittest.TestCase):
    maxDiff = None

    @classmethod
    def setUpClass(cls):
        cls.sandbox = cls.enterClassContext(Sandbox())
        cls.broker = Broker(cls.sandbox, "--data-dir=data").ready()
        for table in TABLES:
            cls.fill(table, table.name)

    @classmethod
    def fill(cls, table, name):
        cls.broker.weir(f"kv create {name} --partitions 2")
        cls.broker.weir(f"produce {name} --input json", table.records())

    def each(self, check, *variants):
        for table in TABLES:
            for variant in variants or [None]:
                with self.subTest(seed=SEED, table=table.name, families=table.families, variant=variant):
                    try:
                        check(table, *([variant] if variants else []))
                    except Refused as refusal:
                        self.assertNotEqual(table.name, "ordinary", refusal)
                        self.assertNotRegex(str(refusal), r"^\s*$|panic|internal error")

    def weir(self, line, stdin=""):
        result = self.broker.weir(line, stdin, check=False)
        self.assertIn(result.returncode, (0, 1), result.stderr)
        if result.returncode:
            raise Refused(result.stderr)
        return result.stdout

    def get(self, name, **query):
        response = request(self.broker.address, "GET", f"/kv/{name}?{urlencode(query, quote_via=quote)}")
        self.assertIn(response.status, (200, 400), response.text)
        if response.status != 200:
            raise Refused(response.text)
        return parse(response.text)

    def rows(self, name, broker=None):
        response = request((broker or self.broker).address, "GET", f"/kv/{name}")
        self.assertEqual(response.status, 200, response.text)
        return {row["key"]: row["value"] for row in parse(response.text)["rows"]}

    def view(self, name, definition):
        """Returns the rows, once the view has applied its source."""
        self.weir(f"view create {name} {definition}")
        self.weir(f"view wait {name}")
        return self.rows(name)

    def sql(self, query):
        """Returns the first column."""
        return [row[0] for row in parse(self.weir(f"sql --output json {json.dumps(query)}"))["rows"]]

    def test_produce_and_copy(self):
        def check(table):
            self.assertEqual(self.rows(table.name), table.expected())
            self.weir(f"topic create {table.name}-copy --partitions 2")
            self.weir(f"produce {table.name}-copy --input json", self.weir(f"consume {table.name} -e --output json"))
            source, copy = (self.weir(f"consume {it} -e -f '%p %o %T %k %s\\n'") for it in (table.name, f"{table.name}-copy"))
            self.assertCountEqual(copy.split("\n"), source.split("\n"))

        self.each(check)

    def test_patch_keeps_other_fields(self):
        def check(table):
            self.fill(table, name := f"{table.name}-patched")
            for key in table.rows:
                response = request(self.broker.address, "PATCH", f"/kv/{name}/{quote(key, safe='')}", {"added": 1})
                self.assertEqual(response.status, 200, response.text)
            self.assertEqual(self.rows(name), {key: row | {"added": 1} for key, row in table.expected().items()})

        self.each(check)

    def test_conditions_and_order(self):
        def check(table, index):
            name, values = table.name, table.values()
            if index:
                self.fill(table, name := f"{table.name}-indexed")
                self.weir(f"kv add-index {name} v")
                wait_for("the index", lambda: request(self.broker.address, "GET", f"/kv/{name}?where=v%3D1").status != 503)
            selected = {row["key"]: row["value"].get("v") for row in self.get(name, select="v")["rows"]}
            self.assertEqual(selected, values)
            for value in (it for it in values.values() if isinstance(it, Decimal | str)):
                argument = json.dumps(value) if isinstance(value, str) else str(value)
                operators = {"=": lambda it: it == value, ">": lambda it: type(it) is type(value) and it > value}
                for operator, matches in operators.items():
                    found = [row["key"] for row in self.get(name, where=f"v {operator} $1", arg=argument)["rows"]]
                    self.assertCountEqual(found, [key for key, it in values.items() if matches(it)], f"v {operator} {argument}")
            if is_uniform(values.values()):
                found, after = [], {}
                while after is not None:
                    page = self.get(name, order="v", limit=3, **after)
                    found += [row["value"]["v"] for row in page["rows"]]
                    after = page["next"] and {"after": page["next"]}
                self.assertEqual(found, sorted(values.values()))

        self.each(check, False, True)

    def test_aggregates(self):
        def check(table, function):
            values = list(table.values().values())
            found = self.get(table.name, **{function: "v"})["groups"][0][-1]
            if function == "sum":
                self.assertEqual(Decimal(found or 0), sum(numbers(values)))
            else:
                self.assert_largest(found, values)

        self.each(check, "sum", "max")

    def assert_largest(self, found, values):
        values = [it for it in values if it is not None]
        if all(isinstance(it, str) for it in values):
            self.assertEqual(found, max(values, default=None))
        # Booleans and JSON text have an order too, which is not under test.
        elif not any(all(isinstance(it, kind) for it in values) for kind in (tuple, list | dict)):
            self.assertEqual(Decimal(found), max(numbers(values)))

    def test_views(self):
        def check(table, kind):
            if kind == "latest":
                self.assertEqual(self.view(f"{table.name}-latest", f"--from {table.name}"), table.expected())
            else:
                row = self.view(f"{table.name}-sum", f"--from {table.name} --sum v")["all"]
                self.assertEqual((row["count"], row["sum_v"] or 0), (len(table.rows), sum(numbers(table.values().values()))))

        self.each(check, "latest", "sum")

    def test_sql(self):
        def check(table, query):
            values = list(table.values().values())
            if query == "sum":
                found = self.sql(f"select sum(v) from {table.name}")[0]
                self.assertEqual(Decimal(found or 0), sum(numbers(values)))
            elif query == "max":
                self.assert_largest(self.sql(f"select max(v) from {table.name}")[0], values)
            elif is_uniform(values):
                found = [type(values[0])(it) for it in self.sql(f"select v from {table.name} order by v")]
                self.assertEqual(found, sorted(values))

        self.each(check, "sum", "max", "order")

    def test_export_and_import(self):
        def check(table, extension):
            self.weir(f"kv export {table.name} {table.name}.{extension}")
            # What an export accepts, an import must accept too.
            self.broker.weir(f"kv import {table.name}-{extension} {table.name}.{extension}")
            self.assertEqual(self.rows(f"{table.name}-{extension}"), table.expected())

        self.each(check, "parquet", "csv", "jsonl")

    def test_snapshot_and_restore(self):
        def check(table):
            self.weir(f"kv snapshot {table.name} snapshots")
            self.broker.weir(f"kv restore snapshots {table.name}-restored --of {table.name} --snapshot-only")
            self.assertEqual(self.rows(f"{table.name}-restored"), table.expected())

        self.each(check)

    def test_backup_and_restore(self):
        self.broker.weir("backup backups")
        self.sandbox.run(binary(), "restore", "backups", "--data-dir=restored", f"--topic={','.join(it.name for it in TABLES)}")
        restored = Broker(self.sandbox, "--data-dir=restored").ready()
        self.each(lambda table: self.assertEqual(self.rows(table.name, restored), table.expected()))
        restored.stop()
