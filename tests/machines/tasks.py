"""The routine tasks of the manual. They run on m2, whose disk bay-04 is dead."""

import json
import re

from cluster import install_packages
from container import Container
from machine import Job, eventually
from manual import Section, adapted

UNCHANGED = "nothing has changed"
GOOD_DISKS = ["bay-01", "bay-02", "bay-03"]


def kill_a_disk(cluster):
    with cluster.load():
        cluster.m2.kill_disk("sde", "/srv/bay-04")
        eventually("the disk is down", lambda: cluster.disk(2, "bay-04")["health"] == "down")
    dead = cluster.disk(2, "bay-04")
    cluster.give_up(dead)
    cluster.rig.step("a disk of m2 is dead")
    return dead


def has_succeeded(machine, unit):
    """Whether the unit has run to its end. A failure ends the test."""
    state = Job(machine, f"systemctl show {unit} --property ActiveState,ExecMainExitTimestampMonotonic").ok()
    assert "ActiveState=failed" not in state, f"{unit} has failed:\n{machine.run(f'journalctl --unit {unit} --lines 10')}"
    return "ActiveState=inactive" in state and "Monotonic=0" not in state


def smart(machine):
    """The timer has started with the node. Only the guest has devices that answer."""
    machine.run("systemctl is-active cadole-smart.timer")
    machine.run("systemctl start cadole-smart; test -d /run/cadole-smart")


def set_up_backups(machine, refuses_system_disk=True):
    commands = Section("operators/protection/metadata-backups.md", "Back up").commands()
    if refuses_system_disk:
        machine.run("touch /etc/cadole/backup.key")
        machine.refuses("systemctl start cadole-backup || { journalctl --sync; journalctl -u cadole-backup; false; }", "mount another")
        machine.run("rm /etc/cadole/backup.key; systemctl reset-failed cadole-backup")
    for name, directory in [("backups", "/var/backups/cadole"), ("drills", "/var/cache/cadole-drill")]:
        device = machine.plug(name)
        machine.run(f"mkfs.xfs -q {device}; mkdir -p {directory}; mount {device} {directory}")
    for command in commands:
        machine.retry(command, 10)
    machine.retry("journalctl --unit cadole-drill --grep 'the drill has passed'", 10)


def fire_timers(machine):
    """Lets the timers of the backup and of the drill elapse now."""
    for name in ["cadole-backup", "cadole-drill"]:
        last_run = f"systemctl show {name} --property InactiveExitTimestampMonotonic"
        before = machine.run(last_run)
        machine.run(f"systemctl is-active {name}.timer; mkdir -p /run/systemd/system/{name}.timer.d")
        machine.write(f"/run/systemd/system/{name}.timer.d/now.conf", "[Timer]\nOnActiveSec=1\nRandomizedDelaySec=0\nAccuracySec=1ms\n")
        machine.run(f"systemctl daemon-reload; systemctl restart {name}.timer")
        eventually(f"the timer starts {name}", lambda: Job(machine, last_run).ok() != before)  # noqa: B023
        eventually(f"{name} has ended", lambda: has_succeeded(machine, name))  # noqa: B023


def renew_certificates(cluster, roles=("meta", "node")):
    """Gives the daemons of m2 certificates that have passed half of their time, and has them renew those."""
    m1, m2 = cluster.m1, cluster.m2
    serve = Section("operators/protection/certificates.md", "Renew, revoke and limit certificates").command("cadoled ca serve")
    m1.run(f"systemd-run --unit authority --working-directory /etc/cadole {serve}")
    page = Section("operators/protection/certificates.md", "Renew a certificate")
    for role in roles:
        issue = adapted(page.command("cadoled ca issue"), {"meta --id 1": f"{role} --id 2 --days 200", "certs": f"/root/{role}"})
        m1.run(f"cd /etc/cadole; faketime -f -101d {issue}")
        m1.copy_to(m2, f"/root/{role}", f"/root/{role}")
        m2.run(f"cp {role}/{role}-2.* /etc/cadole/{role}")
        m2.run(f"printf '\\n[network]\\nauthority = \"m1:7001\"\\n' >>/etc/cadole/{role}.toml")
        m2.run(adapted(page.command("cadoled config chown"), {"meta.toml": f"{role}.toml"}))
        cluster.restart(m2, role)
        m2.retry(f"! cmp {role}/{role}-2.crt /etc/cadole/{role}/{role}-2.crt")
    m1.run("systemctl stop authority")


def second_gateway(cluster, rclone):
    """The access key works at an invited gateway, so that one has the same sealing key. No other machine has."""
    m1, m2 = cluster.m1, cluster.m2
    page = Section("operators/set-up/s3-gateways.md", "Set up a gateway")
    invite = page.command("cadoled setup gateway --invite")
    waiting = m1.start(invite)
    token = waiting.prints(r"--token (\S+)\n")[1]
    join = adapted(page.command("cadoled setup gateway --token"), {"GATEWAY-TOKEN": token})
    m2.says(join, "started the gateway")
    cluster.rig.log(waiting.ok())
    m2.says(adapted(rclone, {"rclone copy": "rclone check --download", "https://m1": "https://m2"}), "0 differences found")

    m2.says(join, UNCHANGED)
    m1.says(invite, UNCHANGED)
    for user in ["cadole-meta", "cadole-node", "cadole-portal"]:
        m2.refuses(f"runuser -u {user} cat /etc/cadole/s3.key", "Permission denied")
    cluster.rig.step("an invited gateway serves")


def portal(cluster):
    m1 = cluster.m1
    set_up, invite = Section("operators/set-up/portal-setup.md", "Set up the portal").commands()
    m1.run("echo secret >client.secret")
    m1.says(set_up, "started the portal")
    m1.says(set_up, UNCHANGED)
    cluster.m2.says(set_up[: set_up.index(" --url")], "started the gateway")
    curl = "curl --silent --show-error --fail --location --cookie-jar jar --cacert /etc/cadole/portal/self-signed.crt"
    m1.says(f"{curl} https://portal.example.org:8443/", "id.example.org")
    link = re.search(r"https://portal\S+", m1.run(invite))[0]
    m1.says(f"{curl} '{link}'", "<html")
    m1.run("curl --silent --show-error --cacert /etc/cadole/portal/gateways.crt https://m1:9100/")
    cluster.rig.step("the portal serves")


def vault(cluster):
    """A second site on one machine copies the objects."""
    m1, v1 = cluster.m1, Container(cluster.rig, "v1")
    v1.wait_for_boot()
    install_packages([v1])
    formed = v1.run(f"cadoled init --metas v1 --rack r1 --yes --disk {v1.plug('sdb')} {v1.plug('sdc')}")
    v1.run(re.search(r"clusterctl profile create .*", formed)[0])

    page = Section("operators/protection/vault.md", "Set up")
    v1.run(page.command("clusterctl protect two-persons"))
    reader, importer, chown, *following = page.commands()
    m1.run(f"cd /etc/cadole; {adapted(reader, {'--out source': '--dir ca --out /root/source'})}")
    m1.copy_to(v1, "/root/source", "/etc/cadole/vault/source")
    v1.run(f"cd /etc/cadole/vault; {importer} --dir ../ca; {chown}")
    (source,) = page.blocks("toml")
    v1.write("/etc/cadole/vault/source.toml", re.sub(r"meta-(\d).example", r"m\1", source))
    own = adapted(re.sub(r"meta-\d.example", "v1", source), {"source/": "importer/", "reader": "importer"})
    v1.write("/etc/cadole/vault/importer.toml", own)
    for command in following[:-1]:
        v1.run(f"cd /etc/cadole/vault; {command}")
    v1.retry(following[-1])
    page = Section("operators/protection/vault.md", "Watch")
    v1.retry(adapted(page.command("clusterctl --tenant dijon vault points"), {"share": "archives | grep 'all changes before'"}))
    v1.retry(page.command("clusterctl vault verify --all"))
    v1.run("systemctl stop cadole-vault cadole-node cadole-meta")
    cluster.rig.step("the vault has a copy")


def maintenance(cluster):
    """The announced absence of a rack wakes nobody. The same absence does without the announcement."""
    m1 = cluster.m1
    (script,) = Section("operators/set-up/monitoring.md", "Prometheus and Grafana").blocks("sh")
    m1.run(adapted(script, {"systemctl restart": "sed -i s/15s/1s/ /etc/prometheus/prometheus.yml; systemctl restart"}))

    def ask(path):
        return json.loads(Job(m1, f"curl --silent localhost:9090/api/v1/{path} || echo '{{}}'").ok()).get("data", {})

    def alerts():
        return {alert["labels"]["alertname"]: alert["labels"]["severity"] for alert in ask("alerts").get("alerts", [])}

    def is_up(targets):
        return [target["health"] for target in targets] == ["up"] * 8

    eventually("Prometheus reads six daemons and two gateways", lambda: is_up(ask("targets").get("activeTargets", [])))
    page = Section("operators/routine/maintenance.md", "Maintenance")
    m1.retry(adapted(page.command("clusterctl maintenance start"), {"node 7": "rack r3"}))
    cluster.m3.run("systemctl stop cadole-node cadole-meta")
    exposed = "query?query=cadole_redundancy_bytes%7Bdisks_tolerated=%220%22%7D%3E0"
    eventually("objects tolerate no further failure", lambda: ask(exposed)["result"])
    eventually("the absences are known", lambda: {"CadoleNodeAway", "CadoleMetaAway"} <= alerts().keys())
    with cluster.load():
        assert "critical" not in alerts().values(), alerts()
    m1.run(adapted(page.command("clusterctl maintenance end"), {"node 7": "rack r3"}))
    eventually("the rack is missed", lambda: {"CadoleNoRedundancy", "CadoleMetaSilent"} <= alerts().keys())
    cluster.m3.run("systemctl start cadole-meta cadole-node")
    m1.run("systemctl stop prometheus")
    cluster.rig.step("a maintenance has woken nobody")


def add_a_disk(cluster):
    m2 = cluster.m2
    page = Section("operators/routine/disks.md", "Prepare disks")
    listing, prepare = page.commands()
    device = m2.plug("sdf")
    m2.run(f"mkfs.ext4 -q {device}")
    refusal = m2.refuses(f"{prepare} --yes", "has data: a signature of ext4")
    m2.run(re.search(r"wipefs .*", refusal)[0])
    m2.refuses("cadoled setup disks --yes /dev/sdf /dev/backups", "is in use: it is mounted at /var/backups/cadole")
    m2.says(listing, "to use the blank ones")
    m2.refuses(prepare, "add --yes")
    advice = m2.says(f"{prepare} --yes", "mounted at /srv/bay-05")

    (line,) = page.blocks("text")
    assert re.search(re.escape(line.strip()).replace("…", r"\S+").replace("02", "05"), m2.run("cat /etc/fstab"))
    assert "fstab" not in m2.run("cadoled config check --allow-missing-disks /etc/cadole/node.toml")
    can_stop, restart, rebalance = advice.split("Next:\n")[1].splitlines()
    cluster.m1.retry(can_stop)
    m2.run(restart)
    cluster.wait_for_disks(2, [*GOOD_DISKS, "bay-05"])
    cluster.m1.retry(f"{rebalance} --yes")
    assert cluster.disk(2, "bay-05")["slots"] > 0
    cluster.rig.step("m2 has a further disk")


def swap_a_disk(cluster, dead, machine=None, new="sdg"):
    """Returns the output of the command that prepares the new disk."""
    machine = machine or cluster.m2
    replace, unmount, prepare = Section("operators/routine/disks.md", "Replace a disk").commands()
    waiting = cluster.m1.start(adapted(replace, {"11": dead["id"]}) + " --yes")
    waiting.prints(f"cadoled setup disks {dead['name']}=DEVICE")
    unmount = adapted(unmount, {"bay-04": dead["name"]})
    # systemd unmounts a disk by itself when its device is gone.
    machine.retry(f"{unmount} || ! grep /srv/{dead['name']} /proc/mounts")
    said = machine.says(adapted(prepare, {"bay-04": dead["name"], "/dev/sdf": machine.plug(new)}) + " --yes", "without a restart")
    cluster.rig.log(waiting.ok())
    assert cluster.disk(dead["node"], dead["name"])["id"] > dead["id"]
    cluster.rig.step("the dead disk is swapped")
    return said


def purge(cluster):
    """A purge stops all units. The data and the configuration stay, so the machine serves again after a new installation."""
    m2 = cluster.m2
    cluster.m1.retry("clusterctl can-stop node 2")
    m2.run("apt purge --yes cadole cadole-client")
    assert m2.run("systemctl list-units --no-legend --state active 'cadole-*'; find /etc/systemd -name 'cadole-*'") == ""
    m2.refuses("pgrep 'cadole|clusterctl'")
    install_packages([m2])
    m2.says(adapted(cluster.joins[m2], {" /dev/sde": ""}), "started node/2")
    cluster.wait_for_disks(2, [*GOOD_DISKS, "bay-04", "bay-05"])
    cluster.rig.step("m2 serves again after a purge")
