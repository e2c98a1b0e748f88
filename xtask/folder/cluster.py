"""A development cluster of the programs that are being released."""

import contextlib
import json
import pathlib
import signal
import subprocess
import time
from collections.abc import Callable, Iterator
from typing import Any

# Only a failure waits this long.
DEADLINE_S = 300
DIRECTORY = pathlib.Path("cluster")
VAULT = DIRECTORY / "vault"


class Failure(Exception):
    """A step has failed. The text says which one."""


def run(*words: str | pathlib.Path, check: bool = True) -> str:
    """Runs a command, and returns its standard output."""
    done = subprocess.run(words, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=DEADLINE_S, check=False)
    if check and done.returncode != 0:
        raise Failure(f"`{' '.join(map(str, words))}` ended with {done.returncode}: {done.stdout}{done.stderr}")
    return done.stdout


def wait_until(condition: str, holds: Callable[[], object]) -> None:
    end = time.monotonic() + DEADLINE_S
    while not holds():
        if time.monotonic() > end:
            raise Failure(f"waited {DEADLINE_S} s in vain until {condition}")
        time.sleep(0.2)


class Cluster:
    """The cluster in DIRECTORY. `level` is the newest level that its programs know."""

    def __init__(self, programs: pathlib.Path, level: int) -> None:
        self.programs = programs
        self.level = level

    def ctl(self, *words: str, config: str = "clusterctl.toml", check: bool = True) -> str:
        return run(self.programs / "clusterctl", "--config", DIRECTORY / config, *words, check=check)

    def json(self, *words: str, config: str = "clusterctl.toml") -> Any:
        """The exit status is not checked, since that of a report also tells whether the cluster has a problem."""
        return json.loads(self.ctl("--json", *words, config=config, check=False))

    def dev(self, verb: str, daemon: str, site: pathlib.Path = DIRECTORY) -> None:
        """Kills or starts a daemon."""
        run(self.programs / "cadoled", "dev", "--dir", site, verb, daemon)

    @contextlib.contextmanager
    def running(self) -> Iterator[None]:
        """Runs the cluster, and stops it cleanly afterwards."""
        # Each release has its own ports, so that tests can open several of these clusters at once.
        options = ["--dir", str(DIRECTORY), "--disks", "1", "--base-port", str(27001 + 100 * self.level)]
        if self.level >= 3:
            options.append("--vault")
        log = pathlib.Path("dev.log")
        with log.open("w") as output:
            dev = subprocess.Popen([self.programs / "cadoled", "dev", *options], stdin=subprocess.DEVNULL, stdout=output, stderr=output)
        try:
            wait_until("the cluster runs", lambda: dev.poll() is not None or "Ctrl-C stops" in log.read_text())
            if dev.poll() is not None:
                raise Failure(f"`cadoled dev` has ended: {log.read_text()}")
            yield
        finally:
            dev.send_signal(signal.SIGINT)
            status = dev.wait(DEADLINE_S)
        if status != 0:
            raise Failure(f"`cadoled dev` has not stopped cleanly: {log.read_text()}")
