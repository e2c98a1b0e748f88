"""A booted machine, on which the test types commands as root."""

import base64
import re
import socket
import time

AGENT_PORT = 2222
# The line with which the agent ends the output of a command.
STATUS = re.compile(r"\nexit status (\d+)\n\Z")
# The last number of each machine's addresses.
NUMBERS = {"m1": 1, "m2": 2, "m3": 3, "v1": 4}
HOSTS = "127.0.0.1 localhost\n10.77.0.1 m1 portal.example.org\n10.77.0.2 m2\nfd77::3 m3\n10.77.0.4 v1\n"

FILES = {
    "usr/local/sbin/agent": 'read -r line\nbash -eo pipefail -c "$(base64 -d <<<"$line")" </dev/null 2>&1\necho -e "\\nexit status $?"\n',
    "etc/systemd/system/agent.socket": f"[Socket]\nListenStream={AGENT_PORT}\nAccept=yes\n",
    "etc/systemd/system/agent@.service": (
        "[Service]\nExecStart=/bin/bash /usr/local/sbin/agent\nStandardInput=socket\nWorkingDirectory=/root\n"
        "Environment=HOME=/root LANG=C.UTF-8 DEBIAN_FRONTEND=noninteractive AWS_EC2_METADATA_DISABLED=true\n"
    ),
    "etc/systemd/system/addresses.service": (
        "[Unit]\nBefore=network-online.target\n[Service]\nType=oneshot\nRemainAfterExit=yes\nExecStart=/bin/sh -e /etc/addresses\n"
    ),
    "etc/resolv.conf": "",
    "etc/machine-id": "",
}
# These would only take processor time.
MASKED = ["getty.target", "smartmontools.service", "apt-daily.timer", "apt-daily-upgrade.timer", "e2scrub_reap.service", "fstrim.timer"]


def eventually(what, condition, seconds=120):
    """Waits until the condition returns a true value, and returns that."""
    deadline = time.monotonic() + seconds
    while not (value := condition()):
        assert time.monotonic() < deadline, f"waited {seconds} s in vain until {what}"
        time.sleep(0.5)
    return value


class Job:
    """A command that runs on a machine."""

    def __init__(self, machine, command):
        self.name = f"{machine.name}# {command}"
        self.received = b""
        self.connection = socket.create_connection((machine.address, AGENT_PORT), timeout=30)
        self.connection.sendall(base64.b64encode(command.encode()) + b"\n")

    def prints(self, pattern, seconds=240):
        """Waits for this output, and returns its match."""
        deadline = time.monotonic() + seconds
        while not (found := re.search(pattern, self.received.decode(errors="replace"))):
            self.connection.settimeout(max(deadline - time.monotonic(), 0.1))
            try:
                more = self.connection.recv(1 << 16)
            except TimeoutError:
                raise AssertionError(f"{self.name}\nis not done after {seconds} s:\n{self.received.decode(errors='replace')}") from None
            assert more, f"{self.name}\nhas ended without printing {pattern}:\n{self.received.decode(errors='replace')}"
            self.received += more
        return found

    def result(self, seconds=240):
        """The exit status and the output."""
        end = self.prints(STATUS, seconds)
        self.connection.close()
        return int(end[1]), end.string[: end.start()].replace("\r\n", "\n").rstrip()

    def ok(self, seconds=240):
        status, output = self.result(seconds)
        assert status == 0, f"{self.name}\nhas ended with {status}:\n{output}"
        return output


class Machine:
    def __init__(self, rig, name):
        self.rig = rig
        self.name = name
        self.address = f"10.77.0.{NUMBERS[name]}"

    def configure(self, root, interface):
        """Gives a new root directory the machine's name, its addresses, and the agent that runs commands."""
        addresses = f"ip link set {interface} up\nip address add {self.address}/24 dev {interface}\n"
        addresses += f"ip address add fd77::{NUMBERS[self.name]}/64 dev {interface} nodad\n"
        for path, text in {**FILES, "etc/hostname": self.name, "etc/hosts": HOSTS, "etc/addresses": addresses}.items():
            (root / path).unlink(missing_ok=True)
            (root / path).write_text(text)
        units = root / "etc/systemd/system"
        for unit in ["agent.socket", "addresses.service"]:
            (units / "multi-user.target.wants" / unit).symlink_to(f"../{unit}")
        (units / "multi-user.target.wants/prometheus.service").unlink(missing_ok=True)
        for unit in MASKED:
            (units / unit).symlink_to("/dev/null")

    def answers(self):
        try:
            socket.create_connection((self.address, AGENT_PORT), timeout=1).close()
        except OSError:
            return False
        return True

    def start(self, command):
        self.rig.log(f"{self.name}# {command}")
        return Job(self, command)

    def run(self, command, seconds=240):
        """Returns the output of a command that has to succeed."""
        output = self.start(command).ok(seconds)
        self.rig.log(output)
        return output

    def says(self, command, *texts):
        output = self.run(command)
        assert all(text in output for text in texts), f"{self.name}# {command}\ndoes not say {texts}:\n{output}"
        return output

    def refuses(self, command, *texts):
        status, output = self.start(command).result()
        self.rig.log(output)
        assert status != 0, f"{self.name}# {command}\nhas succeeded:\n{output}"
        assert all(text in output for text in texts), f"{self.name}# {command}\ndoes not say {texts}:\n{output}"
        return output

    def succeeds(self, command):
        return Job(self, command).result()[0] == 0

    def retry(self, command, seconds=120):
        """Repeats a command until it succeeds."""
        deadline = time.monotonic() + seconds
        while time.monotonic() < deadline:
            status, output = Job(self, command).result()
            if status == 0:
                self.rig.log(f"{self.name}# {command}\n{output}")
                return output
            time.sleep(1)
        return self.run(command)

    def write(self, path, text):
        self.run(f"base64 -d <<<{base64.b64encode(text.encode()).decode()} >{path}")

    def copy_to(self, other, source, target):
        """Copies the small files of a directory to another machine."""
        archive = Job(self, f"tar -C {source} -cz . | base64 -w0").ok()
        Job(other, f"mkdir -p {target}; base64 -d <<<{archive} | tar -C {target} -xz --no-overwrite-dir").ok()
