"""Builds a random query from a seed. Every query has exactly one correct result."""

import random
import re

from forms import AGGREGATES, COLUMNS, FAMILIES, FORMS, GENERIC, LITERALS, ORDERED_AGGREGATES

# Equal values of these types look alike, so it does not matter which one represents a group.
KEY_TYPES = ["int", "int", "bool", "date", "timestamptz", "array"]
COLUMN_LIST = "key, id, qty, price, name, ok, ts, doc, value"


class Generator:
    """`tables` in its methods are the aliases in scope. Each has the columns of the base tables."""

    def __init__(self, seed: int) -> None:
        self.rng = random.Random(seed)
        self.aliases = 0
        self.subqueries = 0

    def statement(self) -> str:
        kinds = [self._constant, self._rows, self._rows, self._filtered, self._grouped, self._windowed, self._set_operation, self._distinct]
        return self.rng.choice(kinds)()

    def _chance(self, probability: float) -> bool:
        return self.rng.random() < probability

    def _fill(self, form: str, tables: list[str], depth: int, same: str = "") -> str:
        table = self.rng.choice(tables or [""])

        def part(match: re.Match[str]) -> str:
            name = match[1]
            if name is None:
                return match[0][0]
            return table if name == "t" else self._value(same if name == "same" else name, tables, depth)

        return re.sub(r"\{\{|\}\}|\{(\w+)\}", part, form)

    def _value(self, of: str, tables: list[str], depth: int) -> str:
        of = self.rng.choice(FAMILIES.get(of, [of]))
        if depth <= 0 or self._chance(0.25):
            leaf = self._fill(self.rng.choice(COLUMNS[of] if tables and self._chance(0.65) else LITERALS[of]), tables, 0)
            return f"({leaf})" if leaf.startswith(("-", "interval")) else leaf
        if of in ("int", "bool") and self.subqueries < 3 and self._chance(0.15):
            return self._subquery(of, tables)
        text = self._fill(self.rng.choice(GENERIC if self._chance(0.15) else FORMS[of]), tables, depth - 1, of)
        # Without parentheses, the parsers' precedence rules decide.
        return text if of in ("int", "numeric", "float", "bool") and self._chance(0.2) else f"({text})"

    def _key(self, tables: list[str]) -> str:
        if self._chance(0.6):
            return f"{self.rng.choice(tables)}.{self.rng.choice(['id', 'qty', 'name', 'ok', 'price', 'qty::numeric(8, 2)', 'doc::jsonb'])}"
        return f"coalesce({self._value(self.rng.choice(KEY_TYPES), tables, 1)})"

    def _alias(self) -> str:
        self.aliases += 1
        return f"t{self.aliases}"

    def _correlation(self, inner: str, outer: list[str]) -> str:
        other = self.rng.choice(outer or [inner])
        column = self.rng.choice(["id", "id", "qty", "name", "price"])
        equal, any_test = f"{inner}.{column} = {other}.{column}", self._value("bool", [inner, other], 1)
        less = f"{inner}.qty < {other}.qty"
        return self.rng.choice([equal, equal, f"{equal} and {any_test}", f"{equal} and {less}", less, any_test, f"{equal} or {less}", "true"])

    def _subquery(self, of: str, tables: list[str]) -> str:
        self.subqueries += 1
        t = self._alias()
        rest = f"from {self.rng.choice('bc')} {t} where {self._correlation(t, tables)}"
        value, other = self._value("int", tables, 0), self._value("int", [t], 1)
        if of == "int":
            return self.rng.choice([
                f"(select count(*) {rest})", f"(select max({other}) {rest})", f"(select {other} {rest} order by {t}.key limit 1)",
                f"(select count(*) + 1 {rest} having count(*) < 2)", f"(select coalesce(min({t}.qty), {value}) {rest})",
                f"cardinality(array(select {t}.id {rest}))",
            ])
        return self.rng.choice([
            f"exists (select 1 {rest})", f"(not exists (select {t}.id {rest}))", f"({value} in (select {other} {rest}))",
            f"({value} not in (select {other} {rest}))", f"({value} > all (select {other} {rest}))", f"({value} <= any (select {other} {rest}))",
            f"(({value}, 3) in (select {t}.id, {t}.qty {rest}))", f"(({value}, 3) not in (select {t}.id, {t}.qty {rest}))",
            f"exists (select {t}.ok {rest} group by 1 having count(*) > 1)",
        ])

    def _table(self, outer: list[str]) -> tuple[str, str]:
        table, t, inner = self.rng.choice("abc"), self._alias(), self._alias()
        if self._chance(0.7):
            return f"{table} {t}", t
        is_lateral = bool(outer) and self._chance(0.5)
        condition = self._correlation(inner, outer) if is_lateral else self._value("bool", [inner], 2)
        tail = self.rng.choice(["", "", " order by key limit 2", " order by qty desc, key offset 1", f" union all select {COLUMN_LIST} from c"])
        return f"{'lateral ' * is_lateral}(select {COLUMN_LIST} from {table} {inner} where {condition}{tail}) {t}", t

    def _from(self) -> tuple[str, list[str]]:
        text, first = self._table([])
        tables = [first]
        for _ in range(self.rng.choice([0, 0, 1, 1, 2])):
            kind = self.rng.choice(["", "left", "left", "right", "full"])
            source, t = self._table(tables if kind in ("", "left") else [])
            on = f"{t}.id = {self.rng.choice(tables)}.qty" if kind == "full" else self._correlation(t, tables)
            text += f" {kind} join {source} {'using (id)' if len(tables) == 1 and self._chance(0.3) else f'on {on}'}"
            tables.append(t)
        conditions = [self._value("bool", tables, 2) for _ in range(self.rng.choice([0, 0, 1, 1, 2]))]
        return text + (f" where {' and '.join(conditions)}" if conditions else ""), tables

    def _constant(self) -> str:
        return f"select {self._value('any', [], 3)}"

    def _rows(self) -> str:
        return f"select t.key, {self._value('any', ['t'], 3)} from a t"

    def _filtered(self) -> str:
        source, tables = self._from()
        outputs = [f"{table}.key" for table in tables] + [self._value("any", tables, 1)] + ["id"] * ("using" in source and len(tables) == 2)
        if self._chance(0.15):
            outputs.append(self.rng.choice([f"generate_series(1, {tables[0]}.id / 3)", f"unnest(array[{tables[-1]}.qty, 2])"]))
        return f"select {', '.join(outputs)} from {source}"

    def _aggregate(self, forms: list[str], tables: list[str]) -> str:
        call = self._fill(self.rng.choice(forms), tables, 1)
        return f"{call} filter (where {self._value('bool', tables, 1)})" if self._chance(0.2) else call

    def _grouped(self) -> str:
        source, tables = self._from()
        self.subqueries = 3
        keys = [self._key(tables) for _ in range(self.rng.randrange(3))]
        outputs = keys + [self._aggregate(AGGREGATES + ORDERED_AGGREGATES, tables) for _ in range(2)]
        listed, grouping = ", ".join(keys), ""
        if keys and all(not key.startswith("coalesce") for key in keys) and self._chance(0.4):
            grouping = self.rng.choice([f"rollup ({listed})", f"cube ({listed})", f"grouping sets (({listed}), ({keys[0]}), ())"])
            outputs.append(f"grouping({listed})")
        having = f" having count({self._value('any', tables, 0)}) > 1" if self._chance(0.2) else ""
        return f"select {', '.join(outputs)} from {source}{f' group by {grouping or listed}' if keys else ''}{having}"

    def _direction(self) -> str:
        return self.rng.choice(["", " desc", " nulls first", " desc nulls last"])

    def _windowed(self) -> str:
        tables, calls = ["t"], []
        for _ in range(2):
            order = f"{self.rng.choice([self._key(tables), self._value('any', tables, 1) + '::text'])}{self._direction()}"
            start, end = self.rng.choice(["unbounded preceding", "2 preceding", "current row"]), self.rng.choice(
                ["current row", "1 following", "unbounded following"])
            frame = self.rng.choice([f"between {start} and {end}", "between 3 preceding and 1 preceding", "between 1 following and 2 following"])
            aggregate = self._aggregate([form for form in AGGREGATES if "distinct" not in form], tables)
            by_position = self.rng.choice([
                "row_number()", "ntile(3)", "lag(t.qty)", "lead(t.name, 2, t.key)", "lag(t.price, -1, 0)", "first_value(t.doc::jsonb)",
                "last_value(t.qty)", "nth_value(t.name, 2)", aggregate, "string_agg(t.key, '')",
            ])
            call, rest = self.rng.choice([
                (by_position, f"order by {order}, t.key"), (by_position, f"order by {order}, t.key rows {frame}"),
                (self.rng.choice(["rank()", "dense_rank()", "percent_rank()", "cume_dist()"]), f"order by {order}"),
                (aggregate, ""), (aggregate, f"order by {order}"), (aggregate, f"order by {order} groups {frame}"),
                (aggregate, f"order by t.{self.rng.choice(['qty', 'price'])}{self._direction()} range {frame}"),
            ])
            calls.append(f"{call} over ({f'partition by {self._key(tables)} ' if self._chance(0.5) else ''}{rest})")
        return f"select t.key, {', '.join(calls)} from a t"

    def _set_operation(self) -> str:
        of, parts = self.rng.choice(KEY_TYPES), []
        for at in range(self.rng.choice([2, 2, 3])):
            source, tables = self._from()
            operator = f"{self.rng.choice(['union', 'intersect', 'except'])}{self.rng.choice(['', ' all'])} " if at else ""
            parts.append(f"{operator}select {self._value(of, tables, 1)}, {tables[0]}.ok from {source}")
        return " ".join(parts) + self.rng.choice(["", f" order by 1{self._direction()}, 2 limit 5"])

    def _distinct(self) -> str:
        source, tables = self._from()
        key, other = self._key(tables), self._key(tables)
        if self._chance(0.5):
            return f"select distinct {key}, {other} from {source} order by 2{self._direction()}, 1 limit {self.rng.choice([3, 50])} offset 1"
        keys = ", ".join(f"{table}.key" for table in tables)
        inner = f"select {key} as k, {other} as o, concat({keys}) as keys from {source}"
        return f"with w as ({inner}) select distinct on (k) keys from w order by k{self._direction()}, o{self._direction()}, keys"
