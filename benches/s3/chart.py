"""Draws the speeds as SVG: a row for each case, with a bar for Cadole and a mark for each peer, relative to the best peer."""

import html
import math

OURS, ENCRYPTED, WIDE, BEFORE = "Cadole", "Cadole, encrypted", "Cadole, 14 + 4", "Cadole, before"
MINIO_TLS = "MinIO, TLS"
INK, GREY, BLUE, RED = "#1f2328", "#636c76", "#2f6fde", "#c4432b"
# The marks differ in shape, too, for readers who cannot tell the colours apart.
MARKS = {
    OURS: f'<rect x="-8" y="-5" width="16" height="10" rx="2" fill="{BLUE}"/>',
    "MinIO": '<circle r="4.5" fill="#cc5d96"/>',
    MINIO_TLS: '<circle r="4" fill="none" stroke="#cc5d96" stroke-width="1.5"/>',
    "SeaweedFS": '<path d="M0-5.5 5.5 0 0 5.5-5.5 0z" fill="#009e73"/>',
    "Garage": '<path d="M0-5 5 4H-5z" fill="#e69f00"/>',
    "Ceph": f'<path d="M-4-4h8v8h-8z" fill="{GREY}"/>',
    "Ceph, 3 copies": f'<path d="M-3.5-3.5h7v7h-7z" fill="none" stroke="{GREY}" stroke-width="1.5"/>',
}
WIDTH, MARGIN, LEFT, RIGHT, TOP, ROW = 860, 24, 204, 630, 108, 34


def number(value):
    return f"{value:,.0f}".replace(",", " ") if value >= 1e4 else f"{value:.{0 if value >= 20 else 1}f}"


def systems_of(rows):
    return [system for system in MARKS if any(system in row.medians for row in rows)]


def text(x, y, words, anchor="start", fill=INK, size=13, weight=400):
    style = f'text-anchor="{anchor}" fill="{fill}" font-size="{size}" font-weight="{weight}"'
    return f'<text x="{x:.0f}" y="{y}" {style}>{html.escape(words)}</text>'


def mark(x, y, system):
    return f'<g transform="translate({x:.1f} {y})">{MARKS[system]}</g>'


def legend(rows):
    x = MARGIN + 8
    for system in systems_of(rows):
        yield mark(x, 62, system) + text(x + 14, 66, system)
        x += 40 + 8 * len(system)


def grid(most, scale, bottom):
    step = math.ceil(most / 6)
    for ratio in [0, 1, *range(2 if step == 1 else 2 * step, int(most) + 1, step)]:
        x, is_peer = LEFT + ratio * scale, ratio == 1
        yield f'<path d="M{x:.1f} {TOP - 4}V{bottom}" stroke="{GREY if is_peer else "#dde2e8"}"/>'
        if ratio:
            yield text(x, TOP - 10, "best peer" if is_peer else f"{ratio}×", "middle", GREY, 12)


def bar(row, y, scale):
    yield text(MARGIN, y + 21, row.title)
    yield f'<rect x="{LEFT}" y="{y + 5}" width="{row.ratio * scale:.1f}" height="13" rx="2" fill="{BLUE}"/>'
    yield text(LEFT + max(row.ratio, 1) * scale + 8, y + 16, f"{row.ratio:.2f}×", fill=INK if row.ratio >= 1 else RED, weight=700)
    for system in systems_of([row])[1:]:
        yield mark(LEFT + row.medians[system] / row.medians[row.best] * scale, y + 26, system)
    yield text(WIDTH - 94, y + 21, number(row.medians[OURS]), "end") + text(WIDTH - 88, y + 21, row.unit, fill=GREY, size=12)


def draw(rows, title, conditions):
    rows = [row for row in rows if row.ratio]
    most, bottom = max([1, *(row.ratio for row in rows)]), TOP + ROW * len(rows)
    scale, height = (RIGHT - LEFT) / most, bottom + 40
    parts = [
        f'<svg xmlns="http://www.w3.org/2000/svg" width="{WIDTH}" viewBox="0 0 {WIDTH} {height}" font-family="Helvetica, Arial, sans-serif">',
        f'<title>{title}</title><rect width="{WIDTH}" height="{height}" rx="8" fill="#fff"/>',
        text(MARGIN, 36, title, size=18, weight=700),
        *legend(rows),
        *(f'<rect x="12" y="{y}" width="{WIDTH - 24}" height="{ROW}" rx="4" fill="#f5f7fa"/>' for y in range(TOP, bottom, 2 * ROW)),
        *grid(most, scale, bottom),
        text(WIDTH - 94, TOP - 10, OURS, "end", GREY, 12),
        *(part for index, row in enumerate(rows) for part in bar(row, TOP + ROW * index, scale)),
        text(MARGIN, bottom + 24, conditions, fill=GREY, size=11),
    ]
    return "\n".join(parts) + "\n</svg>\n"
