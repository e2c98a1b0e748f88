"""Faults that the product once had. Each has to fail the scenario that xtask/src/machines.rs names, with the right message."""

from typing import NamedTuple


class Plant(NamedTuple):
    message: str
    # This command takes the fix out of the third machine.
    command: str | None = None


PLANTS = {
    # The programs of 0.4.0 have this fault. The scenario leaves out the step of the upgrade that mends its effect.
    "renewal": Plant("cadole-backup has failed"),
    "stop-timeout": Plant(
        "systemctl restart cadole-node\nis not done",
        "sed -i /^TimeoutStopSec/d /lib/systemd/system/cadole-node.service; systemctl daemon-reload",
    ),
    "nofail": Plant("emergency mode", "sed -i s/nofail,// /etc/fstab; systemctl daemon-reload"),
}


def apply(name, machine):
    if name and PLANTS[name].command:
        machine.run(PLANTS[name].command)
