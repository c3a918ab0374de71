"""The published rows, what the report makes of them, and what README.md says of their time."""

import re
import unittest
from itertools import product

from run import ROUNDS, SECONDS
from runner import charts, cluster_rows, headlines, paths, published, rows
from runner.choice import MEDIA, Choice, groups
from runner.compare import COMPARED
from runner.row import EVERY

BY_ID = {group.id(row): row for group in rows.GROUPS for row in group.rows}


class Published(unittest.TestCase):
    def test_all_rows_exist(self) -> None:
        self.assertLessEqual(set(published.ROWS), set(BY_ID))
        self.assertLessEqual(set(published.CLUSTER_ROWS), {group.id(row) for group in cluster_rows.GROUPS for row in group.rows})

    def test_groups_are_listed_in_the_order_in_which_they_run(self) -> None:
        for table in (rows.GROUPS, cluster_rows.GROUPS):
            media = [group.medium for group in table]
            self.assertEqual(media, sorted(media, key=MEDIA.index))

    def test_only_the_headline_has_the_bare_server_and_five_rounds(self) -> None:
        choice = _published()
        fifth = {(group.id(row), name) for group in choice.groups for row, name in choice.pairs(group, 4)}
        self.assertEqual(fifth, {(row, name) for row in headlines.ROWS for name in headlines.SERVERS})
        bare = {group.id(row) for group in choice.groups for row, name in choice.pairs(group, 0) if name == "floor"}
        self.assertEqual(bare, set(headlines.ROWS))

    def test_headlines_are_published_rows_on_weir_and_a_peer(self) -> None:
        for row, metric in (*headlines.OTHERS, *product(headlines.ROWS, headlines.METRICS)):
            self.assertIn(row, published.ROWS)
            self.assertIn(set(BY_ID[row].servers) & {"kafka", "redis", "weir"}, ({"kafka", "weir"}, {"redis", "weir"}))
            self.assertIn(metric, COMPARED)

    def test_the_rows_of_charts_exist(self) -> None:
        self.assertLessEqual(set(charts.GROWTH), {group.name for group in rows.GROUPS})
        self.assertLessEqual(set(charts.LATENCY), set(published.ROWS))

    def test_readme_says_how_long_it_takes(self) -> None:
        some = _published()
        everything = Choice(list(rows.GROUPS), EVERY, ROUNDS, SECONDS, False, has_extra_rounds=True)
        of_group = {group.name: some.group(group) for group in some.groups}
        expected = [[group.name, _minutes(of_group.get(group.name, 0)), _minutes(everything.group(group))]
                    for group in rows.GROUPS]
        expected.append(["all, with starts", _minutes(some.whole()), _minutes(everything.whole())])
        readme = (paths.BENCH / "README.md").read_text()
        table = re.findall(r"^\| `?([\w, -]+?)`? +\| +(\d*) +\| +(\d+) +\|$", readme, re.M)
        self.assertEqual([list(line) for line in table], expected)


def _published() -> Choice:
    chosen = map(published.without_spare_floor, groups(lambda group, row: group.id(row) in published.ROWS))
    return Choice(list(chosen), published.SERVERS, ROUNDS, SECONDS, False, has_extra_rounds=True)


def _minutes(seconds: float) -> str:
    return str(max(1, round(seconds / 60))) if seconds else ""
