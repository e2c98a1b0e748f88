"""A form stores what its policy allows, and tells the page about it."""

import hashlib
import urllib.parse

from gateway import FORM, MIB, Case, exchange, form_body, form_fields


class Forms(Case):
    def post(self, fields, data=b"bytes", conditions=None, after=None, chunked=False, filename="file.txt", **signing):
        body = form_body(form_fields(self.bucket, {"key": "k", **fields}, conditions, **signing), data, after, filename)
        return exchange("POST", f"/{self.bucket}", FORM, body, chunked)

    def test_the_answer_names_the_object(self):
        self.set_versioning()
        etag = f'"{hashlib.md5(b"bytes").hexdigest()}"'
        for fields, status in [({}, 204), ({"success_action_status": "200"}, 200), ({"success_action_status": "201"}, 201)]:
            answer = self.assert_status(self.post({"key": "é &.txt", **fields}), status)
            version = self.s3.head_object(Bucket=self.bucket, Key="é &.txt")["VersionId"]
            self.assertEqual((answer.headers["ETag"], answer.headers["x-amz-version-id"]), (etag, version))
            self.assertEqual(urllib.parse.unquote(urllib.parse.urlsplit(answer.headers["Location"]).path), f"/{self.bucket}/é &.txt")
        self.assertIn("<Key>é &amp;.txt</Key>".encode(), answer.body)
        moved = self.assert_status(self.post({"success_action_redirect": "https://www.example.org/done?a=1"}), 303)
        query = dict(urllib.parse.parse_qsl(urllib.parse.urlsplit(moved.headers["Location"]).query))
        self.assertEqual(query, {"a": "1", "bucket": self.bucket, "key": "k", "etag": etag})

    def test_the_name_of_the_file_can_be_part_of_the_key(self):
        self.assert_status(self.post({"key": "in/${filename}"}, conditions=[["starts-with", "$key", "in/"]], filename="Délibération.pdf"), 204)
        self.assertEqual(self.keys(), ["in/Délibération.pdf"])

    def test_fields_after_the_file_change_nothing(self):
        for chunked in [False, True]:
            self.assert_status(self.post({}, after={"key": "other", "x-amz-meta-late": "1", "submit": "Envoyer"}, chunked=chunked), 204)
            self.assertEqual((self.keys(), self.get(), self.s3.head_object(Bucket=self.bucket, Key="k")["Metadata"]), (["k"], b"bytes", {}))

    def test_a_file_may_look_like_the_end_of_the_form(self):
        data = b"\r\n--boundary-of-the-for\r\n--\r\n" * (MIB // 10)
        for chunked in [False, True]:
            self.assert_status(self.post({}, data, chunked=chunked), 204)
            self.assertTrue(self.get() == data)

    def test_the_size_is_within_the_range_of_the_policy(self):
        conditions = [{"key": "k"}, ["content-length-range", 5, 100_000]]
        for chunked in [False, True]:
            for size, outcome in [(5, (204, None)), (100_000, (204, None)), (4, (400, "EntityTooSmall")), (100_001, (400, "EntityTooLarge"))]:
                with self.subTest(size=size, chunked=chunked):
                    self.assertEqual(self.post({}, bytes(size), conditions, chunked=chunked).outcome, outcome)
            self.assertEqual(len(self.get()), 100_000)

    def test_a_form_that_breaks_its_policy_stores_nothing(self):
        key = {"key": "k"}
        for fields, conditions in [
            ({}, [{"key": "other"}]), ({}, [["eq", "$key", "K"]]), ({}, [["starts-with", "$key", "in/"]]), ({}, []),
            ({}, [key, {"bucket": "other"}]), ({}, [key, {"x-amz-meta-needed": "1"}]), ({}, [key, ["unheard-of", "$key", "k"]]),
            ({"x-amz-meta-more": "1"}, [key]), ({"x-amz-storage-class": "STANDARD_IA"}, [key]), ({"success_action_redirect": "https://example.org"}, [key]),
            ({"Content-Type": "text/html"}, [key, ["starts-with", "$Content-Type", "image/"]]),
            ({"Content-Type": "image/png,text/html"}, [key, ["starts-with", "$Content-Type", "image/"]]),
            ({"KEY": "other"}, [key]), ({"key": "other", "Key": "k"}, [key]),
        ]:
            with self.subTest(fields=fields, conditions=conditions):
                self.assert_status(self.post(fields, conditions=conditions), 400, 403)
        self.assertEqual(self.keys(), [])

    def test_a_form_is_for_one_bucket(self):
        fields = form_fields("other", {"key": "k"})
        for more in [{}, {"bucket": "other"}]:
            self.assert_status(exchange("POST", f"/{self.bucket}", FORM, form_body({**fields, **more}, b"bytes")), 400, 403)
        self.assertEqual(self.keys(), [])

    def test_unsigned_headers_of_a_form_set_nothing(self):
        self.allow_locks()
        headers = {**FORM, "x-amz-object-lock-legal-hold": "ON", "x-amz-meta-added": "1"}
        answer = exchange("POST", f"/{self.bucket}?x-amz-meta-query=1", headers, form_body(form_fields(self.bucket, {"key": "k"}), b"bytes"))
        if self.assert_status(answer, 204, 400, 403).status == 204:
            found = self.s3.head_object(Bucket=self.bucket, Key="k")
            self.assertEqual((found["Metadata"], found.get("ObjectLockLegalHoldStatus", "OFF")), ({}, "OFF"))

    def test_the_policy_alone_says_how_long_a_form_is_valid(self):
        self.assert_status(self.post({}, age_s=2 * 86400), 204)
        self.assert_status(self.post({}, age_s=60, valid_s=-5), 403)

    def test_forms_of_boto3_work(self):
        """They have a signature of version 2."""
        fields = self.s3.generate_presigned_post(self.bucket, "k")["fields"]
        self.assert_status(exchange("POST", f"/{self.bucket}", FORM, form_body({**fields, "key": "other"}, b"bytes")), 403)
        self.assert_status(exchange("POST", f"/{self.bucket}", FORM, form_body(fields, b"bytes")), 204)
        self.assertEqual(self.keys(), ["k"])

    def test_fields_have_a_limit(self):
        self.assert_status(self.post({"x-ignore-padding": "x" * 2 * MIB}, conditions=[{"key": "k"}]), 400)
