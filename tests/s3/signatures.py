"""A signature allows the request that was signed, and no other."""

import base64
import email.utils
import hmac
import time

from gateway import ENDPOINT, KEY, Case, client, exchange, md5, new_key, presign, public_bucket, send, signed

TAGGING = b"<Tagging><TagSet><Tag><Key>a</Key><Value>b</Value></Tag></TagSet></Tagging>"


def signed_v2(method, path, date_header="Date", age_s=0):
    date = email.utils.formatdate(time.time() - age_s, usegmt=date_header == "Date").replace("-0000", "+0000")
    dated = date if date_header == "Date" else f"\nx-amz-date:{date}"
    signature = base64.b64encode(hmac.digest(KEY[1].encode(), f"{method}\n\n\n{dated}\n{path}".encode(), "sha1")).decode()
    return {date_header: date, "Authorization": f"AWS {KEY[0]}:{signature}"}


class Signatures(Case):
    def setUp(self):
        super().setUp()
        self.allow_locks()
        self.version = self.put()["VersionId"]

    def signings(self, method, target):
        """The target and the headers of a request, for each way to sign it."""
        ways = {"URL v2": (presign(method, target, version=2), {}), "URL v4": (presign(method, target), {})}
        ways["header v4"] = (target, signed(method, target, {"x-amz-content-sha256": "UNSIGNED-PAYLOAD"}))
        ways["header v2"] = (target, signed_v2(method, target))
        return ways.items()

    def assert_untouched(self):
        found = self.s3.head_object(Bucket=self.bucket, Key="k")
        self.assertEqual((found["VersionId"], found.get("ObjectLockMode"), self.tags(), self.keys()), (self.version, None, {}, ["k"]))
        self.assertNotEqual(found.get("ObjectLockLegalHoldStatus"), "ON")

    def test_each_way_to_sign_works(self):
        for name, (target, headers) in self.signings("PUT", self.path):
            self.assert_status(exchange("PUT", target, headers, name.encode()), 200)
            self.assertEqual(self.get(), name.encode())

    def test_added_parameters_select_no_other_call(self):
        until = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(time.time() + 3600))
        retention = f"<Retention><Mode>COMPLIANCE</Mode><RetainUntilDate>{until}</RetainUntilDate></Retention>".encode()
        hold = b"<LegalHold><Status>ON</Status></LegalHold>"
        upload = self.s3.create_multipart_upload(Bucket=self.bucket, Key="k")["UploadId"]
        abort = f"{self.path}?uploadId={upload}"
        for method, original, added, body in [
            ("PUT", self.path, "retention", retention), ("PUT", self.path, "%72etention=", retention), ("PUT", self.path, "legal-hold", hold),
            ("PUT", self.path, "tagging", TAGGING), ("PUT", self.path, "tagging&tagging", TAGGING),
            ("DELETE", abort, "uploadId=other", b""),
            ("DELETE", self.path, f"versionId={self.version}&versionId={self.version}", b""),
            ("GET", self.path, "attributes", b""), ("GET", self.path, "retention", b""), ("GET", self.path, "response-content-type=text/html", b""),
            ("PUT", f"/{self.bucket}/", "publicAccessBlock", b"<PublicAccessBlockConfiguration/>"), ("DELETE", f"/{self.bucket}/", "encryption", b""),
        ]:
            for name, (target, headers) in self.signings(method, original):
                with self.subTest(name, added=added):
                    self.assert_status(exchange(method, f"{target}{'&' if '?' in target else '?'}{added}", headers, body), 400, 403)
        self.assert_untouched()

    def test_the_name_of_a_call_in_the_query_selects_nothing(self):
        """SDKs add `x-id`, and version 2 does not sign it."""
        upload = self.s3.create_multipart_upload(Bucket=self.bucket, Key="k")["UploadId"]
        for _, (target, headers) in self.signings("DELETE", f"{self.path}?uploadId={upload}"):
            self.assert_status(exchange("DELETE", f"{target}&x-id=DeleteObject", headers), 204, 403, 404)
        self.assert_untouched()

    def test_added_headers_are_refused(self):
        for added in [{"x-amz-object-lock-legal-hold": "ON"}, {"x-amz-copy-source": self.path}, {"x-amz-meta-added": "1"}, {"x-amz-tagging": "a=b"}]:
            for name, (target, headers) in self.signings("PUT", f"{self.path}2"):
                with self.subTest(name, added=added):
                    self.assert_status(exchange("PUT", target, {**headers, **added}), 400, 403)
        self.assert_untouched()

    def test_headers_that_are_added_as_parameters_set_nothing(self):
        for name, (target, headers) in self.signings("PUT", self.path):
            with self.subTest(name):
                added = "x-amz-object-lock-legal-hold=ON&x-amz-meta-added=1"
                self.assert_status(exchange("PUT", f"{target}{'&' if '?' in target else '?'}{added}", headers), 200, 400, 403)
                found = self.s3.head_object(Bucket=self.bucket, Key="k")
                self.assertEqual((found["Metadata"], found.get("ObjectLockLegalHoldStatus", "OFF")), ({}, "OFF"))

    def test_method_and_path_are_signed(self):
        for name, (target, headers) in self.signings("GET", self.path):
            with self.subTest(name):
                self.assert_status(exchange("DELETE", target, headers), 403)
                for other in ["/k2", "/K", "//k", "/k/", "/"]:
                    self.assert_status(exchange("GET", target.replace("/k", other, 1), headers), 403)
        self.assert_untouched()

    def test_a_key_is_not_taken_for_a_signed_parameter(self):
        """In version 2, the text to sign has the path and the parameters in one line."""
        for name, (target, headers) in self.signings("PUT", f"{self.path}%3Ftagging"):
            with self.subTest(name):
                self.assert_status(exchange("PUT", target.replace("?", "&").replace("%3F", "?", 1), headers, TAGGING), 400, 403)
        self.assert_untouched()

    def test_signatures_end(self):
        old = presign("GET", self.path, seconds=1), presign("GET", self.path, version=2, seconds=-5)
        self.assert_status(exchange("GET", presign("GET", self.path, seconds=8 * 86400)), 400, 403)
        for header in ["Date", "x-amz-date"]:
            self.assert_status(exchange("GET", self.path, signed_v2("GET", self.path, header)), 200)
            self.assert_status(exchange("GET", self.path, signed_v2("GET", self.path, header, age_s=3600)), 403)
        time.sleep(2)
        for target in [*old, old[0].replace("Expires=1", "Expires=999"), f"{old[1]}&Expires={int(time.time()) + 999}"]:
            self.assert_status(exchange("GET", target), 400, 403)

    def test_the_usual_urls_of_boto3_work(self):
        """They have a signature of version 2."""
        url = lambda call, **more: client().generate_presigned_url(call, {"Bucket": self.bucket, **more}).removeprefix(ENDPOINT)
        upload = self.s3.create_multipart_upload(Bucket=self.bucket, Key="k")["UploadId"]
        for method, target in [
            ("GET", url("get_object", Key="k", VersionId=self.version, ResponseContentDisposition='attachment; filename="é &.pdf"')),
            ("HEAD", url("head_object", Key="k")), ("PUT", url("put_object", Key="é +")),
            ("PUT", url("upload_part", Key="k", UploadId=upload, PartNumber=1)), ("DELETE", url("abort_multipart_upload", Key="k", UploadId=upload)),
            ("DELETE", url("delete_object", Key="k")),
        ]:
            with self.subTest(target):
                self.assert_status(exchange(method, target), 200, 204)
        headers = {"Content-Type": "text/plain", "Content-MD5": md5(b"new"), "x-amz-meta-a": "1"}
        target = url("put_object", Key="k", ContentType="text/plain", ContentMD5=md5(b"new"), Metadata={"a": "1"})
        self.assert_status(exchange("PUT", target, headers, b"new"), 200)
        self.assertEqual(self.s3.head_object(Bucket=self.bucket, Key="k")["Metadata"], {"a": "1"})

    def test_an_unsigned_get_chooses_no_headers(self):
        path = f"/{public_bucket()}/{self.bucket}"
        send("PUT", path, {"Content-Type": "text/plain"}, b"<script></script>")
        for name in ["content-type", "content-disposition", "content-encoding", "content-language", "cache-control"]:
            self.assert_status(exchange("GET", f"{path}?response-{name}=text/html"), 400)
        self.assert_status(exchange("GET", f"{path}?utm_source=letter"), 200)

    def test_a_backup_key_may_ask_for_its_own_bucket_only(self):
        """rclone creates the bucket before it copies a file."""
        key = new_key("--preset", "backup", "--bucket", self.bucket)
        self.assertIn(send("PUT", f"/{self.bucket}", key=key).outcome, [(200, None), (409, "BucketAlreadyOwnedByYou")])
        self.assert_status(send("PUT", f"/{self.bucket}-2", key=key), 403)
