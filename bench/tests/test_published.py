"""The published rows, what the report makes of them, and what README.md says of their time."""

import re
import unittest

from run import ROUNDS, SECONDS
from runner import charts, cluster_rows, headlines, paths, published, rows
from runner.choice import MEDIA, Choice, groups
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

    def test_each_headline_pair_has_three_rounds(self) -> None:
        third = {(group.id(row), name) for choice in (_published(), _published_cluster()) for group in choice.groups
                 for row, name in choice.pairs(group, 2)}
        for pairs in headlines.LOADS.values():
            for row, kafka, weir in pairs.values():
                self.assertLessEqual({(row, kafka), (row, weir)}, third)

    def test_topic_settings_start_no_servers(self) -> None:
        choice = _published_cluster()
        self.assertEqual(choice.running(choice.groups), ["kafka", "weir"])

    def test_the_rows_of_charts_exist(self) -> None:
        self.assertLessEqual(set(charts.GROWTH), {group.name for group in rows.GROUPS})
        self.assertLessEqual(set(charts.LATENCY), set(published.NAMES))

    def test_readme_says_how_long_it_takes(self) -> None:
        some = _published()
        everything = Choice(list(rows.GROUPS), EVERY, ROUNDS, SECONDS, False)
        of_group = {group.name: some.group(group) for group in some.groups}
        expected = [[group.name, _minutes(of_group.get(group.name, 0)), _minutes(everything.group(group))]
                    for group in rows.GROUPS]
        expected.append(["all, with starts", _minutes(some.whole()), _minutes(everything.whole())])
        readme = (paths.BENCH / "README.md").read_text()
        table = re.findall(r"^\| `?([\w, -]+?)`? +\| +(\d*) +\| +(\d+) +\|$", readme, re.M)
        self.assertEqual([list(line) for line in table], expected)


def _published() -> Choice:
    return Choice(groups(lambda group, row: group.id(row) in published.ROWS), published.SERVERS, ROUNDS, published.SECONDS, False)


def _published_cluster() -> Choice:
    chosen = groups(lambda group, row: group.id(row) in published.CLUSTER_ROWS, cluster_rows.GROUPS)
    return Choice(chosen, published.SERVERS, ROUNDS, published.SECONDS, False, True)


def _minutes(seconds: float) -> str:
    return str(max(1, round(seconds / 60))) if seconds else ""
