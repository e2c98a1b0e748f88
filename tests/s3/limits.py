"""Requests have limits and deadlines, which leave room for slow clients. `Deadlines` takes minutes."""

import concurrent.futures
import contextlib
import http.client
import random
import socket
import time
import urllib.parse

from gateway import ENDPOINT, FORM, MIB, Case, chunk, connect, eventually, form_body, form_fields, head, md5, new_tenant, operator, presign, receive, send

HTTP2_PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + b"\0\0\0\4\0\0\0\0\0"


def http2_answers(received):
    """The acknowledgements for the settings and pings among the whole frames in `received`, and the remaining bytes."""
    answers = b""
    while len(received) >= (end := 9 + int.from_bytes(received[:3], "big")):
        answers += {b"\4\0": b"\0\0\0\4\1\0\0\0\0", b"\6\0": b"\0\0\x08\6\1" + received[5:end]}.get(received[3:5], b"")
        received = received[end:]
    return answers, received


def set_long_rules(bucket, days=1, **more):
    """Sets twenty long expiry rules that do nothing, and one that deletes everything."""
    rule = "<Rule><ID>%0200d</ID><Status>%s</Status><Filter/><Expiration><Days>%d</Days></Expiration></Rule>"
    rules = "".join(rule % (number, "Enabled" if number == 20 else "Disabled", days) for number in range(21))
    body = f"<LifecycleConfiguration>{rules}</LifecycleConfiguration>".encode()
    return send("PUT", f"/{bucket}", {"Content-MD5": md5(body)}, body, "lifecycle=", **more)


class Limits(Case):
    def test_a_request_is_authorised_before_its_body_is_read(self):
        for method, target in [("PUT", self.path), ("POST", f"/{self.bucket}?delete"), ("PUT", f"/{self.bucket}?lifecycle"), ("POST", f"{self.path}?uploadId=1")]:
            for sent in [target, presign(method, target, key=("UNKNOWN", "secret"))]:
                with self.subTest(sent), connect() as connection:
                    connection.sendall(head(method, sent, {"Content-Length": 100_000, "Expect": "100-continue"}))
                    self.assertIn(b" 403 ", connection.recv(20))

    def test_a_form_is_authorised_before_its_file_is_read(self):
        with connect() as connection:
            body = form_body(form_fields(self.bucket, {"key": "k"}, key=("UNKNOWN", "secret")), bytes(100_000))[:-100]
            connection.sendall(head("POST", f"/{self.bucket}", {**FORM, "Transfer-Encoding": "chunked"}) + chunk(body))
            self.assertIn(b" 403 ", connection.recv(20))

    def test_long_inputs_are_refused(self):
        self.assert_status(send("GET", self.path, key=("A" * 2000, "secret")), 400, 403)
        self.assert_status(send("PUT", self.path, {f"x-amz-meta-{number}": "x" * 1000 for number in range(30)}), 400, 431)
        self.assertEqual(send("PUT", f"{self.path}{'k' * 1024}").outcome, (400, "KeyTooLongError"))
        self.assert_status(send("PUT", f"/{self.bucket}", body=b" " * 20 * MIB, query="tagging="), 400, 413)

    def limited_tenants(self):
        (name, key), (_, other) = new_tenant(), new_tenant()
        for one in [key, other]:
            self.assert_status(send("PUT", f"/{self.bucket}", key=one), 200)
        return name, key, other

    def test_operators_limit_the_requests_of_a_tenant(self):
        """Requests wait for their turn. Only those that would wait for more than 15 seconds are refused."""
        tenant, other = new_tenant(), self.limited_tenants()[2]
        operator("tenant", "limit", tenant[0], "--requests", "2")
        self.assert_status(send("PUT", f"/{self.bucket}", key=tenant[1]), 200)
        with concurrent.futures.ThreadPoolExecutor(80) as pool:
            burst = lambda key: [answer.outcome for answer in pool.map(lambda _: send("GET", f"/{self.bucket}", key=key), range(80))]
            outcomes = burst(tenant[1])
            self.assertEqual(set(outcomes), {(200, None), (503, "SlowDown")})
            self.assertGreaterEqual(outcomes.count((200, None)), 30)
            self.assertEqual(set(burst(other)), {(200, None)})
            operator("tenant", "limit", tenant[0], "--requests", "none")
            eventually("the limit has ended", lambda: set(burst(tenant[1])) == {(200, None)})

    def test_operators_limit_the_bytes_of_a_tenant(self):
        name, key, other = self.limited_tenants()
        put = lambda key: send("PUT", self.path, body=bytes(100_000), key=key).outcome
        operator("tenant", "limit", name, "--bytes", "100kB")
        puts = []
        with concurrent.futures.ThreadPoolExecutor(64) as pool:

            def is_refused():
                """Starts another put without waiting for the earlier ones, which the limit holds back."""
                puts.append(pool.submit(put, key))
                time.sleep(0.2)
                return any(one.done() and one.result() == (503, "SlowDown") for one in puts)

            eventually("the tenant is slowed down", is_refused)
            self.assertEqual({put(other) for _ in range(8)}, {(200, None)})
        self.assertEqual({one.result() for one in puts}, {(200, None), (503, "SlowDown")})

    def test_repeated_settings_do_not_fill_the_audit_log(self):
        before = len(operator("audit", "export"))
        for _ in range(100):
            self.assert_status(set_long_rules(self.bucket), 200, 503)
        self.assertLess(len(operator("audit", "export")) - before, 100_000)


class Deadlines(Case):
    def test_stalled_clients_are_closed_and_slow_clients_are_served(self):
        """All cases wait at the same time. A slow client has 1 Mbit/s."""
        self.put("large", bytes(64 * MIB))
        self.data = random.randbytes(12 * MIB)
        self.put("slow", self.data)
        put = head("PUT", presign("PUT", self.path), {"Content-Length": MIB})
        stalled = {
            "no request": b"", "half a head": b"GET / HTTP/1.1\r\nHost:", "after a request": head("GET", "/-/health", {}), "HTTP/2": HTTP2_PREFACE,
            "half a put": put + bytes(1000), "half a form": head("POST", f"/{self.bucket}", {**FORM, "Content-Length": MIB}) + b"--",
            "half a list": head("POST", presign("POST", f"/{self.bucket}?delete="), {"Content-Length": 1000}) + b"<Delete>",
        }
        with concurrent.futures.ThreadPoolExecutor(16) as pool:
            cases = {name: pool.submit(self.is_closed, sent) for name, sent in stalled.items()}
            cases |= {case.__name__: pool.submit(case) for case in [self.stalled_download, self.slow_upload, self.slow_download]}
        for name, case in cases.items():
            with self.subTest(name):
                case.result()
        self.assertEqual(self.keys(), ["large", "slow", "uploaded"])

    def is_closed(self, sent):
        end, rest = time.monotonic() + 150, b""
        with connect() as connection, contextlib.suppress(ConnectionError):
            connection.settimeout(150)
            connection.sendall(sent)
            while received := connection.recv(65536):
                self.assertLess(time.monotonic(), end)
                if sent == HTTP2_PREFACE:
                    answers, rest = http2_answers(rest + received)
                    connection.sendall(answers)

    def download(self, key):
        """A connection whose buffer hides little from the gateway."""
        connection, address = socket.socket(), urllib.parse.urlsplit(ENDPOINT)
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 65536)
        connection.settimeout(60)
        connection.connect((address.hostname, address.port))
        connection.sendall(head("GET", presign("GET", f"/{self.bucket}/{key}"), {"Connection": "close"}))
        return connection

    def stalled_download(self):
        with self.download("large") as connection, self.assertRaises((ConnectionError, http.client.IncompleteRead)):
            time.sleep(100)
            receive(connection)

    def slow_upload(self):
        with connect() as connection:
            connection.sendall(head("PUT", presign("PUT", f"/{self.bucket}/uploaded"), {"Content-Length": len(self.data)}))
            for start in range(0, len(self.data), 12_500):
                connection.sendall(self.data[start : start + 12_500])
                time.sleep(0.1)
            self.assert_status(receive(connection), 200)
        self.assertTrue(self.get("uploaded") == self.data)

    def slow_download(self):
        received = bytearray()
        with self.download("slow") as connection:
            while piece := connection.recv(12_500):
                received += piece
                time.sleep(len(piece) / 125_000)
        self.assertTrue(received.endswith(self.data))
