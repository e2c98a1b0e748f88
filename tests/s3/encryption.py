"""Clients see the plain bytes and sizes of encrypted objects, although the cluster stores a tag with each segment."""

import base64
import hashlib
import random

from gateway import MIB, Case, md5

SEGMENT = 65520
CUSTOMER = {"SSECustomerAlgorithm": "AES256", "SSECustomerKey": base64.b64encode(b"k" * 32).decode(), "SSECustomerKeyMD5": md5(b"k" * 32)}
# The arguments of a put, and those of a get.
MODES = [({"ServerSideEncryption": "AES256"}, {}), (CUSTOMER, CUSTOMER)]


class Encryption(Case):
    def compare(self, key, data, reading, borders):
        name = {"Bucket": self.bucket, "Key": key, **reading}
        self.assertTrue(self.get(key, **reading) == data)
        sizes = {
            self.s3.head_object(**name)["ContentLength"],
            self.s3.get_object_attributes(**name, ObjectAttributes=["ObjectSize"])["ObjectSize"],
            self.s3.list_objects_v2(Bucket=self.bucket, Prefix=key)["Contents"][0]["Size"],
            self.s3.list_object_versions(Bucket=self.bucket, Prefix=key)["Versions"][0]["Size"],
        }
        self.assertEqual(sizes, {len(data)})
        for first in [place for border in [*borders, len(data)] for place in [border - 1, border] if 0 <= place < len(data)]:
            self.assertEqual(self.get(key, Range=f"bytes={first}-{first + 1}", **reading), data[first : first + 2])
        self.refused("InvalidRange", 416, self.s3.get_object, Key=key, Range=f"bytes={len(data)}-", **reading)

    def test_sizes_around_segments(self):
        for writing, reading in MODES:
            for size in [0, 1, SEGMENT, SEGMENT + 1, 4 * MIB]:
                with self.subTest(size=size, mode=list(writing)):
                    data = random.randbytes(size)
                    self.assertEqual(self.put("k", data, **writing)["ETag"], f'"{hashlib.md5(data).hexdigest()}"')
                    self.compare("k", data, reading, [SEGMENT])

    def upload(self, parts, writing, reading):
        """The arguments of the completion, which has no customer's key."""
        name = {"Key": "k", "UploadId": self.s3.create_multipart_upload(Bucket=self.bucket, Key="k", **writing)["UploadId"]}
        put = lambda number: self.s3.upload_part(Bucket=self.bucket, **name, PartNumber=number, Body=parts[number], **reading)["ETag"]
        listed = [{"PartNumber": number, "ETag": put(number)} for number in parts]
        self.assertEqual([part["Size"] for part in self.s3.list_parts(Bucket=self.bucket, **name)["Parts"]], list(map(len, parts.values())))
        return {**name, "MultipartUpload": {"Parts": listed}}

    def test_parts_and_copies(self):
        for (writing, reading), last in zip(MODES * 2, [SEGMENT + 3, 1, 0]):
            parts = {2: random.randbytes(5 * MIB), 7: random.randbytes(last)}
            self.s3.complete_multipart_upload(Bucket=self.bucket, **self.upload(parts, writing, reading))
            source = {f"CopySource{name}": value for name, value in reading.items()}
            self.s3.copy_object(Bucket=self.bucket, Key="copy", CopySource=self.path, **source, **writing)
            for key in ["k", "copy"]:
                self.compare(key, parts[2] + parts[7], reading, [5 * MIB])
            self.assertTrue(self.get(PartNumber=2, **reading) == parts[7])

    def test_tags_do_not_count_towards_the_least_size_of_a_part(self):
        self.refused("EntityTooSmall", 400, self.s3.complete_multipart_upload, **self.upload({1: bytes(5 * MIB - 1), 2: b"x"}, *MODES[0]))

    def test_another_customer_key_is_refused(self):
        self.put(**CUSTOMER)
        self.refused("InvalidRequest", 400, self.s3.get_object, Key="k", SSECustomerAlgorithm="AES256", SSECustomerKey="x" * 32)
