"""The configurations of docs/operators/set-up/s3-gateways.md work. Only their addresses and the paths of their certificates are replaced."""

import pathlib
import random
import re
import urllib.parse

from gateway import FORM, MIB, Case, exchange, form_body, form_fields, presign, send
from servers import DOMAIN, Gateway, certificate, directory, free_port, run, start, wait_until_healthy

MANUAL = pathlib.Path(__file__).parents[2] / "docs/operators/set-up/s3-gateways.md"


class Proxy:
    def setUp(self):
        super().setUp()
        self.home, self.port = directory(self), free_port()
        self.gateways = [Gateway(self, 'trusted_proxies = ["127.0.0.1"]', https=True) for _ in range(2)]
        public, key = (file.read_text() for file in certificate())
        for name, text in {"proxy.crt": public, "proxy.key": key, "proxy.pem": public + key, "gateways-ca.crt": public}.items():
            (self.home / name).write_text(text)
        text = re.search(f"```{self.name}\n(.*?)```", MANUAL.read_text(), re.S)[1].replace("/etc/cadole", str(self.home))
        text = re.sub(r"192\.0\.2\.(\d):443", lambda found: f"127.0.0.1:{self.gateways[int(found[1]) - 1].port}", text)
        text, count = re.subn("(listen|bind) :?443", rf"\1 127.0.0.1:{self.port}", text)
        self.assertEqual(count, 1)
        self.endpoint = f"https://127.0.0.1:{self.port}"
        wait_until_healthy(self.start(text), self.endpoint)

    def send(self, *arguments, **more):
        return send(*arguments, endpoint=self.endpoint, **more)

    def test_signed_requests_pass_unchanged(self):
        data = random.randbytes(8 * MIB)
        headers = {"x-amz-meta-a_b.c": "1", "x-amz-meta-long": "x" * 1900, "Content-Disposition": 'attachment; filename="Délibération.pdf"'}
        for key in ["k", "a//b/../é +%2F?"]:
            path = f"/{self.bucket}/{urllib.parse.quote(key)}"
            self.assert_status(self.send("PUT", path, headers, data), 200)
            found = self.assert_status(exchange("GET", presign("GET", path, endpoint=self.endpoint), endpoint=self.endpoint), 200)
            self.assertTrue(found.body == data)
            self.assertEqual({name: found.headers[name].encode("latin-1").decode() for name in headers}, headers)
        form = form_body(form_fields(self.bucket, {"key": "form"}), data)
        self.assert_status(exchange("POST", f"/{self.bucket}", FORM, form, endpoint=self.endpoint), 204)
        # Over HTTP/2, with the bucket in the name of the host.
        host = f"{self.bucket}.{DOMAIN}:{self.port}"
        url = f"https://{host}" + presign("PUT", "/second", endpoint=f"https://{host}")
        curl = ["curl", "--silent", "--noproxy", "*", "--cacert", certificate()[0], "--resolve", f"{host}:127.0.0.1"]
        (self.home / "data").write_bytes(data)
        self.assertEqual(run(*curl, "--write-out", "%{http_version} %{http_code}", "--upload-file", self.home / "data", url), "2 200")
        self.assertEqual(self.keys(), ["a//b/../é +%2F?", "form", "k", "second"])

    def test_a_refused_put_is_no_bad_gateway(self):
        self.put()
        for size in [4 * MIB, 4 * MIB, 16 * MIB, 64 * MIB]:
            self.assertEqual(self.send("PUT", self.path, {"If-None-Match": "*"}, bytes(size)).outcome, (412, "PreconditionFailed"))

    def test_clients_cannot_choose_their_address(self):
        self.assert_status(self.send("PUT", self.path, body=b"bytes"), 200)
        url = presign("GET", self.path, endpoint=self.endpoint)
        curl = ["curl", "--silent", "--noproxy", "*", "--cacert", certificate()[0], "--interface", "127.0.0.7"]
        self.assertEqual(run(*curl, "--header", "X-Forwarded-For: 192.0.2.66", self.endpoint + url), "bytes")
        self.assertIn("client=127.0.0.7 proxy=127.0.0.1", "".join(gateway.log.read_text() for gateway in self.gateways))

    def test_one_gateway_may_end(self):
        self.gateways[0].process.kill()
        self.gateways[0].process.wait()
        for _ in range(4):
            self.assert_status(self.send("PUT", self.path, body=b"bytes"), 200)


class Nginx(Proxy, Case):
    name = "nginx"

    def start(self, text):
        paths = "".join(f"{kind}_temp_path {self.home}/{kind};" for kind in ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"])
        config = self.home / "nginx.conf"
        config.write_text(f"daemon off; master_process off; pid {self.home}/pid; events {{}} http {{ access_log off; {paths}\n{text}}}")
        return start(self, "nginx", "-e", "stderr", "-c", config)


class HaProxy(Proxy, Case):
    name = "haproxy"

    def start(self, text):
        config = self.home / "haproxy.cfg"
        config.write_text(text)
        return start(self, "haproxy", "-db", "-f", config)
