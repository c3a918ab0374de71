"""The published rows, what the report makes of them, and what README.md says of their time."""

import re
import unittest

from run import ROUNDS, SECONDS
from runner import charts, headlines, paths, published, rows
from runner.choice import Choice, groups
from runner.compare import COMPARED
from runner.row import EVERY

BY_ID = {group.id(row): row for group in rows.GROUPS for row in group.rows}


class Published(unittest.TestCase):
    def test_all_rows_exist(self) -> None:
        self.assertLessEqual(set(published.ROWS), set(BY_ID))

    def test_headlines_are_published_rows_on_kafka_and_weir(self) -> None:
        for row, metric in headlines.HEADLINES:
            self.assertIn(row, published.ROWS)
            self.assertLessEqual({"kafka", "weir"}, set(BY_ID[row].servers))
            self.assertIn(metric, COMPARED)

    def test_charts_show_published_rows(self) -> None:
        self.assertLessEqual(set(charts.GROWTH), {row.partition("/")[0] for row in published.ROWS})
        self.assertLessEqual(set(charts.LATENCY), set(published.ROWS))

    def test_readme_says_how_long_it_takes(self) -> None:
        chosen = groups(lambda group, row: group.id(row) in published.ROWS)
        some = Choice(chosen, published.SERVERS, ROUNDS, SECONDS, False)
        everything = Choice(list(rows.GROUPS), EVERY, ROUNDS, SECONDS, False)
        of_group = {group.name: some.group(group) for group in some.groups}
        expected = [[group.name, _minutes(of_group.get(group.name, 0)), _minutes(everything.group(group))]
                    for group in rows.GROUPS]
        expected.append(["all, with starts", _minutes(some.whole()), _minutes(everything.whole())])
        readme = (paths.BENCH / "README.md").read_text()
        table = re.findall(r"^\| `?([\w, -]+?)`? +\| +(\d*) +\| +(\d+) +\|$", readme, re.M)
        self.assertEqual([list(line) for line in table], expected)


def _minutes(seconds: float) -> str:
    return str(max(1, round(seconds / 60))) if seconds else ""
