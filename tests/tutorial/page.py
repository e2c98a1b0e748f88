"""Reads the commands of a page with their outputs, and compares a real output with the page's.

The rules of the comparison:

- Only the words count, so the page may break a long line.
- `…` stands for any text, also for several lines or for none.
- A value of a kind in `VALUES` stands for any value of that kind. One access key on the page stands for the same real key throughout.
- A reader copies the kinds in `COPIED` into later commands. The test takes each from the last output in which the page shows it.
"""

import dataclasses
import re

VALUES = {
    "key": r"CADOLE[0-9A-F]{14}",
    "id": r"\b[0-9a-f]{32,}\b",
    "time": r"\d{4}[-/]\d\d[-/]\d\d[T ]\d\d:\d\d:\d\d(?:\.\d+)?Z?",
    # Disks get their ids in the order in which their nodes register.
    "disk": r"(?:(?<=disk )|(?<=disk replace ))\d+",
    "server": r"(?<=metadata server )\d+",
    "version": r"(?<=version )\d+",
    "group": r"(?<=group )\d+",
    "place": r"(?<=slot \d: )disk \d+ \(disk-\d\) on node \d in rack \S+",
    # Zero is no example: it has to be zero, and no other amount may be.
    "size": r"\b[1-9]\d*(?:\.\d)? (?:B|KiB|MiB|GiB)\b",
    "amount": r"\b[1-9]\d* (?:group|slot)s?\b",
    "slots_in_tree": r"(?<=% )[1-9]\d*",
    "share": r"\b\d+(?:\.\d+)? %",
    # The scrub turns the first verdict into the second, at a time of its own.
    "verdict": "no known problem, but not all disks are verified yet: clusterctl scrub status"
    "|healthy: every node and disk answers, and all shards are present and verified",
}
COPIED = ["key", "id", "time", "disk"]
VALUE = re.compile("|".join(f"(?P<{kind}>{pattern})" for kind, pattern in VALUES.items()))


@dataclasses.dataclass
class Step:
    """A command, and the lines that the page shows below it. `number` is that of the command's line in the page."""

    number: int
    command: str
    lines: list[str] = dataclasses.field(default_factory=list)


def steps_of(text):
    """The steps in all blocks of the language `console`. A backslash continues a command in the next line."""
    steps = []
    is_in_block = False
    for number, line in enumerate(text.splitlines(), 1):
        line = line.strip()
        if line.startswith("```"):
            is_in_block = line == "```console"
        elif not is_in_block:
            continue
        elif line.startswith("$ "):
            steps.append(Step(number, line.removeprefix("$ ")))
        elif steps[-1].command.endswith("\\"):
            steps[-1].command += f"\n{line}"
        else:
            steps[-1].lines.append(line)
    return steps


def words_of(text):
    """The text with one space before and after each word."""
    return "".join(f" {word}" for word in text.split()) + " "


def match(lines, output):
    """The values of the page's lines as triples of kind, example and real value. `None` if the output does not fit the lines."""
    examples = []
    pieces = []
    for piece in words_of("\n".join(lines)).split("…"):
        pattern = ""
        end = 0
        for value in VALUE.finditer(piece):
            examples.append((value.lastgroup, value[0]))
            pattern += f"{re.escape(piece[end : value.start()])}({VALUES[value.lastgroup]})"
            end = value.end()
        pieces.append(pattern + re.escape(piece[end:]))
    # If `…` stands for nothing, the spaces on its two sides are the same space.
    pieces[:-1] = [re.sub(r"\\ $", "(?= )", piece) for piece in pieces[:-1]]
    # The first place at which a piece fits is always right. Atomic groups keep a failing search from trying all the others.
    pieces[1:-1] = [f"(?>.*?{piece})" for piece in pieces[1:-1]]
    pieces[-1] = f".*{pieces[-1]}" if len(pieces) > 1 else pieces[-1]
    found = re.fullmatch("".join(pieces), words_of(output))
    return found and [(*example, real) for example, real in zip(examples, found.groups(), strict=True)]


class Notes:
    """The real values that belong to the page's examples so far."""

    def __init__(self, page):
        self.page = page
        self.real = {}

    def command_of(self, step):
        """The command with the real values that a reader would copy into it."""

        def copied(value):
            if value.lastgroup not in COPIED:
                return value[0]
            example = (value.lastgroup, value[0])
            assert example in self.real, f"{self.page}:{step.number}: no earlier output shows {value[0]}, so a reader cannot copy it"
            return self.real[example]

        return VALUE.sub(copied, step.command)

    def compare(self, step, output):
        """Fails unless the output fits the page, and notes its values."""
        values = match(step.lines, output)
        if values is None:
            raise AssertionError(self.report(step, output, first_difference(step.lines, output)))
        for kind, example, real in values:
            earlier = self.real.get((kind, example), real)
            if kind == "key" and real != earlier:
                raise AssertionError(self.report(step, output, f"{example} stood for {earlier} before, but now for {real}"))
            self.real[kind, example] = real

    def report(self, step, output, difference):
        expected = "\n".join(step.lines)
        return f"{self.page}:{step.number}: {difference}\n$ {step.command}\n--- the page shows\n{expected}\n--- the real output\n{output}"


def first_difference(lines, output):
    for count, line in enumerate(lines, 1):
        if match([*lines[:count], "…"], output) is None:
            return f"the output lacks the line `{line}` at its place"
    return "the output has more text than the page shows"
