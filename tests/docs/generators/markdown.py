"""Turns the plain text of help and descriptions into Markdown."""

import re
from collections.abc import Iterable, Sequence

# Text in backticks, or a whole word that is a flag, a dotted setting name or an identifier with an underscore.
_CODE = re.compile(r"(`[^`]*`|(?<![^\s(])(?:--[a-z][\w-]*|[a-z]{2,}(?:\.\w{2,})+|\w*_\w+)(?=[.,;:)]*(?:\s|$)))")


def prose(text: str) -> str:
    """One line that renders as the text reads, with flags and names in code font."""
    parts = _CODE.split(" ".join(text.split()))
    parts[0::2] = [re.sub(r"([\\*_<\[$~])", r"\\\1", plain) for plain in parts[0::2]]
    parts[1::2] = [code(name.strip("`")) for name in parts[1::2]]
    return "".join(parts)


def sentence(text: str) -> str:
    """Prose that ends with a period."""
    line = prose(text)
    return line if not line or line.endswith((".", ":", "?")) else f"{line}."


def code(text: str) -> str:
    return f"`{text}`"


def codes(texts: Iterable[str]) -> str:
    return ", ".join(map(code, texts))


def link(heading: str) -> str:
    """A link to a heading of the same page."""
    anchor = re.sub(r"[^\w\- ]", "", heading.lower()).replace(" ", "-")
    return f"[{heading}](#{anchor})"


def table(columns: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    def line(cells: Sequence[str]) -> str:
        return "| " + " | ".join(cell.replace("|", r"\|") for cell in cells) + " |"

    return "\n".join([line(columns), "|---" * len(columns) + "|", *map(line, rows)])


def document(blocks: Iterable[str]) -> str:
    return "\n\n".join(block.strip("\n") for block in blocks if block) + "\n"


def section_of(name: str, sections: dict[str, str]) -> str:
    """The title whose pattern matches the longest prefix of a name."""
    lengths = {title: match.end() for title, pattern in sections.items() if (match := re.match(pattern, name))}
    return max(lengths, key=lambda title: lengths[title])
