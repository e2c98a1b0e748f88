"""The root directories of Debian machines, without Cadole. They are made once, and kept in the user's cache."""

import fcntl
import hashlib
import os
import pathlib
import shutil
import subprocess
import sys

# What a server has after its installation, the recommended packages of Cadole, and the programs that the manual uses.
SERVER = [
    *["systemd", "systemd-sysv", "udev", "dbus", "iproute2", "procps", "ca-certificates", "tzdata"],
    *["xfsprogs", "e2fsprogs", "cryptsetup", "smartmontools"],
]
CONTAINER = [*SERVER, "curl", "faketime", "openssl", "prometheus", "rclone"]
GUEST = [*SERVER, "kmod", "linux-image-amd64", "tiny-initramfs"]


def root_with(packages):
    """The directory of a Debian 12 with these packages."""
    cache = pathlib.Path(os.environ.get("XDG_CACHE_HOME") or pathlib.Path.home() / ".cache") / "cadole/machines"
    cache.mkdir(parents=True, exist_ok=True)
    root = cache / hashlib.sha256(" ".join(packages).encode()).hexdigest()[:16]
    with open(root.with_suffix(".lock"), "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not root.exists():
            print(f"installing Debian into {root}, which takes a few minutes once", flush=True)
            unfinished = root.with_suffix(".new")
            shutil.rmtree(unfinished, ignore_errors=True)
            # In a namespace of its own, an interrupted installation leaves no mount behind.
            command = ["unshare", "--mount", "mmdebstrap", "--quiet", "--mode=root", "--variant=apt", f"--include={','.join(packages)}"]
            subprocess.run([*command, "bookworm", unfinished], check=True)
            unfinished.rename(root)
    return root


if __name__ == "__main__":
    for kind in sys.argv[1:]:
        root_with({"container": CONTAINER, "guest": GUEST}[kind])
