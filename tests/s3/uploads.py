"""Each way to send an object, at each edge: what is acknowledged reads back, and what is refused or cut off changes nothing."""

import hashlib
import random
import re
import socket
import time
import urllib.parse

from gateway import (
    FORM, MIB, Case, chunk, connect, crc32, eventually, exchange, form_body, form_fields, head, md5, operator, presign, receive, send, sign, signed,
)

FRENCH = 'attachment; filename="Délibération n° 7 – œuvre.pdf"'


def completion(*etags):
    parts = "".join(f"<Part><PartNumber>{number}</PartNumber><ETag>{etag}</ETag></Part>" for number, etag in enumerate(etags, 1))
    return f"<CompleteMultipartUpload>{parts}</CompleteMultipartUpload>".encode()


def pieces(data):
    return [data[start : start + 65536] for start in range(0, len(data), 65536)]


class Uploads(Case):
    """A way prepares an upload, and returns the method, target, headers and body of the request that makes the object visible."""

    def by_put(self, path, data, headers):
        return "PUT", path, signed("PUT", path, headers, data), data

    def by_trailer(self, path, data, headers):
        body = b"".join(map(chunk, pieces(data))) + f"0\r\nx-amz-checksum-crc32:{crc32(data)}\r\n\r\n".encode()
        framing = {"x-amz-content-sha256": "STREAMING-UNSIGNED-PAYLOAD-TRAILER", "x-amz-trailer": "x-amz-checksum-crc32"}
        return "PUT", path, signed("PUT", path, {**headers, **framing, "x-amz-decoded-content-length": str(len(data))}), body

    def by_signed_chunks(self, path, data, headers):
        framing = {"x-amz-content-sha256": "STREAMING-AWS4-HMAC-SHA256-PAYLOAD", "x-amz-decoded-content-length": str(len(data))}
        headers = signed("PUT", path, {**headers, **framing})
        date, signature, body = headers["X-Amz-Date"], headers["Authorization"][-64:], []
        for piece in [*pieces(data), b""]:
            digests = [hashlib.sha256(hashed).hexdigest() for hashed in [b"", piece]]
            signature = sign("\n".join(["AWS4-HMAC-SHA256-PAYLOAD", date, f"{date[:8]}/us-east-1/s3/aws4_request", signature, *digests]), date)
            body.append(b"%x;chunk-signature=%s\r\n%s\r\n" % (len(piece), signature.encode(), piece))
        return "PUT", path, headers, b"".join(body)

    def by_url_v4(self, path, data, headers):
        return "PUT", presign("PUT", path, headers), headers, data

    def by_url_v2(self, path, data, headers):
        return "PUT", presign("PUT", path, headers, version=2), headers, data

    def by_form(self, path, data, headers):
        _, bucket, key = urllib.parse.unquote(path).split("/", 2)
        return "POST", f"/{bucket}", FORM, form_body(form_fields(bucket, {"key": key, **headers}), data)

    def by_parts(self, path, data, headers):
        target = self.begin(path, headers)
        body = completion(self.assert_status(send("PUT", f"{target}&partNumber=1", body=data), 200).headers["ETag"])
        return "POST", target, signed("POST", target, {}, body), body

    def by_copy(self, path, data, headers):
        self.put("source", data)
        return self.by_put(path, b"", {**headers, "x-amz-copy-source": f"{self.bucket}/source", "x-amz-metadata-directive": "REPLACE"})

    def begin(self, path, headers):
        answer = self.assert_status(send("POST", path, headers, query="uploads="), 200)
        return f"{path}?uploadId={re.search('<UploadId>(.*?)<', answer.body.decode())[1]}"

    def direct_ways(self):
        """The ways whose last request carries the bytes."""
        return [self.by_put, self.by_trailer, self.by_signed_chunks, self.by_url_v4, self.by_url_v2, self.by_form]

    def each(self, check, ways=None):
        for way in ways or [*self.direct_ways(), self.by_parts, self.by_copy]:
            with self.subTest(way.__name__):
                check(way, f"/{self.bucket}/{way.__name__}")

    def store(self, way, path, data, headers=None):
        return self.assert_status(exchange(*way(path, data, headers or {})), 200, 204)

    def assert_stored(self, path, data):
        answer = self.assert_status(send("GET", path), 200)
        self.assertEqual((len(answer.body), md5(answer.body)), (len(data), md5(data)))
        return answer

    def test_all_sizes_read_back(self):
        def check(way, path):
            for size in [0, 1, MIB + 1]:
                for headers in [{}, {"x-amz-server-side-encryption": "AES256"}]:
                    data = random.randbytes(size)
                    self.store(way, path, data, headers)
                    found = self.assert_stored(path, data).headers["x-amz-server-side-encryption"]
                    self.assertEqual(found, headers.get("x-amz-server-side-encryption"))

        self.each(check)

    def test_a_request_can_be_repeated_after_a_lost_answer(self):
        def check(way, path):
            data = random.randbytes(100_000)
            method, target, headers, body = request = way(path, data, {"x-amz-server-side-encryption": "AES256"})
            with connect() as first:
                first.sendall(head(method, target, {**headers, "Content-Length": len(body)}) + body)
                eventually("the first attempt is stored", lambda: send("HEAD", path).status == 200)
            self.assert_status(exchange(*request), 200, 204)
            self.assert_stored(path, data)

        self.each(check)

    def test_a_request_that_is_cut_off_changes_nothing(self):
        def check(way, path):
            send("PUT", path, body=b"before")
            method, target, headers, body = way(path, random.randbytes(300_000), {})
            for sent in [len(body) // 2, len(body) - 1 if way in [self.by_put, self.by_url_v4, self.by_url_v2] else len(body) - 200]:
                with connect() as connection:
                    connection.sendall(head(method, target, {**headers, "Content-Length": len(body)}) + body[:sent])
                    connection.shutdown(socket.SHUT_WR)
                    self.assertNotIn(b"HTTP/1.1 2", connection.recv(100))
                self.assert_stored(path, b"before")

        self.each(check, self.direct_ways())

    def test_a_body_that_ends_within_its_framing_changes_nothing(self):
        def check(way, path):
            method, target, headers, body = way(path, random.randbytes(300_000), {})
            self.assert_status(exchange(method, target, headers, body[: len(body) // 2]), 400)
            self.assert_status(send("HEAD", path), 404)

        self.each(check, [self.by_trailer, self.by_signed_chunks, self.by_form])

    def test_changed_bytes_are_refused(self):
        def check(way, path):
            data = b"a" * 200_000 + b"original" + b"z" * 1000
            extra = {} if way in [self.by_put, self.by_trailer, self.by_signed_chunks] else {"Content-MD5": md5(data)}
            method, target, headers, body = way(path, data, extra)
            self.assert_status(exchange(method, target, headers, body.replace(b"original", b"tampered")), 400, 403)
            self.assert_status(send("HEAD", path), 404)

        self.each(check, self.direct_ways())

    def test_a_failed_condition_reaches_a_client_that_is_still_sending(self):
        def check(way, path):
            send("PUT", path, body=b"before")
            self.assertEqual(exchange(*way(path, bytes(8 * MIB), {"If-None-Match": "*"})).outcome, (412, "PreconditionFailed"))
            self.assert_stored(path, b"before")

        self.each(check, [way for way in self.direct_ways() if way != self.by_form])

    def test_a_full_quota_reaches_a_client_that_is_still_sending(self):
        operator("bucket", "quota", self.bucket, "--bytes", "1MB")
        part = self.begin(self.path, {}) + "&partNumber=1"
        self.assertEqual(send("PUT", part, body=bytes(8 * MIB)).outcome, (403, "QuotaExceeded"))
        self.each(lambda way, path: self.assertEqual(exchange(*way(path, bytes(8 * MIB), {})).outcome, (403, "QuotaExceeded")), self.direct_ways())
        self.assertEqual(self.keys(), [])

    def test_attributes_come_back_as_they_were_sent(self):
        headers = {
            "Content-Disposition": FRENCH, "Content-Type": 'text/plain; name="été"', "Cache-Control": "max-age=7, é", "Content-Language": "fr",
            "Content-Encoding": "gzip", "Expires": "Thu, 01 Jan 2099 00:00:00 GMT", "x-amz-meta-dossier": "42", "x-amz-storage-class": "STANDARD_IA",
        }

        def check(way, path):
            self.store(way, path, b"bytes", headers)
            send("PUT", f"{path}.copy", {"x-amz-copy-source": path})
            for method, read in [("GET", path), ("HEAD", path), ("GET", f"{path}.copy")]:
                found = self.assert_status(send(method, read), 200).headers
                # A copy has the default storage class.
                expected = {name: value for name, value in headers.items() if read == path or name != "x-amz-storage-class"}
                self.assertEqual({name: found.get(name, "").encode("latin-1").decode() for name in expected}, expected)

        self.each(check)

    def test_a_form_stores_no_attribute_that_a_header_cannot_carry(self):
        names = ["Content-Type", "Content-Disposition", "Cache-Control", "Content-Language", "Content-Encoding", "Expires", "x-amz-meta-a"]
        for fields in [{name: value} for name in [*names, "x-amz-website-redirect-location"] for value in ["/a\r\nX-Added: 1", "/\x01", "/\x7f"]] + [
            {"x-amz-meta-é": "1"}, {"x-amz-meta-a b": "1"}, {"x-amz-meta-": "1"}
        ]:
            with self.subTest(fields):
                if self.assert_status(exchange(*self.by_form(self.path, b"bytes", fields)), 204, 400).status == 204:
                    self.assertNotIn("X-Added", self.assert_stored(self.path, b"bytes").headers)

    def test_odd_keys(self):
        def check(way, path):
            key = f"{way.__name__}/é +%2F&?#\x03//~"
            self.store(way, f"/{self.bucket}/{urllib.parse.quote(key)}", b"bytes")
            self.assertEqual(self.get(key), b"bytes")
            self.assertIn(key, self.keys())

        self.each(check)

    def test_locks_and_tags_are_set(self):
        self.allow_locks()
        until = time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime(time.time() + 3600))
        headers = {"x-amz-object-lock-mode": "GOVERNANCE", "x-amz-object-lock-retain-until-date": f"{until}Z", "x-amz-object-lock-legal-hold": "ON"}

        def check(way, path):
            tags = {"x-amz-tagging": "a=b", "x-amz-tagging-directive": "REPLACE"} if way == self.by_copy else {"x-amz-tagging": "a=b"}
            if way == self.by_form:
                tags = {"tagging": "<Tagging><TagSet><Tag><Key>a</Key><Value>b</Value></Tag></TagSet></Tagging>"}
            self.store(way, path, b"bytes", {**headers, **tags})
            found = send("HEAD", path).headers
            self.assertEqual([found.get(name, "")[:19] for name in headers], ["GOVERNANCE", until, "ON"])
            self.assertEqual(self.tags(way.__name__), {"a": "b"})

        self.each(check)

    def test_a_late_copy_of_an_encrypted_part_spoils_nothing(self):
        """A client gave up on one attempt, which a proxy still delivers while the upload is completed."""
        data = random.randbytes(50_000)
        for trial in range(40):
            path = f"{self.path}{trial}"
            method, target, headers, body = self.by_parts(path, data, {"x-amz-server-side-encryption": "AES256"})
            part = f"{target}&partNumber=1"
            with connect() as late:
                late.sendall(head("PUT", part, {**signed("PUT", part, {}, data), "Content-Length": len(data)}) + data[:-1])
                time.sleep(0.01)
                late.sendall(data[-1:])
                time.sleep(trial * 0.0003)
                self.assertEqual(exchange(method, target, headers, body).outcome, (200, None))
                self.assert_status(receive(late), 200, 404)
            self.assert_stored(path, data)

    def test_a_plus_in_the_source_of_a_copy_is_a_space(self):
        self.put("a b", b"space")
        self.put("a+b", b"plus")
        for source, expected in [("a+b", b"space"), ("a%20b", b"space"), ("a%2Bb", b"plus")]:
            header = {"x-amz-copy-source": f"{self.bucket}/{source}"}
            self.assert_status(send("PUT", self.path, header), 200)
            self.assertEqual(self.get(), expected, source)
            part = send("PUT", self.begin(self.path, {}) + "&partNumber=1", header)
            self.assertIn(hashlib.md5(expected).hexdigest().encode(), part.body, source)
