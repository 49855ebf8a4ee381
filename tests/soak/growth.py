"""Decides whether a figure of the soak test grows, and plots the figures."""

import dataclasses
import statistics

WIDTH, PANEL_HEIGHT, LEFT, RIGHT, TOP, BOTTOM = 720, 130, 70, 90, 26, 22
COLORS = ("#0b6e99", "#c2571a", "#3b7d23")


@dataclasses.dataclass
class Figure:
    title: str
    # A later value may reach `ratio` times the earlier one, plus `slack`.
    ratio: float
    slack: float
    # The (minute, value) pairs of each node or client.
    series: dict[str, list[tuple[float, float]]] = dataclasses.field(default_factory=dict)

    def add(self, source: str, minute: float, value: float) -> None:
        self.series.setdefault(source, []).append((minute, value))

    def thirds(self, source: str) -> tuple[float, float]:
        """The medians of the second and the last third. Caches and logs fill in the first."""
        values = [value for _, value in self.series[source]]
        third = len(values) // 3
        return statistics.median(values[-2 * third:-third]), statistics.median(values[-third:])

    def grows(self, source: str) -> bool:
        earlier, later = self.thirds(source)
        return later > self.ratio * earlier + self.slack


def draw(figures: list[Figure]) -> str:
    """Returns an SVG with one panel for each figure."""
    def text(x: float, y: float, words: str, anchor: str = "start", color: str = "#222") -> str:
        return f"<text x='{x}' y='{y}' text-anchor='{anchor}' fill='{color}'>{words}</text>"

    height = PANEL_HEIGHT * len(figures)
    parts = [f"<svg xmlns='http://www.w3.org/2000/svg' viewBox='0 0 {WIDTH} {height}' "
             f"width='{WIDTH}' font-family='sans-serif' font-size='12'>",
             f"<rect width='{WIDTH}' height='{height}' fill='white'/>"]
    for number, figure in enumerate(figures):
        top, bottom = number * PANEL_HEIGHT + TOP, (number + 1) * PANEL_HEIGHT - BOTTOM
        minutes, values = zip(*(point for points in figure.series.values() for point in points))
        end, highest = max(minutes), max(values) or 1
        parts += [text(LEFT, top - 8, figure.title), text(LEFT - 6, bottom, "0", "end"),
                  text(LEFT - 6, top + 8, f"{highest:,.0f}", "end"),
                  text(WIDTH - RIGHT, bottom + 14, f"{end:.0f} min", "end"),
                  f"<path d='M{LEFT} {top}V{bottom}H{WIDTH - RIGHT}' fill='none' stroke='#bbb'/>"]
        for row, ((source, points), color) in enumerate(zip(figure.series.items(), COLORS)):
            line = " ".join(f"{LEFT + minute / end * (WIDTH - LEFT - RIGHT):.0f},"
                            f"{bottom - value / highest * (bottom - top):.0f}"
                            for minute, value in points)
            parts += [f"<polyline points='{line}' fill='none' stroke='{color}'/>",
                      text(WIDTH - RIGHT + 10, top + 8 + 16 * row, source, color=color)]
    return "\n".join([*parts, "</svg>", ""])
