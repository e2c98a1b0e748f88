"""An input of a request is honoured or refused. None is accepted and then ignored."""

import base64
import hashlib
import itertools
import re
import time

from gateway import Case, client, crc32, encoded, exchange, md5, new_key, presign, send

DIGEST_BYTES = {"crc32": 4, "crc32c": 4, "crc64nvme": 8, "sha1": 20, "sha256": 32, "sha512": 64, "md5": 16, "xxhash64": 8, "unheard-of": 4}
TAGGING = b"<Tagging><TagSet><Tag><Key>a</Key><Value>b</Value></Tag></TagSet></Tagging>"


def zeros(count):
    return base64.b64encode(bytes(count)).decode()


def rules(selection, action="<Expiration><Days>1</Days></Expiration>"):
    return f"<LifecycleConfiguration><Rule><ID>r</ID><Status>Enabled</Status>{selection}{action}</Rule></LifecycleConfiguration>".encode()


def send_xml(method, target, body, headers=None):
    return send(method, target, {"Content-MD5": md5(body), **(headers or {})}, body)


class Options(Case):
    def test_appending_is_refused(self):
        self.put(body=b"hello")
        self.assert_status(send("PUT", self.path, {"x-amz-write-offset-bytes": "5"}, b" world"), 400, 501)
        self.assertEqual(self.get(), b"hello")

    def test_unsupported_options_are_refused_by_each_call_that_makes_an_object(self):
        self.put("source")
        options = [{f"x-amz-grant-{right}": 'id="another"'} for right in ["read", "read-acp", "write-acp", "full-control"]] + [
            {"x-amz-acl": "public-read"}, {"x-amz-expected-bucket-owner": "another"},
            {"x-amz-server-side-encryption-aws-kms-key-id": "key"}, {"x-amz-object-lock-legal-hold": "ON"},
        ]
        calls = [("PUT", "", {}), ("PUT", "", {"x-amz-copy-source": f"{self.bucket}/source"}), ("POST", "uploads=", {})]
        for option, (method, query, headers) in itertools.product(options, calls):
            with self.subTest(option=option, query=query, headers=headers):
                self.assert_status(send(method, self.path, {**headers, **option}, query=query), 400, 403, 501)
        self.assertEqual(self.keys(), ["source"])

    def test_each_call_checks_the_expected_owner(self):
        self.put()
        owner, bucket = self.s3.list_buckets()["Owner"]["ID"], f"/{self.bucket}"
        calls = [("HEAD", bucket), ("GET", bucket), ("GET", f"{bucket}?versions="), ("GET", f"{bucket}?uploads="), ("GET", f"{bucket}?versioning=")]
        calls += [("GET", self.path), ("HEAD", self.path), ("GET", f"{self.path}?tagging="), ("DELETE", self.path), ("DELETE", bucket)]
        copy = {"x-amz-copy-source": self.path, "x-amz-source-expected-bucket-owner": "another"}
        self.assertEqual(send("PUT", f"{self.path}2", copy).outcome, (403, "AccessDenied"))
        for method, target in calls:
            with self.subTest(method=method, target=target):
                self.assert_status(send(method, target, {"x-amz-expected-bucket-owner": "another"}), 403)
                self.assert_status(send(method, target, {"x-amz-expected-bucket-owner": owner}), 200, 204)

    def test_an_unknown_subresource_is_not_taken_for_the_object(self):
        self.put()
        for method, name in itertools.product(["PUT", "DELETE"], ["renameObject", "restore", "torrent", "attributes", "uploads", "partNumber"]):
            with self.subTest(method=method, name=name):
                self.assert_status(send(method, self.path, query=f"{name}=" + ("1" if name == "partNumber" else "")), 400, 405, 501)
        self.assertEqual(self.get(), b"bytes")

    def test_a_url_carries_the_headers_of_its_upload(self):
        """The SDK for JavaScript moves them into the query, and adds the checksum of an empty body to each URL."""
        self.allow_locks()
        until = time.strftime("%Y-%m-%dT%H:%M:%S.000Z", time.gmtime(time.time() + 3600))
        moved = {
            "x-amz-meta-dossier": "42", "x-amz-object-lock-mode": "GOVERNANCE", "x-amz-object-lock-legal-hold": "ON",
            "x-amz-storage-class": "STANDARD_IA", "x-amz-server-side-encryption": "AES256",
        }
        more = {"x-amz-object-lock-retain-until-date": until, "x-amz-tagging": "a=b", "x-id": "PutObject"}
        query = encoded({**moved, **more, "x-amz-checksum-crc32": zeros(4), "x-amz-sdk-checksum-algorithm": "CRC32"})
        self.assert_status(exchange("PUT", presign("PUT", f"{self.path}?{query}"), body=b"bytes"), 200)
        found = send("HEAD", self.path).headers
        self.assertEqual(({name: found[name] for name in moved}, self.tags()), (moved, {"a": "b"}))

    def test_a_copy_takes_its_options(self):
        self.put()
        options = {"Bucket": self.bucket, "CopySource": self.path, "StorageClass": "STANDARD_IA"}
        copied = self.s3.copy_object(Key="copy", ChecksumAlgorithm="SHA256", **options)["CopyObjectResult"]
        found = self.s3.head_object(Bucket=self.bucket, Key="copy", ChecksumMode="ENABLED")
        digest = base64.b64encode(hashlib.sha256(b"bytes").digest()).decode()
        self.assertEqual((copied.get("ChecksumSHA256"), found.get("ChecksumSHA256"), found.get("StorageClass")), (digest, digest, "STANDARD_IA"))
        self.s3.copy_object(Key="k", **options)
        self.assertEqual((self.get(), self.s3.head_object(Bucket=self.bucket, Key="k")["StorageClass"]), (b"bytes", "STANDARD_IA"))

    def test_an_object_of_an_archive_class_is_always_restored(self):
        self.set_versioning()
        version = self.put(StorageClass="DEEP_ARCHIVE")["VersionId"]
        self.put("plain")
        place, request = {"Bucket": self.bucket, "Key": "k"}, {"Days": 1, "GlacierJobParameters": {"Tier": "Bulk"}}
        for found in [self.s3.head_object(**place), self.s3.get_object(**place)]:
            self.assertEqual((found["StorageClass"], found["Restore"]), ("DEEP_ARCHIVE", 'ongoing-request="false"'))
        self.assertNotIn("Restore", self.s3.head_object(Bucket=self.bucket, Key="plain"))
        classes = lambda entries: [entry["StorageClass"] for entry in entries]
        self.assertEqual(classes(self.s3.list_objects(Bucket=self.bucket)["Contents"]), ["DEEP_ARCHIVE", "STANDARD"])
        self.assertEqual(classes(self.s3.list_object_versions(Bucket=self.bucket)["Versions"]), ["DEEP_ARCHIVE", "STANDARD"])
        for more in [{}, {"RestoreRequest": request}, {"RestoreRequest": request, "VersionId": version}, {"Key": "plain"}]:
            self.assertEqual(self.s3.restore_object(**{**place, **more})["ResponseMetadata"]["HTTPStatusCode"], 200, more)
        self.refused("NoSuchKey", 404, self.s3.restore_object, Key="missing", RestoreRequest=request)
        self.refused("NotImplemented", 501, self.s3.restore_object, Key="k", RestoreRequest={"Type": "SELECT"})
        stranger = client(key=new_key("--preset", "backup", "--bucket", self.bucket, "--prefix", "other/"))
        self.refused("AccessDenied", 403, stranger.restore_object, Key="k", RestoreRequest=request)

    def test_a_copy_has_conditions_on_its_target(self):
        self.put()
        self.put("source", b"other")
        for condition in [{"If-None-Match": "*"}, {"If-Match": f'"{"0" * 32}"'}]:
            self.assert_status(send("PUT", self.path, {"x-amz-copy-source": f"{self.bucket}/source", **condition}), 412)
        self.assertEqual(self.get(), b"bytes")

    def test_a_new_bucket_keeps_its_tags(self):
        body = b"<CreateBucketConfiguration><Tags><Tag><Key>a</Key><Value>b</Value></Tag></Tags></CreateBucketConfiguration>"
        self.assert_status(send("PUT", f"/{self.bucket}-2", body=body), 200)
        self.assertEqual(self.s3.get_bucket_tagging(Bucket=f"{self.bucket}-2")["TagSet"], [{"Key": "a", "Value": "b"}])

    def test_an_expiry_rule_selects_no_more_than_it_says(self):
        tag = "<Tag><Key>a</Key><Value>b</Value></Tag>"
        for selection in [
            "<Filter><Prefix>tmp/</Prefix><And><ObjectSizeGreaterThan>1</ObjectSizeGreaterThan><ObjectSizeLessThan>99</ObjectSizeLessThan></And></Filter>",
            f"<Filter>{tag}<And><Prefix>k</Prefix><ObjectSizeLessThan>99</ObjectSizeLessThan></And></Filter>",
            "<Filter><ObjectSizeGreaterThan>99</ObjectSizeGreaterThan><And><Prefix>k</Prefix></And></Filter>",
            "<Prefix>tmp/</Prefix><Filter></Filter>", "<Prefix></Prefix><Filter><Prefix>tmp/</Prefix></Filter>",
            "<Filter><Prefix>tmp/</Prefix><Prefix></Prefix></Filter>", "<Filter><prefix>tmp/</prefix></Filter>", "<Filter>tmp/</Filter>",
            "<Filter><Prefix><![CDATA[tmp/]]></Prefix></Filter>", "<Filter><Prefix>k<!-- note -->eep/</Prefix></Filter>",
            "<Filter><Prefix> </Prefix></Filter>", "<Fliter><Prefix>tmp/</Prefix></Fliter>",
        ]:
            with self.subTest(selection):
                self.s3.delete_bucket_lifecycle(Bucket=self.bucket)
                self.assert_status(send_xml("PUT", f"/{self.bucket}?lifecycle=", rules(selection)), 200, 400)
                self.assertNotIn("Expiration", self.put())

    def test_terraform_finds_what_it_waits_for(self):
        name, target = "x-amz-transition-default-minimum-object-size", f"/{self.bucket}?lifecycle="
        for value, status in [("all_storage_classes_128K", 200), ("varies_by_storage_class", 501)]:
            self.assert_status(send_xml("PUT", target, rules("<Filter/>"), {name: value}), status)
            self.assertEqual(send("GET", target).headers[name], "all_storage_classes_128K")
        self.allow_locks()
        error = self.refused("InvalidBucketState", 409, self.s3.put_bucket_versioning, VersioningConfiguration={"Status": "Suspended"})
        self.assertIn("An Object Lock configuration is present on this bucket, so the versioning state cannot be changed", error["Error"]["Message"])


class Checksums(Case):
    def begin(self, **headers):
        answer = send("POST", self.path, {f"x-amz-checksum-{name}": value for name, value in headers.items()}, query="uploads=")
        return f"{self.path}?uploadId={re.search('<UploadId>(.*?)<', answer.body.decode())[1]}"

    def test_each_body_is_compared_with_each_checksum(self):
        self.put()
        bucket = f"/{self.bucket}"
        calls = [
            ("PUT", self.path, b"other"), ("PUT", f"{self.begin()}&partNumber=1", b"part"),
            ("POST", f"{bucket}?delete=", b"<Delete><Object><Key>k</Key></Object></Delete>"),
            ("PUT", f"{self.path}?tagging=", TAGGING), ("PUT", f"{bucket}?tagging=", TAGGING), ("PUT", f"{bucket}?lifecycle=", rules("<Filter/>")),
            ("PUT", f"{bucket}?versioning=", b"<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>"),
        ]
        wrong = [{"Content-MD5": zeros(16)}, {"x-amz-content-sha256": "0" * 64}]
        wrong += [{f"x-amz-checksum-{name}": zeros(count)} for name, count in DIGEST_BYTES.items()]
        for (method, target, body), headers in itertools.product(calls, wrong):
            with self.subTest(target=target, headers=headers):
                self.assert_status(send_xml(method, target, body, headers), 400, 501)
        self.assertEqual((self.get(), self.tags()), (b"bytes", {}))

    def test_a_completion_is_compared_with_its_parts(self):
        right, full = crc32(b"part"), {"x-amz-checksum-type": "FULL_OBJECT"}
        of_parts = crc32(base64.b64decode(right))
        for kind, whole, headers, listed in [
            ("COMPOSITE", f"{of_parts}-1", {}, zeros(4)), ("COMPOSITE", of_parts, {"x-amz-checksum-crc32": f"{zeros(4)}-1"}, right),
            ("COMPOSITE", of_parts, {"x-amz-mp-object-size": "5"}, right), ("COMPOSITE", of_parts, full, right),
            ("FULL_OBJECT", right, {**full, "x-amz-checksum-crc32": zeros(4)}, right), ("FULL_OBJECT", right, {"x-amz-checksum-sha256": zeros(32)}, right),
        ]:
            with self.subTest(kind=kind, headers=headers, listed=listed):
                target = self.begin(algorithm="CRC32", type=kind)
                etag = send("PUT", f"{target}&partNumber=1", {"x-amz-checksum-crc32": right}, b"part").headers["ETag"]
                part = "<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>%s</ETag><ChecksumCRC32>%s</ChecksumCRC32></Part></CompleteMultipartUpload>"
                self.assert_status(send("POST", target, headers, (part % (etag, listed)).encode()), 400)
                # The refusal has left the upload as it was.
                headers = {"x-amz-checksum-crc32": whole, "x-amz-checksum-type": kind, "x-amz-mp-object-size": "4"}
                self.assertEqual(send("POST", target, headers, (part % (etag, right)).encode()).outcome, (200, None))


class Xml(Case):
    def delete(self, objects, prolog=""):
        return send_xml("POST", f"/{self.bucket}?delete=", f"{prolog}<Delete>{objects}</Delete>".encode())

    def test_each_notation_names_the_same_key(self):
        bystanders = ["a", "ab", "b"]
        for key in bystanders:
            self.put(key)
        for key, written in [
            ("a&b", "a&amp;b"), ("a<b", "<![CDATA[a<b]]>"), ("a-b", "a<![CDATA[-]]>b"), ("aéb", "a&#233;b"), ("a😀", "a&#x1F600;"), ("a\rb", "a&#13;b"),
            ("a\x03b", "a&#x3;b"), (" a ", " a "), ("ac", "a<!-- note -->c"), ("a&amp;", "<![CDATA[a&amp;]]>"),
        ]:
            with self.subTest(written):
                self.put(key)
                self.assert_status(self.delete(f"<Object><Key>{written}</Key></Object>"), 200)
                self.assertEqual(self.keys(), bystanders)

    def test_doubtful_documents_delete_nothing(self):
        self.put()
        for prolog, objects in [
            ("", "<Object><Key>k</Key><VersionID>1</VersionID></Object>"), ("", "<Object><Key>other</Key><Key>k</Key></Object>"),
            ("", "<Object><Key>k<b/>2</Key></Object>"), ("", "<Object><Key>k&unknown;</Key></Object>"), ("", "<Object><Key>k</Key>"),
            ("", "<Object><Key>k</Key></Object></Delete><Delete>"), ("", "<Object><Key>k</Key></Object>" * 1001),
            ('<!DOCTYPE Delete [<!ENTITY name "k">]>', "<Object><Key>&name;</Key></Object>"),
        ]:
            with self.subTest(objects[:80]):
                self.assert_status(self.delete(objects, prolog), 400)
                self.assertEqual(self.keys(), ["k"])

    def test_deep_nesting_is_refused(self):
        nested = "<a>" * 100_000 + "</a>" * 100_000
        for method, name, root in [("POST", "delete", "Delete"), ("PUT", "lifecycle", "LifecycleConfiguration"), ("PUT", "cors", "CORSConfiguration")]:
            self.assert_status(send_xml(method, f"/{self.bucket}?{name}=", f"<{root}>{nested}</{root}>".encode()), 400)
        self.put()

    def test_the_largest_valid_list_of_keys_is_accepted(self):
        objects = "".join(f"<Object><Key>{number:04}{'&amp;' * 1020}</Key></Object>" for number in range(1000))
        self.assertEqual(self.assert_status(self.delete(objects), 200).body.count(b"<Deleted>"), 1000)

    def test_stored_text_can_be_read_again(self):
        self.put()
        for text in ["&#x3;", "&#13;", "é&lt;", "&#xFFFF;"]:
            for target, body in [
                (f"{self.path}?tagging=", TAGGING.replace(b">b<", f">{text}<".encode())),
                (f"/{self.bucket}?lifecycle=", rules("<Filter/>").replace(b">r<", f">{text}<".encode())),
            ]:
                with self.subTest(target=target, text=text):
                    if self.assert_status(send_xml("PUT", target, body), 200, 400).status == 200:
                        self.assert_status(send("GET", target), 200)
                    for method in ["GET", "HEAD", "PUT"]:
                        self.assert_status(send(method, self.path), 200)
