"""commands.md, from the `--help` of every command."""

import re
import textwrap
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass, field

from harness import Sandbox, binary

from .markdown import code, codes, document, link, prose, sentence, table

INTRODUCTION = """
# Command reference

Every command of `weir`, with its arguments and options. `weir help COMMAND` prints the same text, and `weir --version` prints
the version. [Command-line tools](cli.md) has examples, exit statuses and the fields of JSON output.
"""
# A group of options that this many commands have in common is listed once.
MIN_SHARING_COMMANDS = 10


@dataclass(frozen=True)
class Section:
    """A heading of the help, and the name and description of each entry below it."""

    heading: str
    entries: tuple[tuple[str, str], ...]


@dataclass
class Command:
    name: str
    usage: str
    about: list[str]
    subcommands: list[tuple[str, str]] = field(default_factory=list)
    sections: list[Section] = field(default_factory=list)
    # What follows the options, as Markdown.
    notes: list[str] = field(default_factory=list)


def page() -> str:
    with Sandbox() as sandbox:
        # The help shows the name under which the program was started.
        (sandbox.folder / "weir").symlink_to(binary())
        root, *commands = _walk(sandbox, "weir")
    counts = Counter(it for command in commands for it in command.sections if it.heading not in ("Arguments", "Options"))
    shared = [section for section, count in counts.items() if count >= MIN_SHARING_COMMANDS]
    blocks = [INTRODUCTION, _subcommands(root), "## Common options", "Each command says which of these groups it accepts."]
    for section in shared:
        blocks += [f"### {_title(section)}", _options(section)]
    for command in commands:
        blocks += _render(command, shared, root.notes)
    return document(blocks)


def parse(name: str, text: str) -> Command:
    about, _, rest = text.partition("Usage: ")
    usage, _, rest = rest.partition("\n\n")
    command = Command(name, re.sub(r"\n +", "\n", usage), [sentence(it) for it in about.split("\n\n") if it.strip()])
    # A block starts with an unindented line after an empty one.
    for block in re.split(r"\n *\n(?=\S)", rest.strip()):
        heading, _, body = block.partition("\n")
        if not (heading.endswith(":") and body.startswith(" ")):
            command.notes.append(sentence(block))
        elif heading.lower().endswith("commands:"):
            command.subcommands += [entry for entry in _entries(body) if entry[0] != "help"]
        elif heading == "Arguments:" or body.lstrip().startswith(("-", "<", "[")):
            if entries := tuple(entry for entry in _entries(body) if entry[0] != "-h, --help"):
                command.sections.append(Section(heading[:-1], entries))
        else:
            command.notes += [prose(heading), f"```text\n{textwrap.dedent(body).strip()}\n```"]
    return command


def describe(text: str) -> tuple[str, str]:
    """The default and the description of an option, as Markdown."""
    tags = dict(re.findall(tag := r"\[(default|env|possible values|alias)(?:es)?: ([^\]]*)\]", " ".join(text.split())))
    text, _, values = text.partition("Possible values:")
    text, values = (re.sub(tag.replace(" ", r"\s+"), "", part) for part in (text, values))
    parts = [sentence(paragraph) for paragraph in re.split(r"\n *\n", text) if paragraph.strip()]
    for value in re.split(r"\n +- ", values)[1:]:
        name, _, meaning = value.partition(":")
        parts.append(f"<br>{code(name.strip())}" + (f": {sentence(meaning)}" if meaning.strip() else ""))
    if "possible values" in tags:
        parts.append(f"Values: {codes(tags['possible values'].split(', '))}.")
    if "alias" in tags:
        parts.append(f"Alias: {codes(tags['alias'].split(', '))}.")
    if "env" in tags:
        parts.append(f"<br>Environment: {code(tags['env'].partition('=')[0])}.")
    default = tags.get("default", "")
    return code(default) if re.fullmatch(r"[^\s`]+", default) else prose(default), " ".join(parts).replace(" <br>", "<br>")


def _walk(sandbox: Sandbox, name: str) -> Iterator[Command]:
    command = parse(name, sandbox.run(*f"./{name} --help".split(), COLUMNS="10000").stdout)
    yield command
    for subcommand, _ in command.subcommands:
        yield from _walk(sandbox, f"{name} {subcommand}")


def _entries(body: str) -> Iterator[tuple[str, str]]:
    for entry in re.split(r"^(?:  (?=\S)|      (?=--))", f"{body}\n", flags=re.MULTILINE)[1:]:
        name, description = re.split(r"  |\n", entry, maxsplit=1)
        yield name, description.strip()


def _render(command: Command, shared: list[Section], common_notes: list[str]) -> Iterator[str]:
    yield f"{'#' * len(command.name.split())} {command.name}"
    yield from command.about
    yield f"```text\n{command.usage}\n```"
    if command.subcommands:
        yield _subcommands(command)
    for section in command.sections:
        if section not in shared:
            yield "" if section.heading in ("Arguments", "Options") else f"{prose(section.heading)}:"
            yield _options(section)
    if accepted := [link(_title(section)) for section in command.sections if section in shared]:
        yield f"Also accepts: {', '.join(accepted)}."
    yield from (note for note in command.notes if note not in common_notes)


def _subcommands(command: Command) -> str:
    rows = [(link(f"{command.name} {name}"), describe(text)[1]) for name, text in command.subcommands]
    return table(["Command", "Description"], rows)


def _options(section: Section) -> str:
    kind = "Argument" if section.heading == "Arguments" else "Option"
    rows = [(code(name), *describe(text)) for name, text in section.entries]
    if any(default for _, default, _ in rows):
        return table([kind, "Default", "Description"], rows)
    return table([kind, "Description"], [(name, description) for name, _, description in rows])


def _title(section: Section) -> str:
    return f"{section.heading.removesuffix(' options')} options"
