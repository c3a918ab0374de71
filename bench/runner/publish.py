"""Writes the reports and charts from saved measurements: those of commits that others can build."""

import shlex
import sys
from pathlib import Path

from . import charts, cluster_report, commits, headlines, machine, paths, reached, report
from .results import Result, Results
from .summary import Summary
from harness.process import Failure


def publish(directory: Path) -> None:
    """Takes the commit that was measured last. Where it has changes beside it, the report is only shown."""
    results = Results(directory)
    if not results.all:
        raise Failure("there are no saved results")
    taken = commits.newest(results.all)
    commit = taken[0].commit
    _say_what_is_left_out(results.all, taken, directory)
    summary = Summary(taken)
    of_cluster = cluster_report.newest(Results(directory / paths.CLUSTER).all)
    headline = Summary(taken + [each for each in of_cluster if each.row in headlines.CLUSTER_ROWS and each.commit == commit])
    drawn = charts.draw(summary, results.machine, headline)
    text = report.text(taken, results.machine, drawn, headline)
    if commit.endswith(machine.CHANGES):
        print(text)
        print(reached.overview(summary))
        raise Failure(f"{paths.REPORT.name} is not written: the results are from {commit}, which nobody else can build. "
                      "Commit the changes, then run bench/run.py --published")
    charts.save(drawn, paths.CHARTS)
    paths.REPORT.write_text(text)
    print(reached.overview(summary))
    print(f"wrote {paths.REPORT} and {paths.CHARTS}")


def publish_cluster(directory: Path, is_trial: bool) -> None:
    """CLUSTER.md. That of a trial, or of a tree with changes, is put beside the measurements instead."""
    results = Results(directory)
    if not (taken := cluster_report.newest(results.all)):
        raise Failure("there are no saved results")
    stays_aside = is_trial or any(result.commit.endswith(machine.CHANGES) for result in taken)
    file = directory / paths.CLUSTER_REPORT.name if stays_aside else paths.CLUSTER_REPORT
    # RESULTS.md has the cluster's headline rows, if it is a report on the same commit.
    single = Results(directory.parent).all if directory.name == paths.CLUSTER and not stays_aside else []
    is_in_headline = bool(single and commits.newest(single)[0].commit == taken[0].commit and paths.REPORT.exists()
                          and f"`{taken[0].commit}`" in paths.REPORT.read_text())
    file.write_text(cluster_report.text(taken, results.machine))
    if is_in_headline:
        publish(directory.parent)
    print(cluster_report.targets(Summary(taken)))
    print(f"wrote {file}")


def warn_of_changes() -> None:
    """Says before a run what will come of it."""
    if machine.commit().endswith(machine.CHANGES):
        print(f"There are uncommitted changes: {paths.REPORT.name} will be shown, but not written.",
              file=sys.stderr)


def _say_what_is_left_out(results: list[Result], taken: list[Result], directory: Path) -> None:
    if not (commands := commits.anew(results, taken)):
        return
    where = "" if directory == paths.RESULTS else f" --out {shlex.quote(str(directory))}"
    print(f"Omitted results that were not measured at {taken[0].commit}. To measure them again:", file=sys.stderr)
    for command in commands:
        print(f"  {command}{where}", file=sys.stderr)
