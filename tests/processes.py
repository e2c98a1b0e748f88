"""Starts, watches and ends the background commands of the Python tests."""

import socket
import subprocess
import time
import urllib.parse

# Only a test that fails waits this long.
DEADLINE_S = 180


def eventually(what, attempt):
    """Waits until `attempt` returns a true value."""
    end = time.monotonic() + DEADLINE_S
    while not (result := attempt()):
        assert time.monotonic() < end, f"waited in vain until {what}"
        time.sleep(0.05)
    return result


def is_listening(url):
    address = urllib.parse.urlsplit(url)
    with socket.socket() as probe:
        return probe.connect_ex((address.hostname, address.port)) == 0


class Processes(dict):
    """The processes of a site by their names. Each runs in the site's directory, and appends to NAME.log there."""

    def __init__(self, directory):
        self.dir = directory

    def start(self, name, words, env=None):
        with open(self.dir / f"{name}.log", "a") as log:
            self[name] = subprocess.Popen(words, cwd=self.dir, env=env, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def wait_until_ready(self, name, url=None):
        """Waits until the process listens at the URL. Without a URL, the process is `cadoled dev`."""
        is_ready = lambda: is_listening(url) if url else "Ctrl-C stops it" in self.log(name)
        eventually(f"{name} is ready", lambda: self[name].poll() is not None or is_ready())
        assert self[name].poll() is None, f"{name} has ended: {self.log(name)}"

    def log(self, name):
        return (self.dir / f"{name}.log").read_text()

    def stop(self, *names, kill=False):
        """Ends these processes, or all of them."""
        ending = [self.pop(name) for name in names or list(self)]
        for process in ending:
            (process.kill if kill else process.terminate)()
        for process in ending:
            process.wait()

    def check_logs(self):
        """Prints the end of each log. A metadata server survives a bug in a command, but the test has failed."""
        for log in [*self.dir.glob("*.log"), *self.dir.glob("**/*/log")]:
            print(f"--- the end of {log}", *log.read_text().splitlines()[-12:], sep="\n")
            assert "refused because of a bug" not in log.read_text(), log
