"""The published rows, what the report makes of them, and what README.md says of their time."""

import argparse
import re
import unittest
from unittest import mock

import run
from run import ROUNDS, SECONDS
from runner import charts, cluster_rows, headlines, paths, published, rows
from runner.choice import MEDIA, Choice, groups
from runner.row import EVERY
from harness.process import Failure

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
        for servers, cases in headlines.PANELS.values():
            self.assertLessEqual({(row, server) for row in cases.values() for server in servers}, third)

    def test_the_write_path_is_measured_on_one_broker_and_on_three(self) -> None:
        parts = _parts("--write-path", "--only", "disk-keyed", "--rounds", "1")
        self.assertEqual([[group.id(row) for group in run._groups(part) for row in group.rows] for part in parts],
                         [["disk-keyed/top", "disk-keyed/half"], ["disk-keyed/top-rf3"]])
        self.assertEqual([(part.out, part.seconds) for part in parts], [(paths.RESULTS, 30), (paths.RESULTS / paths.CLUSTER, 30)])
        self.assertEqual([part.cluster for part in _parts("--write-path", "--only", "disk-keyed/top-rf3")], [True])

    def test_only_chooses_among_the_published_rows(self) -> None:
        with self.assertRaisesRegex(Failure, "unknown group or row noise"):
            _parts("--published", "--only", "xfs,noise")

    def test_prebuilt_binaries_publish_only_with_their_commit(self) -> None:
        with mock.patch.object(run.Weir, "binary"), mock.patch.object(paths, "LOAD"):
            given = ("--write-path", "--seconds", "10", "--binaries", __file__, __file__)
            self.assertEqual([_parts(*given, *more)[0].is_trial for more in ((), ("--commit", "aaaaaaa"))], [True, False])

    def test_topic_settings_start_no_servers(self) -> None:
        choice = _published_cluster()
        self.assertEqual(choice.running(choice.groups), ["kafka", "weir"])

    def test_the_rows_of_charts_exist(self) -> None:
        self.assertLessEqual(set(charts.GROWTH), {group.name for group in rows.GROUPS})
        self.assertLessEqual(set(charts.LATENCY), set(published.NAMES))

    def test_readme_says_how_long_it_takes(self) -> None:
        readme = (paths.BENCH / "README.md").read_text()
        table = re.findall(r"^\| `?([\w, -]+?)`? +\| +(\d*) +\| +(\d*) +\| +(\d+) +\|$", readme, re.M)
        self.assertEqual([list(line) for line in table], durations())


def durations() -> list[list[str]]:
    """The table of README.md: minutes for one round of the write path, for the published rows, and for everything."""
    write_path = groups(lambda group, row: group.id(row) in published.WRITE_PATH_ROWS)
    choices = (Choice(write_path, published.WRITE_PATH_SERVERS, 1, published.SECONDS, False), _published(),
               Choice(list(rows.GROUPS), EVERY, ROUNDS, SECONDS, False))
    seconds = [{group.name: choice.group(group) for group in choice.groups} for choice in choices]
    return [*([group.name, *(_minutes(each.get(group.name, 0)) for each in seconds)] for group in rows.GROUPS),
            ["all, with starts", *(_minutes(choice.whole()) for choice in choices)]]


def _parts(*arguments: str) -> list[argparse.Namespace]:
    with mock.patch("sys.argv", ["run.py", *arguments]):
        return run._parts(run._options())


def _published() -> Choice:
    return Choice(groups(lambda group, row: group.id(row) in published.ROWS), published.SERVERS, ROUNDS, published.SECONDS, False)


def _published_cluster() -> Choice:
    chosen = groups(lambda group, row: group.id(row) in published.CLUSTER_ROWS, cluster_rows.GROUPS)
    return Choice(chosen, published.SERVERS, ROUNDS, published.SECONDS, False, True)


def _minutes(seconds: float) -> str:
    return str(max(1, round(seconds / 60))) if seconds else ""
