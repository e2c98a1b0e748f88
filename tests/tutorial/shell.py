"""One interactive shell, into which a test types commands as a reader does."""

import os
import pathlib
import select
import signal
import subprocess
import sys
import termios
import time

sys.path.append(str(pathlib.Path(__file__).parents[1]))
from processes import DEADLINE_S

PROMPT = b"<the shell waits>"
QUESTION = b"[y/N] "


class Shell:
    """Its input is a terminal, so programs ask their questions. Its output is a pipe, so they draw no progress bars."""

    def __init__(self, home):
        self.keyboard, terminal = os.openpty()
        settings = termios.tcgetattr(terminal)
        settings[3] &= ~termios.ECHO
        termios.tcsetattr(terminal, termios.TCSANOW, settings)
        variables = {"PATH": os.environ["PATH"], "HOME": str(home), "LC_ALL": "C.UTF-8", "PS1": PROMPT.decode(), "PS2": "", "HISTFILE": ""}
        self.process = subprocess.Popen(
            ["bash", "--norc", "--noediting", "-i"],
            cwd=home,
            env=variables,
            stdin=terminal,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            start_new_session=True,
        )
        os.close(terminal)
        self.read_until_prompt("bash")

    def type(self, command):
        """Returns what the command prints. Each question gets the answer `y`, which the output then has, too."""
        os.write(self.keyboard, f"{command}\n".encode())
        return self.read_until_prompt(command)

    def read_until_prompt(self, command):
        output = b""
        deadline = time.monotonic() + DEADLINE_S
        while not output.endswith(PROMPT):
            is_readable = select.select([self.process.stdout], [], [], max(0, deadline - time.monotonic()))[0]
            more = os.read(self.process.stdout.fileno(), 65_536) if is_readable else b""
            assert more, f"the shell has not returned from `{command}`, which has printed:\n{output.decode()}"
            output += more
            if output.endswith(QUESTION):
                os.write(self.keyboard, b"y\n")
                output += b"y\n"
        return output.removesuffix(PROMPT).decode()

    def close(self):
        """Ends the shell, and a command that it is still running."""
        os.killpg(self.process.pid, signal.SIGKILL)
        self.process.wait()
        os.close(self.keyboard)
