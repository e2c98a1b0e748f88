"""write.py PROGRAMS LEVEL OUT writes the folder of a release into the new directory OUT. `tests/src/released.rs` describes its files.

The programs of the release store something in each format that they know. This script serves all releases, so a step for a new
format needs a condition on the level. `cargo xtask release` and `cargo xtask rebuild-release` run it in its own namespaces.
"""

import contextlib
import pathlib
import shutil
import sys
import tempfile
from collections.abc import Iterator

from cluster import DIRECTORY, VAULT, Cluster, Failure, run, wait_until
from objects import Objects
from versions import LOCK_MODES, RETAINED_BYTES, Versions

PROGRAMS = ["cadoled", "clusterctl", "cadole-s3", "cadole-portal"]
RECORDS = pathlib.Path("records")


def fill(cluster: Cluster, out: pathlib.Path) -> None:
    if cluster.level >= 2:
        reached = cluster.json("upgrade", "status")["level"]
        if reached != cluster.level:
            raise Failure(f"these programs have level {reached}, and not {cluster.level}: each release needs its own level")
        cluster.ctl("protect", "grace", "365d")
        cluster.ctl("protect", "longest-retention", "10y")
    objects = Objects(cluster)
    objects.put_each_kind()
    if cluster.level >= 2:
        use_gateway(cluster, out)
    if cluster.level >= 4:
        # The backups are older than the recoding, so they name the old shards.
        recode(cluster)
    if cluster.level >= 3:
        # On a busy machine, a put may have left a shard to a repair.
        wait_until("a proof passes", lambda: cluster.json("prove", "--all").get("report", {}).get("verdict") == "passed")
        cluster.ctl("prove", "--all", "--report", "records/proof.json")
    objects.put_without_a_node()
    objects.write_lists(out)
    if cluster.level >= 3:
        complete_vault(cluster)


def use_gateway(cluster: Cluster, out: pathlib.Path) -> None:
    versions = Versions(cluster)
    versions.fill_plain_bucket()
    versions.fill_versioned_bucket()
    versions.fill_encrypted_bucket()
    versions.fill_locked_bucket()
    if cluster.level >= 4:
        versions.fill_public_bucket()
        versions.leave_an_upload_open()
        cluster.ctl("tenant", "create", "beaune")
        cluster.ctl("tenant", "rm", "beaune", "--with-objects", "--yes")
    if cluster.level >= 3:
        write_records(cluster, versions)
    versions.write_list(out)


def write_records(cluster: Cluster, versions: Versions) -> None:
    """Writes the files that operators keep. The changes between the two backups are in the incremental one."""
    (RECORDS / "backups").mkdir(parents=True)
    cluster.ctl("meta", "backup-key", "records/backup.key")
    backup = ["meta", "backup", "records/backups", "--key-file", "records/backup.key", "--yes"]
    cluster.ctl(*backup)
    versions.put_under_a_new_tenant_key()
    cluster.ctl("portal", "invite", "dijon", "Accueil", "--role", "administrator", "--url", "https://portal.example.org")
    cluster.ctl("s3", "tenant-key", "export", "records/tenant-keys")
    cluster.ctl(*backup)


def recode(cluster: Cluster) -> None:
    """Leaves a recoding whose new shards are in use, and whose old shards are kept for ten years."""
    cluster.ctl("profile", "create", "rs-3-3", "--k", "3", "--m", "3")
    begun = cluster.json("recode", "--bucket", "locked", "--to", "rs-3-3", "--keep-old", "3650d", "--yes", "--no-wait")
    if "task" not in begun:
        raise Failure(f"the recoding has not begun: {begun}")

    def only_keeps_old_shards() -> bool:
        task = cluster.json("task", "show", str(begun["task"]["id"]))
        return bool(task["recode"]["kept_bytes"] == RETAINED_BYTES * len(LOCK_MODES))

    wait_until("the recoding only keeps the old shards", only_keeps_old_shards)


def complete_vault(cluster: Cluster) -> None:
    """The puller of the development cluster copies at its own pace. One more pull gives each bucket a point with all objects."""
    cluster.dev("kill", "puller", site=VAULT)
    cluster.ctl("vault", "pull", "--from", str(DIRECTORY / "reader.toml"), "--once", config="vault/importer.toml")


def pack(programs: pathlib.Path, out: pathlib.Path) -> None:
    # Logs and process ids tell of the machine, and are no stored format.
    for pattern in ["log", "pid", "LOG*", "OPTIONS-*"]:
        for file in DIRECTORY.rglob(pattern):
            if file.is_file():
                file.unlink()
    tar = ["tar", "--create", "--sparse", "--owner=0", "--group=0", "--use-compress-program=zstd -12 --long=27", "--file"]
    run(*tar, out / "cluster.tar.zst", f"--exclude={VAULT}", DIRECTORY)
    if VAULT.exists():
        run(*tar, out / "vault.tar.zst", VAULT)
        run(*tar, out / "records.tar.zst", RECORDS)
    for name in PROGRAMS:
        if (programs / name).exists():
            run("strip", "-o", name, programs / name)
            run("zstd", "--quiet", "-15", name, "-o", out / f"{name}.zst")
            (out / f"{name}.zst").chmod(0o644)


@contextlib.contextmanager
def own_file_system() -> Iterator[None]:
    """Works in an empty file system in memory, of which the cluster takes about 3 GB.

    Daemons derive the size of their segments from their file system, and purge deleted objects early if it is 80 % full. The folder
    must not depend on the machine in that way.
    """
    with tempfile.TemporaryDirectory(prefix="cadole-release-") as work:
        run("mount", "--types", "tmpfs", "--options", "size=32G", "work", work)
        try:
            with contextlib.chdir(work):
                yield
        finally:
            run("umount", "--lazy", work)


def save_logs() -> pathlib.Path:
    saved = pathlib.Path(tempfile.mkdtemp(prefix="cadole-release-logs-"))
    for log in DIRECTORY.rglob("log"):
        if log.is_file():
            shutil.copy(log, saved / "-".join(log.parts))
    return saved


def main() -> None:
    programs = pathlib.Path(sys.argv[1]).absolute()
    level = int(sys.argv[2])
    out = pathlib.Path(sys.argv[3]).absolute()
    out.mkdir()
    run("ip", "link", "set", "lo", "up")
    with own_file_system():
        print(f"writing a cluster at level {level}", file=sys.stderr)
        cluster = Cluster(programs, level)
        try:
            with cluster.running():
                fill(cluster, out)
            pack(programs, out)
        except Exception:
            print(f"The logs of the cluster are in {save_logs()}", file=sys.stderr)
            raise


if __name__ == "__main__":
    main()
