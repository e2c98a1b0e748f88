"""A page in Chromium uploads and downloads files with French names, from another origin, over HTTP/2 and with the bucket in the host's name."""

import base64
import hashlib
import http.server
import json
import os
import pathlib
import queue
import subprocess
import threading
import urllib.parse

from gateway import MIB, Case, encoded, eventually, form_fields, presign
from servers import DOMAIN, Gateway, certificate, directory, run, start

NAME = "Délibération n° 7 – œuvre.pdf"
# The page makes the same bytes.
DATA = bytes(range(256)) * (3 * MIB // 256)


class Site(http.server.ThreadingHTTPServer):
    """Serves the page and its `plan`, and receives its report."""

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            page = pathlib.Path(__file__).with_name("browser.html").read_bytes()
            self.send_response(200)
            self.send_header("Content-Type", "text/html")
            self.end_headers()
            self.wfile.write(json.dumps(self.server.plan).encode() if self.path == "/plan" else page)

        def do_POST(self):
            self.server.reports.put(json.loads(self.rfile.read(int(self.headers["Content-Length"]))))
            self.send_response(204)
            self.end_headers()

        def log_message(self, *_):
            pass

    def __init__(self, test):
        super().__init__(("127.0.0.1", 0), self.Handler)
        self.origin, self.plan, self.reports = f"http://127.0.0.1:{self.server_port}", None, queue.Queue()
        threading.Thread(target=self.serve_forever, daemon=True).start()
        test.addCleanup(self.shutdown)


class Browser(Case):
    def open(self, home, url):
        (home / "profile/Default").mkdir(parents=True)
        (home / "profile/Default/Preferences").write_text(json.dumps({"download": {"default_directory": str(home / "saved")}}))
        public_key = base64.b64decode("".join(run("openssl", "x509", "-pubkey", "-noout", "-in", certificate()[0]).splitlines()[1:-1]))
        flags = "--headless --disable-gpu --disable-quic --no-first-run --disable-background-networking --disable-component-update --disable-sync"
        return start(
            self, "chromium", *flags.split(), *(["--no-sandbox"] if os.geteuid() == 0 else []), "--no-proxy-server",
            # The browser reaches nothing but the page and the gateway.
            f"--host-resolver-rules=MAP *.{DOMAIN} 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
            f"--ignore-certificate-errors-spki-list={base64.b64encode(hashlib.sha256(public_key).digest()).decode()}",
            f"--user-data-dir={home}/profile", f"--log-net-log={home}/network.json", url, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL,
        )

    def test_a_page_uploads_and_downloads(self):
        home, site = directory(self), Site(self)
        host = f"{self.bucket}.{DOMAIN}:{Gateway(self, https=True).port}"
        rule = {"AllowedOrigins": [site.origin], "AllowedMethods": ["GET", "PUT", "POST"], "AllowedHeaders": ["*"], "ExposeHeaders": ["ETag"]}
        self.s3.put_bucket_cors(Bucket=self.bucket, CORSConfiguration={"CORSRules": [rule]})

        def url(method, folder, headers=None, query=""):
            return f"https://{host}" + presign(method, f"/{folder}/{urllib.parse.quote(NAME)}{query}", headers, endpoint=f"https://{host}")

        disposition = f'attachment; filename="{NAME}"'
        fields = {"key": "form/${filename}", "Content-Disposition": disposition}
        conditions = [["starts-with", "$key", "form/"], {"Content-Disposition": disposition}, ["content-length-range", 0, len(DATA)]]
        site.plan = {
            "name": NAME, "size": len(DATA), "action": f"https://{host}/", "fields": form_fields(self.bucket, fields, conditions),
            "put": url("PUT", "put", {"x-amz-meta-dossier": "42"}), "get": url("GET", "form"), "missing": url("GET", "missing"),
            "save": url("GET", "put", query="?" + encoded({"response-content-disposition": disposition})),
        }
        browser = self.open(home, site.origin)
        etag = f'"{hashlib.md5(DATA).hexdigest()}"'
        expected = {
            "form": [204, etag], "large form": [400, "EntityTooLarge"], "put": [200, etag], "second put": [412, "PreconditionFailed"],
            "get": [200, hashlib.sha256(DATA).hexdigest()], "missing": [404, "NoSuchKey"],
        }
        self.assertEqual(site.reports.get(timeout=120), expected)
        eventually("the browser has saved the file under its name", (home / "saved" / NAME).exists)
        eventually("the saved file is complete", lambda: (home / "saved" / NAME).read_bytes() == DATA)
        self.assertEqual(self.keys(), [f"form/{NAME}", f"put/{NAME}"])
        self.assertEqual(self.s3.head_object(Bucket=self.bucket, Key=f"put/{NAME}")["Metadata"], {"dossier": "42"})
        browser.terminate()
        browser.wait()
        # Only HTTP/2 has this header.
        self.assertTrue(f":authority: {host}" in (home / "network.json").read_text())
