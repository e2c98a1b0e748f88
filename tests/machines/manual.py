"""Reads commands from the pages of the manual, so that a test types what an operator would."""

import pathlib
import re
import textwrap

PAGES = pathlib.Path(__file__).resolve().parents[2] / "docs"


class Section:
    """The text below one heading, up to the next heading of any level."""

    def __init__(self, page, heading):
        self.name = f"{page}, {heading}"
        found = re.search(rf"^#+ {re.escape(heading)}\n(.*?)(?=^##+ |\Z)", (PAGES / page).read_text(), re.MULTILINE | re.DOTALL)
        assert found, f"the manual has no {self.name}"
        self.text = found[1]

    def blocks(self, language):
        return [textwrap.dedent(block) for block in re.findall(rf"```{language}\n(.*?) *```", self.text, re.DOTALL)]

    def commands(self):
        """The lines behind a prompt, in their order and without their comments."""
        typed = "".join(self.blocks("console")).replace("\\\n", "")
        return [" ".join(line.split(" #")[0].split()) for line in re.findall(r"^\$ (.*)", typed, re.MULTILINE)]

    def command(self, beginning):
        """The first command with this beginning, behind a prompt or within a sentence."""
        in_sentences = re.findall(r"(?<!`)`([^`]+)`(?!`)", re.sub(r"```.*?```", "", self.text, flags=re.DOTALL))
        for command in self.commands() + in_sentences:
            if command.startswith(beginning):
                return command
        raise AssertionError(f"{self.name} has no command that begins with `{beginning}`")


def adapted(command, replacements):
    """The command with this cluster's values instead of those of the example."""
    for example, value in replacements.items():
        assert example in command, f"`{command}` has no {example}"
        command = command.replace(example, str(value))
    return command
