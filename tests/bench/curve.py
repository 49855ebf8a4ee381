"""Draws latency against offered load, with both axes logarithmic."""

import math

WIDTH, HEIGHT, LEFT, RIGHT, TOP, BOTTOM = 720, 400, 70, 150, 30, 50
COLORS = ("#0b6e99", "#777777")


def draw(curves):
    """`curves` maps a name to its points: (offered per second, median in µs, p99 in µs)."""
    points = [point for curve in curves.values() for point in curve]
    rates = sorted({point[0] for point in points})
    low = math.floor(math.log10(min(point[1] for point in points)))
    high = math.floor(math.log10(max(point[2] for point in points))) + 1

    def x(rate):
        share = math.log(rate / rates[0]) / (math.log(rates[-1] / rates[0]) or 1)
        return round(LEFT + share * (WIDTH - LEFT - RIGHT), 1)

    def y(micros):
        share = (math.log10(micros) - low) / (high - low)
        return round(HEIGHT - BOTTOM - share * (HEIGHT - TOP - BOTTOM), 1)

    def text(at_x, at_y, words, anchor="middle", color="#222"):
        return f"<text x='{at_x}' y='{at_y}' text-anchor='{anchor}' fill='{color}'>{words}</text>"

    parts = [f"<svg xmlns='http://www.w3.org/2000/svg' viewBox='0 0 {WIDTH} {HEIGHT}' "
             f"width='{WIDTH}' font-family='sans-serif' font-size='12'>",
             f"<rect width='{WIDTH}' height='{HEIGHT}' fill='white'/>",
             text(LEFT, 18, "put latency", "start"),
             text((WIDTH + LEFT - RIGHT) / 2, HEIGHT - 10, "offered puts per second")]
    for micros in (10 ** power for power in range(low, high + 1)):
        parts += [f"<path d='M{LEFT} {y(micros)}H{WIDTH - RIGHT}' stroke='#ddd'/>",
                  text(LEFT - 8, y(micros) + 4, f"{micros / 1000:g} ms", "end")]
    parts += [text(x(rate), HEIGHT - BOTTOM + 18, f"{rate:,}") for rate in rates]
    legend = TOP
    for (name, curve), color in zip(curves.items(), COLORS):
        for column, label, dashes in ((2, "p99", "5 3"), (1, "median", "none")):
            line = " ".join(f"{x(point[0])},{y(point[column])}" for point in curve)
            style = f"fill='none' stroke='{color}' stroke-width='2' stroke-dasharray='{dashes}'"
            legend += 20
            parts += [f"<polyline points='{line}' {style}/>",
                      f"<path d='M{WIDTH - RIGHT + 12} {legend - 4}h22' {style}/>",
                      text(WIDTH - RIGHT + 40, legend, f"{name}, {label}", "start", color)]
    return "\n".join([*parts, "</svg>", ""])
