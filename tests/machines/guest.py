"""A machine with its own kernel under QEMU. KVM is not used, since it does not work on many virtual hosts."""

import json
import os
import random
import shutil
import socket
import subprocess

import images
import nbd
from machine import Machine, eventually
from rig import BRIDGE, run

TAP = "guest"
# The serial number of each disk that the machine has at first, and its kind.
DISKS = {"disk-b": "scsi", "disk-c": "scsi", "disk-d": "sata", "disk-e": "nvme"}
DEVICES = {"system": "virtio-blk-pci", "scsi": "scsi-hd,bus=scsi.0", "sata": "ide-hd,bus=sata.0", "nvme": "nvme"}


class Guest(Machine):
    def __init__(self, rig, name):
        super().__init__(rig, name)
        self.directory = rig.scratch / name
        self.console = rig.logs / f"{name}.console"
        self.random = random.Random(os.environ.get("CADOLE_TEST_SEED", "1"))
        self.disks = {}
        # The disks that are plugged in, in the order of their buses.
        self.plugged = {"system": "system", **DISKS}
        self.plugs = 0
        self.install_system()
        # A disk waits for the end of QEMU, which is registered later and so ends earlier.
        rig.callback(self.close_disks)
        for serial in self.plugged:
            self.create_disk(serial)
        run("ip", "tuntap", "add", TAP, "mode", "tap")
        rig.callback(run, "ip", "link", "delete", TAP)
        run("ip", "link", "set", TAP, "master", BRIDGE, "up")
        self.switch_on()
        rig.callback(self.kill)
        rig.machines.append(self)

    def install_system(self):
        root = self.rig.root_over(images.root_with(images.GUEST), self.name)
        self.configure(root, "eth0")
        (root / "etc/fstab").write_text("/dev/vda / ext4 defaults 0 0\n")
        # The card of the network has to be there before it gets its addresses.
        modules = "virtio_pci,virtio_blk,virtio_net,crc32c_generic,ext4"
        (self.kernel,) = root.glob("boot/vmlinuz-*")
        version = self.kernel.name.removeprefix("vmlinuz-")
        run("chroot", root, "mktirfs", "-o", "/initrd", "-m", "no", "-M", "no", f"--include-modules={modules}", version)
        self.initrd = root / "initrd"
        shutil.copytree(self.rig.packages, root / "packages")
        run("mke2fs", "-q", "-t", "ext4", "-E", "lazy_itable_init=0", "-d", root, self.directory / "system", "16G")

    def create_disk(self, serial):
        file = self.directory / serial
        if not file.exists():
            run("truncate", "--size", "8G", file)
        self.disks[serial] = nbd.Disk(file)

    def close_disks(self):
        for disk in self.disks.values():
            disk.close()

    def drive(self, serial):
        return f"if=none,id=drive-{serial}-{self.plugs},format=raw,werror=report,rerror=report,file=nbd:unix:{self.disks[serial].address}"

    def device(self, serial):
        return f"{DEVICES[self.plugged[serial]]},id={serial},serial={serial},drive=drive-{serial}-{self.plugs}"

    def switch_on(self):
        # The programs need the instructions of x86-64-v2.
        command = ["qemu-system-x86_64", "-nodefaults", "-accel", "tcg", "-cpu", "Westmere", "-m", "2G", "-display", "none", "-no-reboot"]
        command += ["-kernel", self.kernel, "-initrd", self.initrd, "-serial", f"file:{self.console}"]
        command += ["-append", "root=/dev/vda rw console=ttyS0 net.ifnames=0 quiet systemd.show_status=1 mitigations=off"]
        command += ["-netdev", f"tap,id=net,ifname={TAP},script=no,downscript=no", "-device", "virtio-net-pci,netdev=net,romfile="]
        command += ["-device", "virtio-rng-pci", "-device", "virtio-scsi-pci,id=scsi", "-device", "ahci,id=sata"]
        command += ["-qmp", f"unix:{self.directory}/qmp,server=on,wait=off"]
        for serial in self.plugged:
            command += ["-drive", self.drive(serial), "-device", self.device(serial)]
        self.console.write_text("")
        self.process = subprocess.Popen(command, stdin=subprocess.DEVNULL)

    def screen(self):
        return self.console.read_text(errors="replace")

    def wait_for_boot(self):
        def has_booted():
            assert self.process.poll() is None, f"QEMU has ended:\n{self.screen()}"
            assert "Emergency" not in self.screen(), f"{self.name} has stopped its boot in emergency mode"
            return self.answers()

        eventually(f"{self.name} has booted", has_booted, 300)

    def kill(self):
        self.process.kill()
        self.process.wait()

    def cut_power(self):
        """Cuts the power while the system disk and a further disk are flushing. Returns the number of lost writes."""
        for disk in self.disks.values():
            disk.answers_flushes = False
        eventually("two disks are flushing", lambda: sum(disk.unanswered_flushes > 0 for disk in self.disks.values()) >= 2)
        self.kill()
        return sum(disk.lose_power(self.random) for disk in self.disks.values())

    def ask_qemu(self, command, **arguments):
        with socket.socket(socket.AF_UNIX) as connection, connection.makefile("rw") as lines:
            connection.settimeout(60)
            connection.connect(f"{self.directory}/qmp")
            for request in [{"execute": "qmp_capabilities"}, {"execute": command, "arguments": arguments}]:
                print(json.dumps(request), file=lines, flush=True)
                reply = {}
                while "return" not in reply:
                    reply = json.loads(lines.readline())
                    assert "error" not in reply, f"{command}: {reply}"
            return reply["return"]

    def pull(self, serial):
        self.ask_qemu("device_del", id=serial)
        del self.plugged[serial]

    def plug(self, serial):
        """Adds a SCSI disk, which is blank unless the machine has had it before. Returns its path."""
        if serial not in self.disks:
            self.create_disk(serial)
        self.plugged[serial] = "scsi"
        self.plugs += 1
        for line in [f"drive_add 0 {self.drive(serial)}", f"device_add {self.device(serial)}"]:
            answer = self.ask_qemu("human-monitor-command", **{"command-line": line})
            assert answer.strip() in ["", "OK"], f"{line}: {answer}"
        return self.path_of(serial)

    def path_of(self, serial):
        return self.retry(f"lsblk --nodeps --output PATH,SERIAL | grep ' {serial}$'").split()[0]

    def blank_disks(self):
        return [self.path_of(serial) for serial in DISKS]
