"""Servers that a test starts for itself, on loopback: further gateways of the cluster, and proxies.

GATEWAY_CONFIG names the configuration of the cluster's gateway. `cadole-s3` and the other programs are found on PATH.
"""

import functools
import os
import pathlib
import random
import re
import shutil
import socket
import subprocess
import tempfile

from gateway import TRUST, eventually, exchange

# The name is never resolved: clients are told its address.
DOMAIN = "s3.example.org"
# These ports lie below the range from which the system gives ports to clients.
PORTS = range(10_000, 32_768)
RESERVATIONS = []


def program(name):
    found = shutil.which(name)
    assert found, f"{name} is not on PATH: `cargo xtask test` and `cargo xtask nightly` install the programs that their tests need"
    return found


def run(*words, **options):
    """Runs a program that has to succeed, and returns its output."""
    done = subprocess.run([program(words[0]), *words[1:]], capture_output=True, text=True, timeout=300, **options)
    assert done.returncode == 0, f"{words} ended with {done.returncode}: {done.stdout}{done.stderr}"
    return done.stdout


def directory(test):
    return pathlib.Path(test.enterContext(tempfile.TemporaryDirectory(ignore_cleanup_errors=True)))


def free_port():
    """A port that stays free until its server starts. It is reserved as in `bin/launcher/src/ports.rs`, until this process ends."""
    for port in random.SystemRandom().sample(PORTS, 1000):
        try:
            RESERVATIONS.append(socket.create_server(("127.0.0.2", port)))
            socket.create_server(("127.0.0.1", port)).close()
        except OSError:
            continue
        return port
    raise AssertionError("no port is free")


@functools.cache
def certificate():
    """The files of a certificate for the domain and for loopback, and of its key. Raw requests trust it."""
    home = pathlib.Path(os.environ["GATEWAY_CONFIG"]).parent
    files = home / f"https-{os.getpid()}.crt", home / f"https-{os.getpid()}.key"
    names = f"subjectAltName=DNS:{DOMAIN},DNS:*.{DOMAIN},DNS:localhost,IP:127.0.0.1"
    kind = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2".split()
    # Clients with rustls refuse a server whose certificate is that of a CA.
    kind += ["-addext", "basicConstraints=critical,CA:FALSE"]
    run("openssl", *kind, "-subj", f"/CN={DOMAIN}", "-addext", names, "-out", files[0], "-keyout", files[1])
    TRUST.load_verify_locations(files[0])
    return files


def start(test, name, *arguments, **options):
    """Starts a program that ends with the test, or with this process."""
    process = subprocess.Popen(["setpriv", "--pdeathsig", "KILL", program(name), *arguments], stdin=subprocess.DEVNULL, **options)
    test.addCleanup(process.wait)
    test.addCleanup(process.kill)
    return process


def wait_until_healthy(process, endpoint):
    def is_healthy():
        assert process.poll() is None, f"{process.args} has ended"
        try:
            return exchange("GET", "/-/health", endpoint=endpoint).status == 200
        except ConnectionError:
            return False

    eventually(f"{endpoint} is healthy", is_healthy)


class Gateway:
    """Another gateway of the cluster, with more `settings`. Its log is in the directory of the cluster."""

    def __init__(self, test, settings="", https=False):
        self.port = free_port()
        self.endpoint = f"{'https' if https else 'http'}://127.0.0.1:{self.port}"
        model = pathlib.Path(os.environ["GATEWAY_CONFIG"])
        text = f"{settings}\n" + re.sub(r'(?m)^listen = .*', f'listen = "127.0.0.1:{self.port}"', model.read_text(), count=1)
        if https:
            text = f'domain = "{DOMAIN}"\n{text}\n' + '[https]\ncertificate = "%s"\nkey = "%s"\n' % certificate()
        config = model.with_name(f"{self.port}.toml")
        config.write_text(text)
        self.log = config.with_suffix(".log")
        with self.log.open("w") as log:
            self.process = start(test, "cadole-s3", "--config", config, stdout=log, stderr=log)
        wait_until_healthy(self.process, self.endpoint)

    def peak_memory_mib(self):
        return int(re.search(r"VmHWM:\s+(\d+)", pathlib.Path(f"/proc/{self.process.pid}/status").read_text())[1]) // 1024
