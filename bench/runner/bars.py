"""A chart of horizontal bars as SVG text: panels of labelled pairs, each with its own scale from zero."""

from dataclasses import dataclass
from html import escape
from statistics import median

from .svg import COLOURS

WIDTH, MARGIN, TOP = 820, 20, 78
BAR_LEFT, BAR_WIDTH = 200, 260
# The right edge of each column of figures.
COLUMNS = {"Weir ÷ Kafka": 610, "p50 / p99 ms": 700, "records/CPU s": 800}
HEADING_HEIGHT, BAR_HEIGHT, BAR_STEP, PAIR_GAP, PANEL_GAP = 14, 15, 17, 9, 22


@dataclass(frozen=True)
class Bar:
    """A broker's rate in each round, and its latency and CPU as text."""

    name: str
    rates: list[float]
    figures: tuple[str, str]


@dataclass(frozen=True)
class Pair:
    label: str
    ratio: str
    bars: list[Bar]


def chart(title: str, subtitle: str, panels: dict[str, list[Pair]], footnote: str) -> str:
    """The panels are stacked, under their headings."""
    parts = [_text(MARGIN, 26, title, 'font-size="16" font-weight="bold"'), _text(MARGIN, 45, subtitle, 'fill="#555555"')]
    y = TOP
    for heading, pairs in panels.items():
        parts += [_text(MARGIN, y, heading, 'font-weight="bold"'), _text(BAR_LEFT, y, "records/s", 'fill="#555555"'),
                  *(_text(x, y, name, 'text-anchor="end" fill="#555555"') for name, x in COLUMNS.items()),
                  f'<path d="M{MARGIN} {y + 6}H{WIDTH - MARGIN}" stroke="#dddddd"/>']
        y += HEADING_HEIGHT
        scale = BAR_WIDTH / max(max(bar.rates) for pair in pairs for bar in pair.bars)
        for pair in pairs:
            parts += _pair(y, pair, scale)
            y += 2 * BAR_STEP + PAIR_GAP
        y += PANEL_GAP
    return "\n".join([f'<svg xmlns="http://www.w3.org/2000/svg" width="{WIDTH}" height="{y + 8}" viewBox="0 0 {WIDTH} {y + 8}" '
                      'font-family="sans-serif" font-size="12" fill="#222222">',
                      f'<rect width="{WIDTH}" height="{y + 8}" fill="#ffffff"/>', *parts,
                      _text(MARGIN, y - 6, footnote, 'font-size="11" fill="#555555"'), "</svg>\n"])


def _pair(y: float, pair: Pair, scale: float) -> list[str]:
    ratio_x, *figure_xs = COLUMNS.values()
    parts = [_text(MARGIN, y + BAR_STEP + 3, pair.label, 'text-anchor="start"'),
             _text(ratio_x, y + BAR_STEP + 3, pair.ratio, 'text-anchor="end" font-weight="bold"')]
    for at, bar in enumerate(pair.bars):
        top, rate = y + BAR_STEP * at, median(bar.rates)
        middle, low, high = top + BAR_HEIGHT / 2, BAR_LEFT + min(bar.rates) * scale, BAR_LEFT + max(bar.rates) * scale
        parts += [_text(BAR_LEFT - 8, middle + 4, bar.name, 'text-anchor="end"'),
                  f'<rect x="{BAR_LEFT}" y="{top}" width="{rate * scale:.1f}" height="{BAR_HEIGHT}" fill="{COLOURS[bar.name.lower()]}"/>',
                  f'<path d="M{low:.1f} {middle - 3}v6m0 -3H{high:.1f}m0 -3v6" fill="none" stroke="#222222"/>',
                  _text(high + 6, middle + 4, f"{rate:,.0f}", 'text-anchor="start"'),
                  *(_text(x, middle + 4, figure, 'text-anchor="end"') for x, figure in zip(figure_xs, bar.figures))]
    return parts


def _text(x: float, y: float, text: str, attributes: str) -> str:
    return f'<text x="{x:.1f}" y="{y:.1f}" {attributes}>{escape(text)}</text>'
