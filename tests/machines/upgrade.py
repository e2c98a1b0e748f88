"""A cluster of 0.4.0, with a gateway that was set up by hand, is upgraded while m2 has a dead disk."""

import re

import tasks
from cluster import Cluster, install_packages
from manual import Section, adapted
from rig import run as run_on_host

BAYS = [f"/srv/bay-0{number}" for number in range(1, 5)]


def run(rig):
    cluster = Cluster(rig)
    m1, m2 = cluster.m1, cluster.m2
    install_released(cluster)
    for machine in cluster.machines:
        # The daemons of that release listen only on IPv4.
        machine.run(f"sed -i 's/^fd77::3 /{cluster.m3.address} /' /etc/hosts")
        for device, bay in zip(machine.blank_disks(), BAYS, strict=True):
            machine.run(f"mkfs.xfs -q {device}; mkdir {bay}; mount {device} {bay}; echo '{device} {bay} xfs defaults' >>/etc/fstab")
    cluster.form([" ".join(BAYS)] * 3)
    cluster.create_bucket(shard_size="1MiB")
    rclone = gateway_by_hand(cluster)
    tasks.set_up_backups(m2, refuses_system_disk=False)
    tasks.renew_certificates(cluster, ["meta"])
    tasks.kill_a_disk(cluster)

    with cluster.load():
        upgrade_daemons(cluster)
    notes = Section("operators/routine/upgrade.md", "From 0.4 to 0.5")
    m2.says(notes.command("cadoled config check"), "does not boot if disk bay-01 fails", "does not boot if disk bay-04 fails")
    if rig.plant != "renewal":
        m2.run(notes.command("cadoled config chown"))
    tasks.fire_timers(m2)
    m1.says(adapted(rclone, {"rclone copy": "rclone check --download"}), "0 differences found")
    m1.run(rclone.replace("rclone copy", "rclone sync"))
    tasks.second_gateway(cluster, adapted(rclone, {"public.crt": "self-signed.crt"}))
    cluster.compare()


def install_released(cluster):
    """Installs packages that have the programs of the release, and its version."""
    rig = cluster.rig
    old = rig.scratch / "released"
    old.mkdir()
    for package in rig.packages.glob("*.deb"):
        files = rig.scratch / package.stem
        run_on_host("dpkg-deb", "--raw-extract", package, files)
        for program in (files / "usr/bin").iterdir():
            run_on_host("zstd", "--quiet", "--decompress", "--force", rig.released / f"{program.name}.zst", "-o", program)
            program.chmod(0o755)
        control = files / "DEBIAN/control"
        control.write_text(re.sub(r"^Version: .*", "Version: 0-released", control.read_text(), flags=re.MULTILINE))
        run_on_host("dpkg-deb", "-Znone", "--build", files, old / package.name)
    for machine in cluster.machines:
        run_on_host("cp", "--recursive", old, rig.scratch / machine.name / "ssd")
    install_packages(cluster.machines, "/var/lib/cadole/released")
    rig.step(f"{cluster.m1.run('cadoled --version')} is installed")


def gateway_by_hand(cluster):
    """Returns a command of rclone that has stored objects."""
    m1 = cluster.m1
    page = Section("operators/set-up/install-by-hand.md", "Start a gateway")
    create_key, issue = page.commands()
    for_operator, config = page.blocks("toml")
    m1.run(f"cd /etc/cadole; {adapted(create_key, {'~/.config/cadole': '.'})}; {issue}")
    m1.run(f"cat >>/etc/cadole/clusterctl.toml <<'END'\n{for_operator}END")
    m1.run(
        "cd /etc/cadole/s3; openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=m1 "
        "-addext subjectAltName=DNS:m1 -keyout public.key -out public.crt"
    )
    m1.write("/etc/cadole/s3.toml", re.sub(r"meta-(\d).example.org", r"m\1", config))
    m1.run(page.command("cadoled config chown"))
    m1.run(page.command("systemctl enable"))
    rclone = Section("operators/set-up/install.md", "Store the first object").command("rclone")
    rclone = adapted(rclone, {**cluster.access_key(), "self-signed.crt": "public.crt"})
    m1.run(rclone)
    return rclone


def upgrade_daemons(cluster):
    m1 = cluster.m1
    daemons = "systemctl show --property InvocationID cadole-meta cadole-node cadole-s3"
    before = m1.run(daemons)
    install_packages(cluster.machines)
    assert m1.run(daemons) == before, "the installation has restarted a daemon"
    for role in ["meta", "node"]:
        for machine in cluster.machines:
            cluster.restart(machine, role)
    m1.run(Section("operators/routine/upgrade.md", "Upgrade the daemons").command("systemctl restart cadole-s3"))
    page = Section("operators/routine/upgrade.md", "Finalize")
    m1.retry(page.command("clusterctl upgrade finalize") + " --yes")
    cluster.rig.log(m1.run(page.command("clusterctl upgrade status")))
    cluster.rig.step("the cluster is upgraded")
