"""The processes that the tests of the portal share: a development cluster, two more gateways, an OpenID provider and a portal.

The tests run in new namespaces for processes and the network, which have no way out. So the ports are fixed, and no process
outlives the tests. Cadole's programs are found on PATH, and the modules of package.json in NODE_PATH.
"""

import atexit
import datetime
import functools
import json
import os
import pathlib
import shutil
import ssl
import subprocess
import sys
import tempfile
import time
import uuid
import zoneinfo

import boto3
from botocore.config import Config

sys.path.append(str(pathlib.Path(__file__).parents[1]))
from processes import DEADLINE_S, Processes, eventually
from signing import SigningKey

PORTAL = "https://127.0.0.1:8443"
# For a browser this is another site, as a real provider is.
ISSUER = "https://127.0.0.2:8444"
CLIENT_ID, CLIENT_SECRET, SECOND_FACTOR = "cadole-portal", "the-secret-of-the-portal-in-the-tests", "eidas2"
S3 = "http://127.0.0.1:9000"
GATEWAYS = ["http://127.0.0.1:9100", "http://127.0.0.1:9101"]
# It differs from UTC, and has no summer time that would make an hour ambiguous.
TIME_ZONE = "Indian/Reunion"


@functools.cache
def site():
    """The one site of this process."""
    return Site()


def unique(prefix):
    return f"{prefix}-{uuid.uuid4().hex[:8]}"


def claims(subject, **changes):
    """The claims of a valid ID token with a second factor. A change to None removes a claim."""
    now = int(time.time())
    valid = dict(iss=ISSUER, aud=CLIENT_ID, sub=subject, iat=now, exp=now + 300, nonce=uuid.uuid4().hex, acr=SECOND_FACTOR)
    return {name: value for name, value in {**valid, **changes}.items() if value is not None}


def s3(key_id, secret, endpoint=S3):
    config = Config(s3={"addressing_style": "path"}, retries={"max_attempts": 3})
    keys = {"aws_access_key_id": key_id, "aws_secret_access_key": secret}
    return boto3.client("s3", endpoint_url=endpoint, region_name="us-east-1", config=config, **keys)


def toml(settings):
    """The lines of a configuration, without the keys whose value is None."""
    written = lambda value: f"{{ {', '.join(toml(value))} }}" if isinstance(value, dict) else json.dumps(value)
    return [f"{key} = {written(value)}" for key, value in settings.items() if value is not None]


class Site:
    def __init__(self):
        assert os.getpid() == 1, "run the tests under `unshare --mount --net --pid --fork --mount-proc`"
        self.dir = pathlib.Path(tempfile.mkdtemp())
        self.cluster = self.dir / "cluster"
        self.processes = Processes(self.dir)
        self.log = self.processes.log
        self.sealing_key = self.cluster / "s3-1/sealing.key"
        self.keys = {algorithm: SigningKey(algorithm) for algorithm in ["RS256", "ES256"]}
        atexit.register(self.close)
        os.environ.update(HOME=str(self.dir), AWS_EC2_METADATA_DISABLED="true")
        self.run(*"ip link set lo up".split())
        self.make_certificates()
        self.start_cluster()
        self.start_provider()
        for number in range(len(GATEWAYS)):
            self.start_gateway(number)
        self.start_portal()

    def run(self, *words, status=0):
        """Runs a program in the site's directory, and returns its output."""
        done = subprocess.run(words, cwd=self.dir, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=DEADLINE_S)
        assert done.returncode == status, f"{words} ended with {done.returncode}: {done.stdout}{done.stderr}"
        return done.stdout + (done.stderr if status else "")

    def clusterctl(self, *words, status=0):
        return self.run("clusterctl", "--config", self.cluster / "clusterctl.toml", *words, status=status)

    def json(self, *words):
        return json.loads(self.clusterctl("--json", *words))

    def new_tenant(self, name=None):
        name = name or unique("town")
        self.clusterctl("tenant", "create", name)
        return name

    def invite(self, tenant, name, role):
        """An operator's invitation, with its `code`, `link` and `id`."""
        return self.json("portal", "invite", tenant, name, "--role", role, "--url", PORTAL)

    def start(self, name, words, url=None):
        """Starts a process with a new log, in place of an earlier one of that name."""
        self.stop(name)
        (self.dir / f"{name}.log").unlink(missing_ok=True)
        self.processes.start(name, words)
        self.processes.wait_until_ready(name, url)

    def stop(self, name):
        if name in self.processes:
            # The supervisor has to stop its daemons.
            self.processes.stop(name, kill=name != "cluster")

    def close(self):
        for name in reversed(list(self.processes)):
            self.stop(name)
        self.processes.check_logs()
        shutil.rmtree(self.dir, ignore_errors=True)

    def make_certificates(self):
        new = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc"
        self.run(*f"{new} -subj /CN=authority -keyout ca.key -out ca.crt".split())
        extensions = "-addext basicConstraints=CA:FALSE -addext subjectAltName=IP:127.0.0.1,IP:127.0.0.2"
        self.run(*f"{new} -subj /CN=web -keyout web.key -out web.crt -CA ca.crt -CAkey ca.key {extensions}".split())
        self.trust = ssl.create_default_context(cafile=self.dir / "ca.crt")

    def start_cluster(self, program="cadoled", flags=()):
        words = [program, "dev", "--dir", self.cluster, "--metas=1", "--nodes-per-rack=1", *flags]
        self.start("cluster", words)

    def start_provider(self, pkce=True, **client):
        """Starts the provider with the present `keys`, and with changes to the portal's registration."""
        addresses = {"redirect_uris": [f"{PORTAL}/callback"], "post_logout_redirect_uris": [f"{PORTAL}/"]}
        client = {"client_id": CLIENT_ID, "client_secret": CLIENT_SECRET, **addresses, **client}
        settings = dict(issuer=ISSUER, acr=SECOND_FACTOR, pkce=pkce, client=client, keys=[key.jwk() for key in self.keys.values()])
        (self.dir / "provider.json").write_text(json.dumps(settings))
        self.start("provider", ["node", pathlib.Path(__file__).with_name("provider.js")], ISSUER)

    def start_gateway(self, number, **changes):
        """Starts `gateway-NUMBER`, with changes to its section [portal]."""
        name, files = f"gateway-{number}", f"certs/gateway-{number}"
        if not (self.dir / f"{files}.crt").exists():
            self.run(*f"cadoled ca issue --dir cluster/ca --role gateway --id {number} --out certs".split())
        provider = dict(issuer=ISSUER, client_id=CLIENT_ID, administrator_acr=[SECOND_FACTOR], provider_ca="ca.crt")
        settings = {
            "listen": f"127.0.0.1:{9000 + number}",
            "metas": ["127.0.0.1:7101"],
            "profile": "rs-4-2",
            "sealing_key": str(self.sealing_key),
            "tls": {"ca": "certs/ca.crt", "certificate": f"{files}.crt", "key": f"{files}.key"},
            "portal": {"listen": GATEWAYS[number].removeprefix("http://"), **provider, **changes},
        }
        self.start_daemon(name, "cadole-s3", settings, GATEWAYS[number])

    def start_portal(self, provider=None, **changes):
        """Starts the portal, with changes to its configuration. All sessions end."""
        # An editor on Windows writes such a file.
        (self.dir / "client.secret").write_text(f"\ufeff{CLIENT_SECRET}\r\n")
        client = dict(name="Mon compte agent", issuer=ISSUER, client_id=CLIENT_ID, client_secret_file="client.secret", ca="ca.crt")
        settings = {
            "listen": PORTAL.removeprefix("https://"),
            "url": PORTAL,
            "gateways": GATEWAYS,
            "s3_url": S3,
            "support": "03 53 01 00 00",
            "time_zone": TIME_ZONE,
            "sign_ins_per_minute": 10_000,
            "forms_per_minute": 10_000,
            "https": {"certificate": "web.crt", "key": "web.key"},
            "provider": {**client, "administrator_acr": [SECOND_FACTOR], "user_info": "json", **(provider or {})},
        }
        self.start_daemon("portal", "cadole-portal", {**settings, **changes}, PORTAL)

    def start_daemon(self, name, program, settings, url):
        (self.dir / f"{name}.toml").write_text("\n".join(toml(settings)))
        self.start(name, [program, "--config", f"{name}.toml"], url)


def moment():
    """The fields of a restore to a whole second that follows all earlier changes and precedes all later ones."""
    second = int(time.time() + 0.1) + 1
    time.sleep(max(0, second + 0.1 - time.time()))
    local = datetime.datetime.fromtimestamp(second, zoneinfo.ZoneInfo(TIME_ZONE))
    return {"date": f"{local:%F}", "time": f"{local:%T}"}
