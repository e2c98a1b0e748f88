#!/bin/sh
# users.sh DEPLOY: the current directory stands for the root of a machine, and has the programs. systemd.rs runs this test.
set -eu
deploy=$1 root=$PWD
PATH=$root:$PATH
umask 022
chmod 755 .
mkdir etc
id_of() { grep "^$1:" "$root/etc/passwd" | cut -d: -f3; }
as() { user=$(id_of "$1"); shift; setpriv --reuid "$user" --regid "$user" --clear-groups "$@"; }
as_backup() { setpriv --reuid "$(id_of cadole-backup)" --regid "$(id_of cadole-backup)" --groups "$(id_of cadole-meta)" "$@"; }
refused() { if "$@"; then echo "not refused: $*" >&2; exit 1; fi; }
install_package() {
    DPKG_ROOT=$root sh "$deploy/debian/preinst" "$1"
    systemd-sysusers --root "$root" "$deploy/systemd/sysusers.conf"
    systemd-tmpfiles --root "$root" --create "$deploy/systemd/tmpfiles.conf"
}
shared() { find "$root/etc" -name 00-shared-user.conf | wc -l; }
tls() { printf '[tls]\nca = "certs/ca.crt"\ncertificate = "certs/%s.crt"\nkey = "certs/%s.key"\n' "$1" "$1"; }

# The machine as 0.2.0 has left it.
systemd-sysusers --root "$root" --inline 'u cadole -'
data='var/lib/cadole/meta var/lib/cadole/node var/backups/cadole srv/bay-1'
for directory in $data; do mkdir -p "$directory/inner"; echo bytes >"$directory/inner/file"; done
echo private >outside; ln -s "$root/outside" srv/bay-1/link
mkdir etc/cadole; cd etc/cadole
cadoled ca init --dir ca
for role in meta node gateway; do cadoled ca issue --dir ca --role $role --id 1 --out certs; done
(umask 077; printf '%064d\n' 1 >s3.key)
{ tls meta-1; printf '[meta]\nid = 1\nlisten = "127.0.0.1:7101"\ndata = "%s/var/lib/cadole/meta"\n' "$root"; } >meta.toml
{ tls node-1; printf '[node]\nid = 1\nrack = "r"\nlisten = "127.0.0.1:7201"\nmetas = ["127.0.0.1:7101"]\nonly_mounted = false\n'
  printf 'data = "%s/var/lib/cadole/node"\ndisk = [{ name = "d", path = "%s/srv/bay-1" }]\n' "$root" "$root"; } >node.toml
{ printf 'listen = "127.0.0.1:9000"\nmetas = ["127.0.0.1:7101"]\nprofile = "p"\nsealing_key = "s3.key"\n'; tls gateway-1; } >s3.toml
cd "$root"
chown -hR "$(id_of cadole):$(id_of cadole)" etc/cadole/certs etc/cadole/s3.key var/lib/cadole var/backups/cadole srv/bay-1
chmod 700 etc/cadole/certs var/lib/cadole var/backups/cadole

install_package upgrade
[ "$(shared)" = 5 ]
for role in meta node; do as cadole cadoled config check "etc/cadole/$role.toml"; done
as cadole cadole-s3 --check --config etc/cadole/s3.toml
for directory in $data; do as cadole touch "$directory/inner/file"; done
refused cadoled config chown --root "$root" etc/cadole/meta.toml
[ "$(shared)" = 5 ]

# The steps of docs/operators/routine/upgrade.md.
for pair in s3:gateway meta:meta node:node; do
    role=${pair%:*}
    (cd etc/cadole; cp certs/ca.crt "certs/${pair#*:}"-* "$role/"; sed -i "s|certs/|$role/|" "$role.toml")
    [ "$role" = node ] || as cadole cadoled config check etc/cadole/node.toml
    for _ in 1 2; do cadoled config chown --root "$root" "etc/cadole/$role.toml"; done
done
rm -r etc/cadole/certs
install_package upgrade
[ "$(shared)" = 0 ]
[ "$(stat -c %u outside)" = 0 ]

for pair in meta:etc/cadole/meta/meta-1.key meta:var/lib/cadole/meta/inner/file node:etc/cadole/node/node-1.key node:srv/bay-1/inner/file \
    node:var/lib/cadole/node/inner/file s3:etc/cadole/s3/gateway-1.key s3:etc/cadole/s3.key backup:var/backups/cadole/inner/file; do
    owner=cadole-${pair%:*} file=${pair#*:}
    as "$owner" test -r "$file" -a -w "$file"
    for other in cadole cadole-meta cadole-node cadole-s3 cadole-portal cadole-backup cadole-vault; do
        [ "$other" = "$owner" ] || refused as "$other" test -r "$file" -o -w "$file" -o -w "$(dirname "$file")"
    done
done
as_backup test -r etc/cadole/meta/meta-1.key
refused as_backup test -w etc/cadole/meta/meta-1.key -o -w etc/cadole/meta -o -x var/lib/cadole/meta

echo 'gateways = []' >portal.toml
cadoled config chown --root "$root" portal.toml 2>&1 | grep -q 'configures a portal'

# The steps of docs/operators/set-up/install.md for the puller.
cadoled ca issue --dir etc/cadole/ca --role importer --id vault-1 --out etc/cadole/vault/importer
chown -R "$(id_of cadole-vault)" etc/cadole/vault/importer
as cadole-vault test -r etc/cadole/vault/importer/importer-vault-1.key -a ! -w etc/cadole/vault
for other in cadole cadole-meta cadole-node cadole-s3 cadole-portal cadole-backup; do refused as "$other" test -x etc/cadole/vault; done

# A new machine has separate users from the start. `init` waits for its daemons, so it is stopped once it has written the files.
root=$root/new
mkdir -p "$root/etc" "$root/bay-1"; cd "$root"
install_package install
[ "$(shared)" = 0 ]
cadoled init --root "$root" --metas "127.$(($$ / 256 % 256)).$(($$ % 256)).21" --rack r --disk bay-1 --any-directory >screen &
init=$!
until grep -q 'start node/1' screen; do kill -0 $init; sleep 0.1; done
kill $init
for role in meta node; do
    as "cadole-$role" cadoled config check "etc/cadole/$role.toml"
    refused as cadole-s3 test -r "etc/cadole/$role/$role-1.key" -o -x "var/lib/cadole/$role" -o -x bay-1
done
as_backup test -r etc/cadole/meta/meta-1.key -a -w var/backups/cadole
