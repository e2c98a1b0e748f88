"""A machine under systemd-nspawn. It runs the real units at the host's speed, on the host's kernel."""

import os
import subprocess

import images
from machine import Machine, eventually
from rig import BRIDGE


class Container(Machine):
    def __init__(self, rig, name):
        super().__init__(rig, name)
        self.loop_devices = {}
        root = rig.root_over(images.root_with(images.CONTAINER), name)
        self.configure(root, "host0")
        ssd = root.with_name("ssd")
        ssd.mkdir()
        self.group = rig.group / name
        self.group.mkdir()
        command = ["systemd-nspawn", "--boot", "--register=no", "--keep-unit", "--console=read-only", "--link-journal=no"]
        command += ["--resolv-conf=off", "--timezone=off", f"--machine={name}", f"--directory={root}", f"--network-bridge={BRIDGE}"]
        command += [f"--bind={ssd}:/var/lib/cadole", f"--bind-ro={rig.packages}:/packages"]
        in_group = ["sh", "-c", 'echo $$ >"$0/cgroup.procs" && exec "$@"', self.group]
        with open(rig.logs / f"{name}.console", "w") as console:
            self.process = subprocess.Popen([*in_group, *command], stdin=subprocess.DEVNULL, stdout=console, stderr=console)
        rig.callback(self.switch_off)
        rig.machines.append(self)

    def wait_for_boot(self):
        def has_booted():
            assert self.process.poll() is None, (self.rig.logs / f"{self.name}.console").read_text()
            return self.answers()

        eventually(f"{self.name} has booted", has_booted)

    def switch_off(self):
        (self.group / "cgroup.kill").write_text("1")
        self.process.wait()
        eventually("the container has ended", lambda: "populated 0" in (self.group / "cgroup.events").read_text())
        # The kernel would remove the interface only later, and the next scenario needs its name.
        subprocess.run(["ip", "link", "delete", f"vb-{self.name}"], stderr=subprocess.DEVNULL, check=False)

    def plug(self, name):
        """Adds a blank disk, and returns its path. The container has the nodes of no other devices."""
        device = self.loop_devices[name] = self.rig.loop_device("8G")
        number = os.stat(device.path).st_rdev
        self.run(f"mknod {device.path} b {os.major(number)} {os.minor(number)}; ln -s {device.path} /dev/{name}")
        return f"/dev/{name}"

    def blank_disks(self):
        return [self.plug(name) for name in ["sdb", "sdc", "sdd", "sde"]]

    def kill_disk(self, name, mount):
        """The disk fails each request, and its file system shuts down."""
        self.run(f"xfs_io -x -c shutdown {mount}")
        self.loop_devices[name].die()
