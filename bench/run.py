#!/usr/bin/env python3
"""Benchmarks Weir against Apache Kafka and a minimal server (the floor),
or runs one of the scenarios below. See bench/README.md."""

import argparse
import copy
import math
import signal
import sys
from pathlib import Path

from runner import beside, cluster_rows, headlines, install, machine, paths, publish, published, reached, reference, rehearsal, rows, scenarios, table
from runner.choice import MEDIA, Choice, groups
from runner.results import Results
from runner.row import EVERY, OPTIONAL, OTHER, Group
from runner.servers import Weir, WeirOther
from runner.session import Session
from runner.summary import Summary
from harness.process import Failure

ROUNDS, SECONDS = 3, 3.0
ALONE_SECONDS = 1.5


def main() -> int:
    if len(sys.argv) > 1 and not sys.argv[1].startswith("-"):
        if sys.argv[1] not in scenarios.SUMMARIES:
            print(f"error: unknown scenario `{sys.argv[1]}`\n\n{scenarios.listing()}", file=sys.stderr)
            return 2
        scenarios.execute(sys.argv[1], sys.argv[2:])
    options = _options()
    # An ended runner unwinds, so that servers stop and directories go.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    try:
        if options.list:
            for group in (group for part in _parts(options) for group in _groups(part)):
                for row in group.rows:
                    print(f"{group.id(row):34} {group.medium:9} {', '.join(name for name in row.measured() if name in options.servers)}")
            return 0
        if options.report and options.for_cluster:
            publish.publish_cluster(options.out, options.is_trial or options.quick)
            return 0
        if options.report:
            publish.publish(options.out)
            return 0
        return max([_try_run(part) for part in _parts(options)])
    except Failure as problem:
        return _failed(problem)
    except KeyboardInterrupt:
        return 130


def _parts(options: argparse.Namespace) -> list[argparse.Namespace]:
    """The options of each run that has rows. The write path is measured on one broker, and then on three."""
    parts = [options]
    if options.write_path and not options.cluster:
        parts.append(cluster := copy.copy(options))
        cluster.cluster = cluster.for_cluster = True
        cluster.groups, cluster.out = cluster_rows.GROUPS, options.out / paths.CLUSTER
    names = {name for part in parts for group in _offered(part) for name in (group.name, *map(group.id, group.rows))}
    if unknown := [word for word in options.only if word not in names]:
        raise Failure(f"unknown group or row {', '.join(unknown)}; see --list")
    return [part for part in parts if _groups(part)]


def _try_run(options: argparse.Namespace) -> int:
    """A part that fails does not keep the next from being measured."""
    try:
        return _run(options)
    except Failure as problem:
        return _failed(problem)


def _failed(problem: Failure) -> int:
    print(f"error: {problem}", file=sys.stderr)
    return 2


def _run(options: argparse.Namespace) -> int:
    choice = Choice(_groups(options), options.servers, options.rounds, options.seconds, options.quick, options.cluster,
                    options.minutes * 60, options.warm_up)
    chosen = {name for group in choice.groups for row, name in choice.pairs(group, 0)}
    if not chosen:
        raise Failure("none of the selected rows runs on these servers")
    will_report = (options.publishes or not options.only) and not (options.headline or options.quick or options.is_trial or options.for_cluster)
    if will_report:
        publish.warn_of_changes()
    install.prepare(options.build, chosen, {row.kind for group in choice.groups for row, _ in choice.pairs(group, 0)},
                    set(filter(choice.on, MEDIA)))
    results = Results(options.out)
    results.machine = results.machine | machine.describe() | ({OTHER: options.other.name} if options.other else {})
    session = Session(choice, results, options.commit)
    try:
        session.run(lambda group, say: say(_shown(group, Summary(results.all), session.run_id)))
    finally:
        # It says what is missing, so a run that broke off has one too.
        if options.for_cluster and results.all and not options.headline:
            publish.publish_cluster(options.out, options.is_trial or options.quick)
    of_this_run = Summary([result for result in results.all if result.run == session.run_id])
    if options.headline:
        print(headlines.figures(of_this_run))
    if options.other:
        print(beside.regressions(choice.groups, of_this_run))
    print(f"saved in {options.out}")
    if will_report:
        publish.publish(options.out)
    return 1 if session.failed else 0


def _shown(group: Group, summary: Summary, run: str) -> str:
    """A group's tables, once it has been run; what an earlier run has found is there to compare with."""
    marks = dict.fromkeys(reference.doubts(summary), " †")
    marks |= {key: f"{marks.get(key, '')} (earlier)" for key in summary.before(run)}
    parts = ["", f"== {group.name}: {group.title}", table.group(group, summary, marks)]
    if targets := reached.of_group(group, summary):
        parts += ["", targets]
    if ratios := beside.ratios(group, summary):
        parts += ["", ratios]
    return "\n".join([*parts, ""])


def _offered(options: argparse.Namespace) -> list[Group]:
    """The rows that --only chooses from."""
    if options.headline:
        ids = headlines.CLUSTER_ROWS if options.cluster else headlines.ROWS
    elif options.write_path:
        ids = published.WRITE_PATH_CLUSTER_ROWS if options.cluster else published.WRITE_PATH_ROWS
    elif options.published:
        ids = published.CLUSTER_ROWS if options.cluster else published.ROWS
    else:
        return groups(lambda _, row: row.is_quick or not options.quick or bool(options.only), options.groups)
    return groups(lambda group, row: group.id(row) in ids, options.groups)


def _groups(options: argparse.Namespace) -> list[Group]:
    """Groups by name, or rows by GROUP/ROW."""
    return groups(lambda group, row: not options.only or group.name in options.only or group.id(row) in options.only,
                  tuple(_offered(options)))


def _options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="bench/run.py", usage="%(prog)s [OPTIONS]\n       %(prog)s SCENARIO [ARGS]", description=__doc__,
                                     epilog=scenarios.listing(), formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--quick", action="store_true", help="run one round of a few rows, in under two minutes")
    parser.add_argument("--headline", action="store_true",
                        help="run the first table of RESULTS.md (the perf tools and the keyed load); add --cluster for three brokers")
    parser.add_argument("--published", action="store_true",
                        help="run the rows published in RESULTS.md, or with --cluster in CLUSTER.md")
    parser.add_argument("--write-path", action="store_true",
                        help="run the published rows that have the write path's targets, on one broker and then on three; writes both reports")
    parser.add_argument("--cluster", action="store_true", help="run three-broker clusters; writes CLUSTER.md and the cluster rows of RESULTS.md")
    parser.add_argument("--alone", type=Path, metavar="BINARY",
                        help="compare a standalone broker with this earlier build, in about two minutes; adds the result to CLUSTER.md")
    parser.add_argument("--binaries", type=Path, nargs=2, metavar=("WEIR", "WEIR_BENCH"),
                        help="use these binaries instead of building (a trial run, unless --commit is given)")
    parser.add_argument("--commit", default="", help="the commit that --binaries were built from")
    parser.add_argument("--minutes", type=float, default=math.inf,
                        help="time budget; rounds after the first are skipped to meet it")
    parser.add_argument("--only", default=[], type=lambda text: [word for word in text.split(",") if word], metavar="GROUP[,GROUP/ROW]",
                        help="run only these groups or rows; see --list")
    parser.add_argument("--servers", default="", metavar="NAME[,NAME]",
                        help=f"servers to measure: {', '.join(EVERY)} (default: all of these), and {', '.join(OPTIONAL)} (built on demand; a trial run)")
    parser.add_argument("--other", type=Path, metavar="BINARY",
                        help="also measure this Weir build in every row, and report regressions against it (a trial run)")
    parser.add_argument("--rounds", type=int, help=f"number of rounds (default {ROUNDS})")
    parser.add_argument("--seconds", type=float,
                        help=f"length of a round (default {SECONDS:g}; {published.SECONDS:g} with --published, --write-path and --headline)")
    parser.add_argument("--warm-up", type=float, default=rehearsal.LIMIT_SECONDS, metavar="SECONDS",
                        help="limit of Kafka's warm-up for the perf tools and the keyed load, per broker (default %(default)s)")
    parser.add_argument("--out", type=Path,
                        help="results directory (default target/bench/results; trial runs: "
                             "target/bench/trial; --quick: target/bench/quick)")
    parser.add_argument("--report", action="store_true",
                        help="only regenerate RESULTS.md and charts, or with --cluster CLUSTER.md, from saved measurements")
    parser.add_argument("--no-build", dest="build", action="store_false", help="use the existing binaries")
    parser.add_argument("--list", action="store_true", help="list groups and rows, then exit")
    options = parser.parse_args()
    options.publishes = options.published or options.write_path
    if options.published + options.write_path + options.headline + bool(options.report or options.alone) > 1:
        parser.error("--published, --write-path and --headline conflict with each other, and with --report and --alone")
    if options.publishes and options.quick:
        parser.error("--quick cannot be combined with --published or --write-path")
    if options.alone and (options.cluster or options.other):
        parser.error("--alone cannot be combined with --cluster or --other")
    if options.commit and not options.binaries:
        parser.error("--commit requires --binaries")
    if options.binaries:
        if missing := [str(binary) for binary in options.binaries if not binary.is_file()]:
            parser.error(f"no such file: {', '.join(missing)}")
        Weir.binary, paths.LOAD = (binary.resolve() for binary in options.binaries)
        options.build = False
    options.for_cluster = bool(options.cluster or options.alone)
    servers = tuple(name for name in options.servers.split(",") if name)
    if unknown := [name for name in servers if name not in EVERY + OPTIONAL]:
        parser.error(f"unknown server {', '.join(unknown)}; choose from {', '.join(EVERY + OPTIONAL)}")
    has_optional = any(name in OPTIONAL for name in servers)
    if has_optional and (options.for_cluster or options.write_path):
        parser.error("Nisshi does not run with --cluster, --write-path or --alone: remove it from --servers")
    options.groups = cluster_rows.GROUPS if options.cluster else (cluster_rows.ALONE,) if options.alone else rows.GROUPS
    is_resized = options.rounds is not None or options.seconds is not None
    options.is_trial = (is_resized and not options.publishes or options.other is not None
                        or bool(options.binaries and not options.commit) or has_optional)
    options.other = options.other or options.alone
    usual = paths.QUICK if options.quick else paths.TRIALS if options.is_trial else paths.RESULTS
    options.out = options.out or (usual / paths.CLUSTER if options.for_cluster else usual)
    options.rounds = options.rounds or (1 if options.quick else ROUNDS)
    seconds = published.SECONDS if options.publishes or options.headline else SECONDS
    options.seconds = options.seconds or (1.0 if options.quick else ALONE_SECONDS if options.alone else seconds)
    default = (rows.QUICK_SERVERS if options.quick else published.WRITE_PATH_SERVERS if options.write_path
               else published.SERVERS if options.published or options.headline else EVERY)
    options.servers = servers or default
    if options.other:
        if not options.other.is_file():
            parser.error(f"no such file: {options.other}")
        WeirOther.binary = options.other.resolve()
        options.servers = tuple(dict.fromkeys((*options.servers, "weir", OTHER)))
    return options


if __name__ == "__main__":
    sys.exit(main())
