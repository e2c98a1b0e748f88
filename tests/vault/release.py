"""The version of the released programs. RELEASED names their directory."""

import os
import subprocess


def version_of(program):
    """The three numbers of the version, so that versions can be compared."""
    said = subprocess.run([program, "--version"], capture_output=True, text=True, check=True)
    return tuple(int(number) for number in said.stdout.split()[-1].split("."))


VERSION = version_of(f"{os.environ['RELEASED']}/clusterctl")
