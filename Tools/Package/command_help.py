"""Parses `martlet --help` output for the man pages and the command reference.

The help text consists of sections with a "Word:" heading and two-column entries (see Sources/App/CommandKit/Help.swift).
"""
import re
import subprocess
from collections.abc import Iterator


class Help:
    """The parsed --help output of `martlet` or one of its commands."""

    def __init__(self, program: str, *path: str) -> None:
        output = subprocess.run([program, *path, "--help"], capture_output=True, text=True, check=True).stdout
        self.name = " ".join(("martlet", *path))
        first, *lines = output.splitlines()
        self.summary = first.partition(" - ")[2]
        self.usage = ""
        self.text: list[str] = []
        self.sections: dict[str, list[str]] = {}
        section = self.text
        for line in lines:
            if heading := re.fullmatch(r"(Commands|Subcommands|Options|Examples):", line):
                section = self.sections[heading[1]] = []
            elif line.startswith("Usage: "):
                self.usage = line.removeprefix("Usage: ")
            elif not line and section is not self.text:
                section = self.text
            else:
                section.append(line)
        names = [name for name, _ in self.entries("Commands") + self.entries("Subcommands")]
        self.commands = {name: Help(program, *path, name) for name in names}

    def entries(self, section: str) -> list[tuple[str, str]]:
        """Returns a section's (term, description) pairs. A description may start on the line after its term."""
        found: list[list[str]] = []
        for line in self.sections.get(section, []):
            if line.startswith("   "):
                found[-1][1] += " " + line.strip()
            else:
                term, _, description = line.strip().partition("  ")
                found.append([term, description])
        return [(term, description.strip()) for term, description in found]

    def examples(self) -> list[tuple[str, str]]:
        """Returns (description, command line) pairs."""
        lines = [line.strip() for line in self.sections.get("Examples", [])]
        return [(comment.removeprefix("# "), line) for comment, line in zip(lines[::2], lines[1::2], strict=True)]

    def descendants(self) -> Iterator["Help"]:
        """Yields the subcommands at every depth, parents first."""
        for command in self.commands.values():
            yield command
            yield from command.descendants()
