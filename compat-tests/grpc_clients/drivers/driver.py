"""Does steps with the package for Python: one a line comes in, and what became of it goes out. `cases.py` says what they are."""

import json
import sys
from typing import Any

import grpc
from weir_kv import Client, Query, Row, Transaction, Value, Watch, WeirError

Step = dict[str, Any]
db: Client
watch: Watch


def _value(step: Step) -> Value:
    return bytes.fromhex(step["data"]) if "data" in step else dict(step["json"])


def _query(step: Step) -> Query:
    return Query(step.get("where", ""), step.get("args", ()), step.get("prefix", ""))


def _row(row: Row | None) -> object:
    if row is None:
        return None
    value = row.value.hex() if isinstance(row.value, bytes) else row.value
    return {"key": row.key.hex(), "revision": row.revision, "value": value, "ends": row.expires is not None}


def _error(error: WeirError) -> object:
    return {"code": error.code.value[0], "reason": error.reason, "message": str(error), "current": error.current, "index": error.index}


def _transaction(whole: Step) -> object:
    attempts = 0

    def work(tx: Transaction) -> list[object]:
        nonlocal attempts
        attempts += 1
        read: list[object] = []
        for step in whole["steps"]:
            table, key = step["table"], bytes.fromhex(step.get("key", ""))
            match step["do"]:
                case "get":
                    read.append(_row(tx.get(table, key)))
                case "find":
                    read.append([_row(row) for row in tx.find(table, _query(step), limit=step.get("limit", 0))])
                case "put":
                    tx.put(table, key, _value(step))
                case "merge":
                    tx.merge(table, key, step["json"])
                case "add":
                    tx.add(table, key, step["by"])
                case "delete":
                    tx.delete(table, key)
        for step in whole.get("meanwhile", []) if attempts == 1 else []:
            _do(step)
        return read

    read = db.transaction(work)
    return {"attempts": attempts, "read": read}


def _do(step: Step) -> object:
    global db, watch
    if step["do"] == "connect":
        tls = grpc.ssl_channel_credentials(step["trust"].encode()) if "trust" in step else None
        db = Client(step["address"], tls=tls, user=step.get("user"), password=step.get("password", ""))
        return None
    table, key = db.table(step["table"]), bytes.fromhex(step.get("key", ""))
    only_if, ttl = step.get("onlyIf"), step["ttlMs"] / 1000 if "ttlMs" in step else None
    match step["do"]:
        case "define":
            return table.define(*step.get("indexes", ()), values=step.get("values", "json"))
        case "get":
            return _row(table.get(key))
        case "getMany":
            return [_row(row) for row in table.get_many(bytes.fromhex(row["key"]) for row in step["rows"])]
        case "find":
            found = table.find(_query(step), order=step.get("order", ""), limit=step.get("limit", 0), select=step.get("select", ""),
                               any_order=step.get("anyOrder", False))
            return [_row(row) for row in found]
        case "count":
            return table.count(_query(step))
        case "put":
            return table.put(key, _value(step), only_if=only_if, ttl=ttl)
        case "putMany":
            results = table.put_many((bytes.fromhex(row["key"]), _value(row)) for row in step["rows"])
            return [_error(result) if isinstance(result, WeirError) else result for result in results]
        case "merge":
            return table.merge(key, step["json"], only_if=only_if, ttl=ttl)
        case "add":
            return str(table.add(key, step["by"]))
        case "touch":
            return table.touch(key, ttl=ttl)
        case "delete":
            return table.delete(key, only_if=only_if)
        case "transaction":
            return _transaction(step)
        case "watch":
            watch = table.watch(_query(step), current=step.get("current", False), after=step.get("after"))
        case "next":
            change = next(watch)
            return {"kind": change.kind, "row": _row(change.row), "place": change.place}
        case "unwatch":
            watch.close()
    return None


for line in sys.stdin:
    try:
        print(json.dumps({"gives": _do(json.loads(line))}), flush=True)
    except WeirError as error:
        print(json.dumps({"fails": _error(error)}), flush=True)
