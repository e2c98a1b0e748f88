"""What went wrong between S3 clients and other stores, as requests and the answers that they should have.

    cd tests/s3 && ENDPOINT=http://127.0.0.1:9000 ACCESS_KEY=… SECRET_KEY=… python3 -m unittest cases programs

The tenant has a bucket `full` with a quota of 1 MB, and its bucket `website` is public.
"""

import base64
import concurrent.futures
import hashlib
import http.client
import urllib.parse
import zlib

from gateway import ENDPOINT, MIB, Case, client, send


def framed(data, trailer=None):
    """One chunk, and a checksum behind it, as new SDKs send them over HTTPS."""
    checksum = trailer or base64.b64encode(zlib.crc32(data).to_bytes(4, "big")).decode()
    return b"%x\r\n%s\r\n0\r\nx-amz-checksum-crc32:%s\r\n\r\n" % (len(data), data, checksum.encode())


def unsigned(method, path):
    """Sends a request without a signature."""
    connection = http.client.HTTPConnection(urllib.parse.urlsplit(ENDPOINT).netloc, timeout=60)
    connection.request(method, path)
    answer = connection.getresponse()
    return answer.status, answer.headers, answer.read()


class Cases(Case):
    def put_framed(self, encoding, data=b"hello world", trailer=None, query=""):
        headers = {
            "Content-Encoding": encoding,
            "x-amz-decoded-content-length": str(len(data)),
            "x-amz-content-sha256": "STREAMING-UNSIGNED-PAYLOAD-TRAILER",
            "x-amz-trailer": "x-amz-checksum-crc32",
        }
        return send("PUT", f"/{self.bucket}/k", headers, framed(data, trailer), query)

    def test_frames_are_no_part_of_objects(self):
        self.assertEqual(self.put_framed("aws-chunked")[0], 200)
        found = self.s3.get_object(Bucket=self.bucket, Key="k")
        self.assertEqual((found["Body"].read(), found.get("ContentEncoding")), (b"hello world", None))
        self.assertEqual(self.put_framed("gzip,aws-chunked")[0], 200)
        self.assertEqual(self.s3.head_object(Bucket=self.bucket, Key="k")["ContentEncoding"], "gzip")
        upload = self.s3.create_multipart_upload(Bucket=self.bucket, Key="k")["UploadId"]
        status, headers, _ = self.put_framed("aws-chunked", b"a part", query=f"partNumber=1&uploadId={upload}")
        self.assertEqual((status, headers["ETag"]), (200, f'"{hashlib.md5(b"a part").hexdigest()}"'))

    def test_wrong_checksums_change_nothing(self):
        self.put(body=b"before")
        status, _, text = self.put_framed("aws-chunked", trailer="AAAAAA==")
        self.assertEqual((status, b"BadDigest" in text), (400, True))
        self.refused("BadDigest", 400, self.s3.put_object, Key="k", Body=b"x", ContentMD5=base64.b64encode(bytes(16)).decode())
        self.assertEqual(self.get(), b"before")

    def test_lists_of_keys_to_delete_have_some_checksum(self):
        body = b"<Delete><Object><Key>k</Key></Object></Delete>"
        checksums = {
            "x-amz-checksum-crc32": zlib.crc32(body).to_bytes(4, "big"),
            "Content-MD5": hashlib.md5(body).digest(),
        }
        for name, value in checksums.items():
            self.put()
            headers = {name: base64.b64encode(value).decode()}
            self.assertEqual(send("POST", f"/{self.bucket}", headers, body, "delete=")[0], 200, name)
            self.refused("NoSuchKey", 404, self.s3.get_object, Key="k")
        status, _, text = send("POST", f"/{self.bucket}", {}, body, "delete=")
        self.assertEqual((status, b"InvalidRequest" in text), (400, True))

    def test_listings_end_only_at_the_end(self):
        names = [f"a/{number:04}-{number % 7}" for number in range(1200)]
        with concurrent.futures.ThreadPoolExecutor(8) as pool:
            list(pool.map(lambda name: self.put(name, b""), names))
        for start in range(0, 1200, 1000):
            gone = [{"Key": name} for name in names[start : start + 1000] if int(name[2:6]) % 8 == 0]
            self.s3.delete_objects(Bucket=self.bucket, Delete={"Objects": gone})
        expected = [name for name in names if int(name[2:6]) % 8]
        page = self.s3.list_objects_v2(Bucket=self.bucket, MaxKeys=5000)
        self.assertEqual((page["KeyCount"], page["IsTruncated"]), (1000, True))
        for call, size in [("list_objects_v2", 1000), ("list_objects", 333)]:
            pages = self.s3.get_paginator(call).paginate(Bucket=self.bucket, PaginationConfig={"PageSize": size})
            self.assertEqual([found["Key"] for page in pages for found in page["Contents"]], expected, call)
        pages = self.s3.get_paginator("list_objects_v2").paginate(
            Bucket=self.bucket, Delimiter="-", PaginationConfig={"PageSize": 100}
        )
        folded = [found["Prefix"] for page in pages for found in page["CommonPrefixes"]]
        self.assertEqual(folded, [name[:7] for name in expected])

    def test_versions_are_listed_once_each(self):
        enabled = {"Status": "Enabled"}
        self.s3.put_bucket_versioning(Bucket=self.bucket, VersioningConfiguration=enabled)
        made = {(key, self.put(key, b"%d" % number)["VersionId"]) for number in range(40) for key in "abc"}
        marker = self.s3.delete_object(Bucket=self.bucket, Key="b")
        self.assertTrue(marker["DeleteMarker"])
        pages = list(
            self.s3.get_paginator("list_object_versions").paginate(Bucket=self.bucket, PaginationConfig={"PageSize": 50})
        )
        self.assertEqual(len(pages), 3)
        found = [(version["Key"], version["VersionId"]) for page in pages for version in page.get("Versions", [])]
        self.assertEqual((set(found), len(found)), (made, len(made)))
        answer = self.refused("NoSuchKey", 404, self.s3.get_object, Key="b")
        self.assertEqual(answer["ResponseMetadata"]["HTTPHeaders"]["x-amz-delete-marker"], "true")
        self.s3.delete_object(Bucket=self.bucket, Key="b", VersionId=marker["VersionId"])
        self.assertEqual(self.get("b"), b"39")

    def test_conditions_decide_who_is_first(self):
        for key in ["lock", "versioned-lock"]:
            with concurrent.futures.ThreadPoolExecutor(4) as pool:
                headers = {"If-None-Match": "*"}
                tries = pool.map(lambda who: send("PUT", f"/{self.bucket}/{key}", headers, b"%d" % who)[0], range(4))
                self.assertEqual(sorted(tries), [200, 412, 412, 412])
            enabled = {"Status": "Enabled"}
            self.s3.put_bucket_versioning(Bucket=self.bucket, VersioningConfiguration=enabled)
        wrong = {"If-Match": f'"{"0" * 32}"'}
        self.assertEqual(send("PUT", f"/{self.bucket}/none", wrong, b"x")[0], 404)
        self.assertEqual(send("PUT", f"/{self.bucket}/lock", wrong, b"x")[0], 412)

    def test_signatures_cover_the_host(self):
        status, _, text = send("GET", f"/{self.bucket}", host="s3.example:8443")
        self.assertEqual((status, b"SignatureDoesNotMatch" in text), (403, True))

    def test_keys_of_all_kinds(self):
        for key in ["a+b/c d%2Fe//ü", "x/", "a&b=c?d#e", "日本語", "' \"<>"]:
            self.put(key, key.encode())
            self.assertEqual(self.get(key), key.encode())
            self.s3.copy_object(Bucket=self.bucket, Key=f"{key}.2", CopySource={"Bucket": self.bucket, "Key": key})
            listed = self.s3.list_objects_v2(Bucket=self.bucket, EncodingType="url")["Contents"]
            self.assertEqual([urllib.parse.unquote(found["Key"]) for found in listed], [key, f"{key}.2"])
            listed = self.s3.list_objects_v2(Bucket=self.bucket)["Contents"]
            self.assertEqual([found["Key"] for found in listed], [key, f"{key}.2"])
            for name in [key, f"{key}.2"]:
                self.s3.delete_object(Bucket=self.bucket, Key=name)
        self.put("a+b", b"plus")
        for path in ["a+b", "a%2Bb"]:
            self.assertEqual(send("GET", f"/{self.bucket}/{path}")[2], b"plus", path)

    def test_uploads_forgive_repetition(self):
        upload = self.s3.create_multipart_upload(Bucket=self.bucket, Key="k")["UploadId"]
        named = {"Bucket": self.bucket, "Key": "k", "UploadId": upload}
        tags = {}
        for number, letter in [(7, b"x"), (7, b"y"), (9, b"z"), (7, b"a")]:
            part = self.s3.upload_part(PartNumber=number, Body=letter * 5 * MIB, **named)
            tags.setdefault(number, []).append(part["ETag"])
        parts = self.s3.list_parts(**named)["Parts"]
        self.assertEqual([(part["PartNumber"], part["Size"]) for part in parts], [(7, 5 * MIB), (9, 5 * MIB)])
        listed = self.s3.list_multipart_uploads(Bucket=self.bucket, Prefix="k")["Uploads"]
        self.assertEqual([found["UploadId"] for found in listed], [upload])
        old = [{"PartNumber": 7, "ETag": tags[7][0]}, {"PartNumber": 9, "ETag": tags[9][0]}]
        arguments = {"Key": "k", "UploadId": upload}
        self.refused("InvalidPart", 400, self.s3.complete_multipart_upload, MultipartUpload={"Parts": old}, **arguments)
        new = [{"PartNumber": 7, "ETag": tags[7][-1]}, old[1]]
        made = [self.s3.complete_multipart_upload(MultipartUpload={"Parts": new}, **named)["ETag"] for _ in range(2)]
        digests = b"".join(hashlib.md5(letter * 5 * MIB).digest() for letter in [b"a", b"z"])
        self.assertEqual(made, [f'"{hashlib.md5(digests).hexdigest()}-2"'] * 2)
        self.assertEqual(self.get(Range="bytes=5242878-5242881"), b"aazz")
        self.assertEqual(self.get(PartNumber=2), b"z" * 5 * MIB)

    def test_headers_without_meaning_are_no_errors(self):
        for headers in [{"x-amz-tagging": ""}, {"x-amz-sdk-checksum-algorithm": "CRC32"}, {"x-amz-new": "1"}]:
            self.assertEqual(send("PUT", f"/{self.bucket}/k", headers, b"x")[0], 200, headers)
        for headers in [{"x-amz-server-side-encryption": "aws:kms"}, {"x-amz-object-lock-mode": "GOVERNANCE"}]:
            self.assertIn(send("PUT", f"/{self.bucket}/k", headers, b"x")[0], [400, 501], headers)

    def test_etags_are_md5s(self):
        digest = f'"{hashlib.md5(b"bytes").hexdigest()}"'
        self.assertEqual(self.put()["ETag"], digest)
        for version in ["s3", "s3v4"]:
            signer = client(signature_version=version)
            url = signer.generate_presigned_url("put_object", {"Bucket": self.bucket, "Key": "p"})
            address = urllib.parse.urlsplit(url)
            connection = http.client.HTTPConnection(address.netloc)
            connection.request("PUT", f"{address.path}?{address.query}", b"bytes")
            answer = connection.getresponse()
            self.assertEqual((answer.status, answer.headers["ETag"]), (200, digest), version)

    def test_lengths(self):
        headers = {
            "x-amz-decoded-content-length": "5",
            "Content-Encoding": "aws-chunked",
            "x-amz-content-sha256": "STREAMING-UNSIGNED-PAYLOAD-TRAILER",
            "x-amz-trailer": "x-amz-checksum-crc32",
        }
        self.assertEqual(send("PUT", f"/{self.bucket}/k", headers, framed(b"bytes"), chunked=True)[0], 200)
        self.assertEqual(self.get(), b"bytes")
        status, _, text = send("PUT", f"/{self.bucket}/k", {}, b"bytes", chunked=True)
        self.assertEqual((status, b"MissingContentLength" in text), (411, True))

    def test_buckets_without_versions_answer_for_them(self):
        self.put()
        self.assertNotIn("Status", self.s3.get_bucket_versioning(Bucket=self.bucket))
        versions = self.s3.list_object_versions(Bucket=self.bucket)["Versions"]
        self.assertEqual([(found["VersionId"], found["IsLatest"]) for found in versions], [("null", True)])
        self.refused("ObjectLockConfigurationNotFoundError", 404, self.s3.get_object_lock_configuration)

    def test_tags_change_nothing_else(self):
        enabled = {"Status": "Enabled"}
        self.s3.put_bucket_versioning(Bucket=self.bucket, VersioningConfiguration=enabled)
        before = self.put(Tagging="a=1&b=%26")
        tags = {"TagSet": [{"Key": "c", "Value": "2"}]}
        self.s3.put_object_tagging(Bucket=self.bucket, Key="k", Tagging=tags)
        self.assertEqual(self.s3.get_object_tagging(Bucket=self.bucket, Key="k")["TagSet"], tags["TagSet"])
        self.assertEqual(self.s3.head_object(Bucket=self.bucket, Key="k")["VersionId"], before["VersionId"])
        self.s3.put_bucket_tagging(Bucket=self.bucket, Tagging=tags)
        self.assertEqual(self.s3.get_bucket_tagging(Bucket=self.bucket)["TagSet"], tags["TagSet"])

    def test_browsers_may_ask(self):
        page, other = "https://www.dijon.example", "https://beaune.example"
        rule = {"AllowedOrigins": [page], "AllowedMethods": ["PUT", "GET"], "AllowedHeaders": ["*"], "ExposeHeaders": ["ETag"]}
        self.s3.put_bucket_cors(Bucket=self.bucket, CORSConfiguration={"CORSRules": [rule]})
        self.assertEqual(self.s3.get_bucket_cors(Bucket=self.bucket)["CORSRules"], [rule])

        def ask(method, origin, path=f"/{self.bucket}/k", **headers):
            connection = http.client.HTTPConnection(urllib.parse.urlsplit(ENDPOINT).netloc, timeout=60)
            connection.request(method, path, headers={"Origin": origin, **headers})
            answer = connection.getresponse()
            return answer.status, answer.headers["Access-Control-Allow-Origin"], answer.headers

        wanted = {"Access-Control-Request-Method": "PUT", "Access-Control-Request-Headers": "authorization"}
        status, allowed, headers = ask("OPTIONS", page, **wanted)
        self.assertEqual((status, allowed, headers["Access-Control-Allow-Headers"]), (200, page, "authorization"))
        self.assertIn("Origin", headers["Vary"])
        self.assertEqual(ask("OPTIONS", other, **wanted)[:2], (403, None))
        url = client().generate_presigned_url("get_object", {"Bucket": self.bucket, "Key": "k"})
        path = url.removeprefix(ENDPOINT)
        self.assertEqual(ask("GET", page, path)[:2], (404, page))
        self.assertEqual(ask("GET", other, path)[:2], (404, None))

    def test_unsigned_requests_read_public_buckets_alone(self):
        try:
            self.s3.create_bucket(Bucket="website")
        except self.s3.exceptions.BucketAlreadyOwnedByYou:
            pass
        for bucket, expected in [("website", 200), (self.bucket, 403)]:
            self.s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
            version = self.s3.put_object(Bucket=bucket, Key="k", Body=b"confidential")["VersionId"]
            self.s3.put_object(Bucket=bucket, Key="k", Body=b"page")
            older = f"/k?versionId={version}"
            for method, path, status in [
                ("GET", "/k", expected), ("HEAD", "/k", expected), ("GET", older, 403), ("HEAD", older, 403),
                ("GET", "/", 403), ("GET", "/?versions", 403), ("PUT", "/k", 403), ("DELETE", "/k", 403),
            ]:
                self.assertEqual(unsigned(method, f"/{bucket}{path}")[0], status, (method, bucket, path))

    def test_tenants_can_forbid_what_is_public(self):
        self.test_unsigned_requests_read_public_buckets_alone()
        block = {"IgnorePublicAcls": True, "BlockPublicAcls": False, "BlockPublicPolicy": False, "RestrictPublicBuckets": False}
        self.s3.put_public_access_block(Bucket="website", PublicAccessBlockConfiguration=block)
        self.assertEqual(self.s3.get_public_access_block(Bucket="website")["PublicAccessBlockConfiguration"], block)
        self.assertEqual(unsigned("GET", "/website/k")[0], 403)
        self.s3.delete_public_access_block(Bucket="website")
        self.assertEqual(unsigned("GET", "/website/k")[0], 200)

    def test_encrypted_objects_need_their_key(self):
        key, other = ({"SSECustomerAlgorithm": "AES256", "SSECustomerKey": byte * 32} for byte in "ab")
        data = bytes(range(256)) * 30
        self.put(body=data, **key)
        self.assertEqual(self.get(**key), data)
        self.assertEqual(self.get(Range="bytes=1001-1040", **key), data[1001:1041])
        for wrong in [{}, other]:
            self.refused("InvalidRequest", 400, self.s3.get_object, Key="k", **wrong)
        # What is no secret can be had without the key.
        self.s3.get_object_tagging(Bucket=self.bucket, Key="k")
        source = {"CopySource": f"{self.bucket}/k", **{f"CopySource{name}": value for name, value in key.items()}}
        told = self.s3.copy_object(Bucket=self.bucket, Key="copy", ServerSideEncryption="AES256", **source)
        self.assertEqual(told["ServerSideEncryption"], "AES256")
        self.assertEqual(self.get("copy"), data)
        self.refused("NotImplemented", 501, self.s3.put_object, Key="k", ServerSideEncryption="aws:kms")

    def test_encrypted_parts_are_read_across_their_ends(self):
        rule = {"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "AES256"}}
        self.s3.put_bucket_encryption(Bucket=self.bucket, ServerSideEncryptionConfiguration={"Rules": [rule]})
        named = {"Bucket": self.bucket, "Key": "k"}
        upload = self.s3.create_multipart_upload(**named)
        self.assertEqual(upload["ServerSideEncryption"], "AES256")
        named["UploadId"] = upload["UploadId"]
        bodies = [b"a" * 5 * MIB, b"b" * 5 * MIB, b"c" * 100]
        sent = [self.s3.upload_part(PartNumber=3 * place + 1, Body=body, **named) for place, body in enumerate(bodies)]
        parts = [{"PartNumber": 3 * place + 1, "ETag": part["ETag"]} for place, part in enumerate(sent)]
        self.s3.complete_multipart_upload(MultipartUpload={"Parts": parts}, **named)
        data = b"".join(bodies)
        self.assertEqual(self.get(), data)
        for first, last in [(5 * MIB - 7, 5 * MIB + 8), (10 * MIB - 1, 10 * MIB + 99), (3, 3)]:
            self.assertEqual(self.get(Range=f"bytes={first}-{last}"), data[first:last + 1])

    def test_errors_name_the_request(self):
        status, headers, text = unsigned("GET", f"/{self.bucket}/k")
        self.assertIn(f"<RequestId>{headers['x-amz-request-id']}</RequestId>".encode(), text)

    def test_full_buckets_refuse_before_the_body(self):
        self.bucket = "full"
        self.put(body=bytes(900_000))
        self.refused("QuotaExceeded", 403, self.s3.put_object, Key="other", Body=bytes(200_000))
        self.put(body=bytes(950_000))
        url = client().generate_presigned_url("put_object", {"Bucket": "full", "Key": "large"})
        connection = http.client.HTTPConnection(urllib.parse.urlsplit(ENDPOINT).netloc, timeout=60)
        connection.putrequest("PUT", url.removeprefix(ENDPOINT))
        connection.putheader("Content-Length", str(100 * MIB))
        connection.putheader("Expect", "100-continue")
        connection.endheaders()
        # Not a byte of the body was sent.
        self.assertIn(b"403 Forbidden", connection.sock.recv(1000))
        self.s3.delete_object(Bucket="full", Key="k")

    def test_expiry_rules_come_back(self):
        rules = [
            {"ID": "a", "Status": "Enabled", "Filter": {"Prefix": "logs/"}, "Expiration": {"Days": 30}},
            {"ID": "b", "Status": "Disabled", "Prefix": "", "NoncurrentVersionExpiration": {"NoncurrentDays": 7}},
        ]
        configuration = {"Rules": rules}
        self.s3.put_bucket_lifecycle_configuration(Bucket=self.bucket, LifecycleConfiguration=configuration)
        found = self.s3.get_bucket_lifecycle_configuration(Bucket=self.bucket)["Rules"]
        self.assertEqual(found, rules)
        told = self.put("logs/a")["Expiration"]
        self.assertRegex(told, r'^expiry-date="\w{3}, .* GMT", rule-id="a"$')
        self.assertEqual(self.s3.head_object(Bucket=self.bucket, Key="logs/a")["Expiration"], told)
        self.assertNotIn("Expiration", self.put("other"))
        self.s3.delete_bucket_lifecycle(Bucket=self.bucket)
        self.refused("NoSuchLifecycleConfiguration", 404, self.s3.get_bucket_lifecycle_configuration)

