"""Runs scenarios on booted machines. `cargo xtask machines` starts this in new namespaces: see docs/internals/machines.md."""

import argparse
import pathlib
import shutil
import sys

import installation
import kernel
import upgrade
from plants import PLANTS
from rig import Rig, prepare_namespaces

SCENARIOS = {
    "install": installation.run,
    "upgrade": upgrade.run,
    "pull": kernel.pull,
    "hang": kernel.hang,
    "power": kernel.power,
    "boot": kernel.boot,
}


def play(rig):
    with rig:
        SCENARIOS[rig.name](rig)
        rig.step("passed")


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("scenario", choices=SCENARIOS)
    parser.add_argument("--packages", type=pathlib.Path, required=True, help="the directory with the packages")
    parser.add_argument("--released", type=pathlib.Path, help="the directory with the programs of 0.4.0")
    parser.add_argument("--plant", choices=PLANTS)
    arguments = parser.parse_args()
    prepare_namespaces()
    rig = Rig(arguments.scenario, arguments.packages, arguments.released, arguments.plant)
    if not arguments.plant:
        play(rig)
        return
    try:
        play(rig)
    except AssertionError as failure:
        if PLANTS[arguments.plant].message not in str(failure):
            raise
        print(f"the planted fault is noticed: {failure}")
        shutil.rmtree(rig.logs)
    else:
        sys.exit(f"the scenario has not noticed the planted fault {arguments.plant}")


main()
