"""The parts of the reference generators that need no binary."""

import unittest

import reference  # noqa: F401 (extends sys.path for the generators)
from generators.commands import Section, describe, parse
from generators.markdown import prose, section_of, table

HELP = """Read records

Follows the topic
until it is interrupted.

Usage: weir read [OPTIONS] <TOPIC>
       weir read <COMMAND>

Commands:
  last  Read the last record
  help  Print this message

Options:
  -c, --count <N>
          Stop after N records

  -h, --help
          Print help

Examples:
  weir read orders

Exit status: 0 or 1.
"""


class ReferenceTest(unittest.TestCase):
    def test_every_part_of_a_help_text_is_kept(self):
        command = parse("weir read", HELP)
        self.assertEqual(command.about, ["Read records.", "Follows the topic until it is interrupted."])
        self.assertEqual(command.usage, "weir read [OPTIONS] <TOPIC>\nweir read <COMMAND>")
        self.assertEqual(command.subcommands, [("last", "Read the last record")])
        self.assertEqual(command.sections, [Section("Options", (("-c, --count <N>", "Stop after N records"),))])
        self.assertEqual(command.notes, ["Examples:", "```text\nweir read orders\n```", "Exit status: 0 or 1."])

    def test_an_option_does_not_show_the_value_of_its_variable(self):
        text = "Format\n\n  Possible values:\n  - json: One object\n  - yaml\n\n  [env: FORMAT=yaml]\n  [default: json]"
        self.assertEqual(describe(text), ("`json`", "Format.<br>`json`: One object.<br>`yaml`<br>Environment: `FORMAT`."))

    def test_plain_text_is_not_read_as_markup(self):
        self.assertEqual(prose("* or <x>, `a_*`, --all and log.dirs."), r"\* or \<x>, `a_*`, `--all` and `log.dirs`.")
        self.assertEqual(table(["A"], [["`x|y`"]]), "| A |\n|---|\n| `x\\|y` |")

    def test_the_longest_prefix_selects_the_section(self):
        sections = {"Logs": r"log\.", "Cleaner": r"log\.cleaner\.", "Other": ""}
        found = [section_of(name, sections) for name in ("log.dirs", "log.cleaner.threads", "node.id")]
        self.assertEqual(found, ["Logs", "Cleaner", "Other"])
