"""Clients work as they are: with any region, with the options that they read back, and with the calls of Veeam."""

import hashlib
import hmac
import time
import urllib.parse

from gateway import ENDPOINT, KEY, Case, client, crc32, exchange, new_key, new_tenant, operator, send, signed

SOSAPI = ".system-d26a9498-cb7c-4a87-a44a-8ae204f5ba6c"


class Habits(Case):
    def test_any_region_signs_each_kind_of_request(self):
        for region in ["US", "GRA", "fr_par"]:
            self.assert_status(send("PUT", self.path, body=region.encode(), region=region), 200)
            self.assert_status(send("POST", self.path, query="uploads=", region=region), 200)
            self.assertEqual(send("GET", self.path, region=region, key=(KEY[0], "wrong")).outcome, (403, "SignatureDoesNotMatch"))
            headers = {
                "x-amz-content-sha256": "STREAMING-UNSIGNED-PAYLOAD-TRAILER", "x-amz-decoded-content-length": "6",
                "Content-Encoding": "aws-chunked", "x-amz-trailer": "x-amz-checksum-crc32",
            }
            for sent, status in [(b"chunks", 200), (b"CHUNKS", 400)]:
                body = b"6\r\n%s\r\n0\r\nx-amz-checksum-crc32:%s\r\n\r\n" % (sent, crc32(b"chunks").encode())
                self.assert_status(send("PUT", self.path, headers, body, region=region), status)
            self.assertEqual(self.get(), b"chunks")

    def test_a_date_header_and_a_dropped_length_are_accepted(self):
        now, host = time.gmtime(), urllib.parse.urlsplit(ENDPOINT).netloc
        stamp = time.strftime("%Y%m%dT%H%M%SZ", now)
        for date in [stamp, time.strftime("%a, %d %b %Y %H:%M:%S GMT", now)]:
            request = f"PUT\n{self.path}\n\ndate:{date}\nhost:{host}\n\ndate;host\nUNSIGNED-PAYLOAD"
            scope, key = f"{stamp[:8]}/GRA/s3/aws4_request", f"AWS4{KEY[1]}".encode()
            for step in [*scope.split("/"), f"AWS4-HMAC-SHA256\n{stamp}\n{scope}\n{hashlib.sha256(request.encode()).hexdigest()}"]:
                key = hmac.digest(key, step.encode(), "sha256")
            authorization = f"AWS4-HMAC-SHA256 Credential={KEY[0]}/{scope}, SignedHeaders=date;host, Signature={key.hex()}"
            headers = {"Date": date, "Authorization": authorization, "x-amz-content-sha256": "UNSIGNED-PAYLOAD"}
            self.assert_status(exchange("PUT", self.path, headers, b"bytes"), 200)
        headers = signed("DELETE", self.path, {"Content-Length": "0"})
        del headers["Content-Length"]
        self.assert_status(exchange("DELETE", self.path, headers), 204)

    def test_settings_read_back_as_they_were_put(self):
        place = {"Bucket": f"{self.bucket}-gra"}
        self.s3.create_bucket(**place, CreateBucketConfiguration={"LocationConstraint": "GRA"})
        self.s3.create_bucket(**place, CreateBucketConfiguration={"LocationConstraint": "other"})
        self.assertEqual(self.s3.get_bucket_location(**place)["LocationConstraint"], "GRA")
        block = dict.fromkeys(["BlockPublicAcls", "IgnorePublicAcls", "BlockPublicPolicy", "RestrictPublicBuckets"], False)
        rules = {"Rules": [{"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "AES256"}, "BucketKeyEnabled": True}]}
        for call, name, value in [("public_access_block", "PublicAccessBlockConfiguration", block), ("bucket_encryption", "ServerSideEncryptionConfiguration", rules)]:
            getattr(self.s3, f"put_{call}")(**place, **{name: value})
            self.assertEqual(getattr(self.s3, f"get_{call}")(**place)[name], value)
        versioning = {"Status": "Enabled", "MFADelete": "Disabled"}
        self.s3.put_bucket_versioning(**place, VersioningConfiguration=versioning)
        self.assertLessEqual(versioning.items(), self.s3.get_bucket_versioning(**place).items())
        for name in ["accelerate", "logging", "notification", "policyStatus", "requestPayment"]:
            self.assert_status(send("GET", f"/{self.bucket}", query=f"{name}="), 200)
        self.assert_status(send("DELETE", f"/{self.bucket}", query="policy="), 204)

    def test_no_continuation_token_looks_like_a_number(self):
        for key in ["c21998", "c21999"]:
            self.put(key)
        token = self.s3.list_objects_v2(Bucket=self.bucket, MaxKeys=1)["NextContinuationToken"]
        self.assertRaises(ValueError, float, token)
        self.assertEqual(self.s3.list_objects_v2(Bucket=self.bucket, ContinuationToken=token)["Contents"][0]["Key"], "c21999")

    def test_a_key_deletes_versions_without_configuring(self):
        self.set_versioning()
        version = self.put()["VersionId"]
        plain, pruning = (client(key=new_key("--preset", "backup", "--bucket", self.bucket, *more)) for more in [[], ["--delete-versions"]])
        self.refused("AccessDenied", 403, plain.delete_object, Key="k", VersionId=version)
        self.refused("AccessDenied", 403, pruning.delete_bucket_lifecycle)
        pruning.delete_object(Bucket=self.bucket, Key="k", VersionId=version)
        self.assertNotIn("Versions", self.s3.list_object_versions(Bucket=self.bucket))

    def test_veeam_learns_the_block_size_and_the_quota(self):
        tenant, key = new_tenant()
        for path, body in [(f"/{self.bucket}", b""), (self.path, bytes(100))]:
            self.assert_status(send("PUT", path, body=body, key=key), 200)
        narrow = new_key("--tenant", tenant, "--preset", "backup", "--bucket", self.bucket, "--prefix", "Veeam/")
        read = lambda name, method="GET": send(method, f"/{self.bucket}/{SOSAPI}/{name}.xml", key=narrow)
        self.assertRegex(read("system").body, b"<CapacityInfo>false<.*<KbBlockSize>4096<")
        operator("tenant", "quota", tenant, "--bytes", "1000")
        self.assertIn(b"<CapacityInfo>true<", read("system").body)
        self.assertIn(b"<Capacity>1000</Capacity><Available>900</Available><Used>100</Used>", read("capacity").body)
        self.assertEqual(int(read("system", "HEAD").headers["Content-Length"]), len(read("system").body))
        self.assertEqual((read("other").status, exchange("GET", f"/{self.bucket}/{SOSAPI}/system.xml").status), (403, 403))
