"""Transfers between accounts in cross-partition table transactions, and a concurrent audit of their atomicity."""

from base64 import b64decode

from .client import Client, Endpoint
from .ledgers import Row, check
from .workload import Options, Workload

TABLE = "app_accounts"
ACCOUNTS = [f"account-{number}" for number in range(24)]


class Transfers(Workload):
    """The writes are unconditional additions, so only the idempotency key keeps a retry from moving the money twice."""

    def __init__(self, endpoint: Endpoint, options: Options):
        super().__init__(endpoint, options)
        self._balances = dict.fromkeys(ACCOUNTS, 0)

    def set_up(self) -> None:
        self.create("kv", TABLE, 3, "--config=kv.value=bytes", tiered=())
        # A cluster's first cross-partition transaction needs all nodes, so it must precede the faults.
        self._transfer({key: 1 if number % 2 else -1 for number, key in enumerate(ACCOUNTS)})
        # Scaled down like the other internal topics. With its default, the first compaction would come after a day.
        self.client.endpoint.admin("config", "set", f"segment.bytes={1 << 20}", "--topic", "__table_commits")

    def step(self) -> None:
        (payer, payee), amount = self.random.sample(ACCOUNTS, 2), self.random.randrange(1, 1000)
        self._transfer({payer: -amount, payee: amount})
        self.verify(self.client)

    def verify(self, client: Client) -> None:
        check("the balances", {row["key"]: _balance(row) for row in _accounts(client)}, self._balances)

    def _transfer(self, amounts: dict[str, int]) -> None:
        body, write_id = {"writes": [{"topic": TABLE, "key": key, "add": it} for key, it in amounts.items()]}, self.write_id()
        response = self.client.http("/kv", body, write_id)
        for key, amount in amounts.items():
            self._balances[key] += amount
        if self.random.random() < 0.2:
            check("the response to a repeated transfer", self.client.http("/kv", body, write_id), response)


class Audits(Workload):
    """Balances that a read-only transaction validates are a snapshot, so they add up to zero."""

    interval = 2
    _has_committed = False

    def step(self) -> None:
        rows = _accounts(self.client)
        reads = [{"topic": TABLE, "key": row["key"], "revision": row["revision"]} for row in rows]
        if "error" not in self.client.http("/kv", {"reads": reads, "writes": []}, allow=412):
            check(f"the sum of {rows}", sum(map(_balance, rows)), 0)
            self._has_committed = True

    def verify(self, client: Client) -> None:
        check("whether any audit committed", self._has_committed, True)


def _accounts(client: Client) -> list[Row]:
    return [row for row in client.http(f"/kv/{TABLE}", {"get": ACCOUNTS})["rows"] if row]


def _balance(row: Row) -> int:
    return int(b64decode(row["value"]))
