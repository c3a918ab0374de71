"""A chart of horizontal bars as SVG text: a grid of panels, each with its own scale from zero."""

from dataclasses import dataclass
from html import escape

from .svg import COLOURS

WIDTH, MARGIN, TOP = 760, 20, 76
COLUMNS = 2
PANEL_WIDTH = (WIDTH - 2 * MARGIN) // COLUMNS
NAME_WIDTH, BAR_WIDTH = 82, 200
HEADING_HEIGHT, BAR_HEIGHT, BAR_STEP, PANEL_GAP = 12, 18, 24, 30


@dataclass(frozen=True)
class Bar:
    """A median, and the lowest and highest round."""

    server: str
    name: str
    label: str
    value: float
    lowest: float
    highest: float


def chart(title: str, subtitle: str, panels: dict[str, list[Bar]], footnote: str) -> str:
    """The panels are laid out row by row, under their headings."""
    panel_height = HEADING_HEIGHT + BAR_STEP * max(map(len, panels.values())) + PANEL_GAP
    height = TOP + panel_height * -(-len(panels) // COLUMNS) + 8
    parts = [f'<svg xmlns="http://www.w3.org/2000/svg" width="{WIDTH}" height="{height}" viewBox="0 0 {WIDTH} {height}" '
             'font-family="sans-serif" font-size="12" fill="#222222">',
             f'<rect width="{WIDTH}" height="{height}" fill="#ffffff"/>',
             _text(MARGIN, 26, title, 'font-size="16" font-weight="bold"'), _text(MARGIN, 45, subtitle, 'fill="#555555"')]
    for at, (heading, bars) in enumerate(panels.items()):
        parts += _panel(MARGIN + PANEL_WIDTH * (at % COLUMNS), TOP + panel_height * (at // COLUMNS), heading, bars)
    return "\n".join([*parts, _text(MARGIN, height - 14, footnote, 'font-size="11" fill="#555555"'), "</svg>\n"])


def _panel(x: float, y: float, heading: str, bars: list[Bar]) -> list[str]:
    parts = [_text(x, y, heading, 'font-weight="bold"')]
    scale, left = BAR_WIDTH / max(bar.highest for bar in bars), x + NAME_WIDTH
    for at, bar in enumerate(bars):
        top = y + HEADING_HEIGHT + BAR_STEP * at
        middle, low, high = top + BAR_HEIGHT / 2, left + bar.lowest * scale, left + bar.highest * scale
        parts += [_text(left - 8, middle + 4, bar.name, 'text-anchor="end"'),
                  f'<rect x="{left}" y="{top}" width="{bar.value * scale:.1f}" height="{BAR_HEIGHT}" fill="{COLOURS[bar.server]}"/>',
                  f'<path d="M{low:.1f} {middle - 3}v6m0 -3H{high:.1f}m0 -3v6" fill="none" stroke="#222222"/>',
                  _text(high + 6, middle + 4, bar.label, 'text-anchor="start"')]
    return parts


def _text(x: float, y: float, text: str, attributes: str) -> str:
    return f'<text x="{x:.1f}" y="{y:.1f}" {attributes}>{escape(text)}</text>'
