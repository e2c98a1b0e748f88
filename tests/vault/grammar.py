"""The commands, arguments and flags of a program, as its help lists them."""

import dataclasses
import os
import re
import subprocess

# The released programs accept these commands, but their help omits them.
HIDDEN = {"clusterctl": ["manual", "s3 sealing-key ls"], "cadoled": ["manual"]}


def ask_for_help(program, words):
    """The program parses the words, and ends at `-h` without running the command."""
    return subprocess.run([program, *words.split(), "-h"], stdin=subprocess.DEVNULL, capture_output=True, text=True, env={})


@dataclasses.dataclass
class Parameter:
    """A flag or a positional argument."""

    names: list
    takes_value: bool
    is_repeatable: bool
    choices: list
    default: str
    variable: str

    @classmethod
    def parse(cls, entry):
        form = re.split(r"\s{2,}", entry.strip())[0]
        notes = dict(re.findall(r"\[(possible values|default|env): ([^\]]*)\]", " ".join(entry.split())))
        return cls(
            names=re.findall(r"(?:^|, )(--?[\w-]+)", form),
            takes_value="<" in form or "[" in form,
            is_repeatable=form.endswith("..."),
            choices=re.findall(r"[^, ]+", notes.get("possible values", "")),
            default=notes.get("default"),
            variable=notes.get("env"),
        )


class Command:
    def __init__(self, program, name):
        said = ask_for_help(program, name)
        assert said.returncode == 0, f"{program} does not accept `{name}`: {said.stderr}"
        self.name = name
        self.help = said.stdout
        usage = re.search(r"Usage: (.*)", self.help)[1]
        self.needs_subcommand = usage.endswith("<COMMAND>")
        self.required_count = len(re.findall(r" <", re.sub(r"<\S*--.*?>(?= |$)", "<ONE-OF>", usage)))
        self.subcommands = [word for word in re.findall(r"(?m)^  (\S+)", self.section("Commands")) if word != "help"]
        # From 0.4.0 on, the first page of `clusterctl` has a line for each task, with commas between its commands.
        for line in self.section("Commands, by task").splitlines():
            self.subcommands += line.rpartition(":")[2].replace(",", " ").split()
        assert self.subcommands or not self.needs_subcommand, f"the help lists its commands in an unknown layout: {self.help}"
        self.arguments = [Parameter.parse(entry) for entry in re.findall(r"(?m)^  [<\[].*(?:\n {7,}.*)*", self.section("Arguments"))]
        flags = map(Parameter.parse, re.findall(r"(?m)^ {2,6}-.*(?:\n {7,}.*)*", self.help))
        self.flags = {spelling: flag for flag in flags for spelling in flag.names}
        known_flag = "--json" if os.path.basename(program) == "clusterctl" else "--help"
        assert known_flag in self.flags, f"the help has an unknown layout: {self.help}"

    def section(self, title):
        return self.help.partition(f"\n{title}:\n")[2].partition("\n\n")[0]


def commands(program):
    """All commands of a released program."""
    names = ["", *HIDDEN.get(os.path.basename(program), [])]
    while names:
        command = Command(program, names.pop())
        names += [f"{command.name} {word}".strip() for word in command.subcommands]
        yield command
