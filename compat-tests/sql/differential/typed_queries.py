"""An analyst's queries on the tables of `typed_tables`, and their comparison between Weir and PostgreSQL."""

from random import Random

import psycopg

from answers import ask, outcome
from typed_tables import Table, literal, quoted

ORDERS = [
    "select id from {t} where placed_at >= '2026-03-01 12:00' and placed_at < '2026-03-01 18:00'",
    "select count(*) from {t} where total - paid - credit <> 0",
    "select id, shipping / 2 from {t}",
    "select max(value) from {t}",
    "select id, shipped_at - placed_at from {t}",
    "select id from {t} where 'gift' = any(tags)",
    "select id, shop, total from {t} group by id",
    "select shop, date_trunc('day', placed_at), sum(total), avg(total), avg(shipped_at - placed_at) from {t} group by 1, 2",
    "select a.id, b.total from {t} a join {t} b on b.id = a.value",
    "select id, sum(total) over (partition by shop order by placed_at) from {t}",
]
# {k} is the key, {c} a column, and {a} and {b} are two of its values.
FILTERS = ["select {k} from {t} where {c} = {a}", "select {k} from {t} where {c} >= {a}", "select {k} from {t} where {c} < {b}",
           "select count(*) from {t} where {c} in ({a}, {b}) or {c} is null", "select count(*) from {t} where {c} <> {a}"]
SORTED = [*FILTERS, "select {c} from {t} order by {c} desc, {k} limit 9", "select count(distinct {c}), count({c}) from {t}",
          "select count(*) from {t} a join {t} b using ({c})"]
RANGED = [*SORTED, "select min({c}), max({c}) from {t}"]
BY_FAMILY = {
    "boolean": [*SORTED, "select bool_and({c}), count(*) filter (where not {c}) from {t}"],
    "exact": [*RANGED, "select sum({c}), avg({c}) from {t} where {c} < 1e30", "select {c} / 2, {c} * 1.5 from {t} where {c} > 0.5"],
    "float": [*RANGED, "select {c} * 2 from {t} where {c} between -1000 and 1000"],
    "text": [*RANGED, "select {c} || '.', length({c}), upper({c}) from {t}", "select {c} from {t} where {c} like 'a%'"],
    "bytes": [*SORTED, "select length({c}), encode({c}, 'hex') from {t}"],
    "uuid": SORTED,
    "moment": [*RANGED, "select date_trunc('week', {c}), count(*) from {t} where {c} between '2026-03-01' and '2027-01-01' group by 1",
               "select {c} + interval '1 month', {c}::date from {t} where {c} > date '2026-03-10' and {c} < '2026-03-30 12:00'"],
    "duration": [*RANGED, "select extract(epoch from {c}), {c} + interval '90 minutes' from {t}"],
    "json": ["select {c} ->> 'a', {c} -> 'b' from {t}", "select {k} from {t} where {c}::jsonb @> '{{\"a\": 1}}'"],
    "array": [FILTERS[0], "select cardinality({c}), {c}[1] from {t}", "select unnest({c}) from {t}"],
    "opaque": ["select {c}::text from {t}"],
}


def queries(table: Table, seed: int = 0, per_column: int | None = None) -> list[str]:
    """Reads all values, looks up a key, and tries all queries for each column's type, or `per_column` of them."""
    random, key = Random(seed), ", ".join(map(quoted, table.key))
    shown = ", ".join(quoted(name) + "::text" * (it.family == "opaque") for name, it in table.columns.items())
    lookup = " and ".join(f"{quoted(name)} = {literal(table.rows[0][name])}" for name in table.key)
    found = [f"select {shown} from {table.name}", f"select {key} from {table.name} where {lookup}"]
    if table.name == "typed_orders":
        return found + [query.format(t=table.name) for query in ORDERS]
    for name, column in table.columns.items():
        forms, values = BY_FAMILY[column.family], [literal(row[name]) for row in table.rows if row[name] is not None] or ["null"]
        for form in random.sample(forms, len(forms))[:per_column]:
            found.append(form.format(t=table.name, k=key, c=quoted(name), a=random.choice(values), b=random.choice(values)))
    return found


def differences(weir: psycopg.Connection, postgres: psycopg.Connection, statements: list[str], zone: str = "UTC") -> list[str]:
    """Describes each query that fails, or whose column names, types or values differ."""
    found = []
    for query in statements:
        ours, theirs = ask(weir, zone, query), ask(postgres, zone, query)
        if (result := outcome(ours, theirs)) != "agree":
            if common := set(ours.rows) != set(theirs.rows) and set(ours.rows) & set(theirs.rows):
                ours.rows, theirs.rows = ([row for row in it.rows if row not in common] for it in (ours, theirs))
            found.append(f"{result} [{zone}]: {query}\n    weir     {str(ours)[:900]}\n    postgres {str(theirs)[:900]}")
    return found
