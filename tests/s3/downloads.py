"""Ranges and conditions as RFC 9110 defines them, and the headers that browsers need."""

from gateway import FORM, Case, encoded, exchange, form_body, form_fields, presign, send

PAST, FUTURE = "Sat, 01 Jan 2000 00:00:00 GMT", "Thu, 01 Jan 2099 00:00:00 GMT"
DATA = b"0123456789"
PAGE = "https://www.example.org"


class Downloads(Case):
    def setUp(self):
        super().setUp()
        self.stale = self.put(body=b"older")["ETag"]
        self.etag = send("PUT", self.path, {"Cache-Control": "max-age=60", "Expires": FUTURE}, DATA).headers["ETag"]
        self.modified = send("HEAD", self.path).headers["Last-Modified"]

    def test_ranges(self):
        for headers, status, body in [
            ({"Range": "bytes=7-"}, 206, b"789"), ({"Range": "bytes=-2"}, 206, b"89"), ({"Range": "bytes=8-99"}, 206, b"89"),
            ({"Range": "bytes=0-1,4-5"}, 200, DATA), ({"Range": "lines=1-2"}, 200, DATA), ({"Range": "bytes=5-2"}, 200, DATA),
            ({"Range": "bytes=7-", "If-Range": self.etag}, 206, b"789"), ({"Range": "bytes=7-", "If-Range": self.stale}, 200, DATA),
            ({"Range": "bytes=7-", "If-Range": f"W/{self.etag}"}, 200, DATA), ({"Range": "bytes=7-", "If-Range": PAST}, 200, DATA),
            ({"Range": "bytes=7-", "If-Range": FUTURE}, 200, DATA), ({"Range": "bytes=99-", "If-Range": self.stale}, 200, DATA),
        ]:
            with self.subTest(headers):
                self.assertEqual(send("GET", self.path, headers)[::2], (status, body))
        beyond = self.assert_status(send("GET", self.path, {"Range": "bytes=10-"}), 416)
        self.assertEqual(beyond.headers["Content-Range"], "bytes */10")

    def test_conditions(self):
        both = f"{self.stale}, {self.etag}"
        for headers, status in [
            ({"If-Match": both}, 200), ({"If-Match": "*"}, 200), ({"If-Match": f'"a", {self.stale}'}, 412), ({"If-Match": f"W/{self.etag}"}, 412),
            ({"If-None-Match": both}, 304), ({"If-None-Match": f"W/{self.etag}"}, 304), ({"If-None-Match": f'"a", {self.stale}'}, 200),
            ({"If-Modified-Since": self.modified}, 304), ({"If-Modified-Since": PAST}, 200), ({"If-Modified-Since": "0"}, 200),
            ({"If-Unmodified-Since": PAST}, 412), ({"If-Unmodified-Since": self.modified}, 200), ({"If-Unmodified-Since": "yesterday"}, 200),
            ({"If-Unmodified-Since": "Sat Jan  1 00:00:00 2000"}, 412), ({"If-Unmodified-Since": "Saturday, 01-Jan-00 00:00:00 GMT"}, 412),
            ({"If-Match": self.etag, "If-Unmodified-Since": PAST}, 200), ({"If-None-Match": self.stale, "If-Modified-Since": self.modified}, 200),
            ({"If-None-Match": self.etag, "Range": "bytes=99-"}, 304),
        ]:
            for method in ["GET", "HEAD"]:
                with self.subTest(headers, method=method):
                    self.assert_status(send(method, self.path, headers), status)

    def test_a_put_takes_a_list_of_etags(self):
        self.assert_status(send("PUT", self.path, {"If-Match": f'"a", {self.stale}'}, b"new"), 412)
        self.assert_status(send("PUT", self.path, {"If-Match": f"{self.stale}, {self.etag}"}, b"new"), 200)

    def test_not_modified_renews_a_cache(self):
        for method in ["GET", "HEAD"]:
            found = self.assert_status(send(method, self.path, {"If-None-Match": self.etag}), 304).headers
            self.assertEqual([found[name] for name in ["ETag", "Cache-Control", "Expires"]], [self.etag, "max-age=60", FUTURE])

    def test_a_url_names_the_file(self):
        url = lambda name, version: presign("GET", f"{self.path}?{encoded({'response-content-disposition': name})}", version=version)
        name = 'attachment; filename="Délibération.pdf"'
        for version in [2, 4]:
            found = self.assert_status(exchange("GET", url(name, version)), 200).headers["Content-Disposition"]
            self.assertEqual(found.encode("latin-1").decode(), name)
            self.assertNotIn("X-Added", self.assert_status(exchange("GET", url("a\r\nX-Added: 1", version)), 200, 400).headers)

    def test_a_page_can_read_each_answer(self):
        rule = {"AllowedOrigins": [PAGE], "AllowedMethods": ["GET", "PUT", "POST"], "ExposeHeaders": ["ETag"]}
        self.s3.put_bucket_cors(Bucket=self.bucket, CORSConfiguration={"CORSRules": [rule]})
        form = lambda conditions: form_body(form_fields(self.bucket, {"key": "form"}, conditions), DATA)
        for status, method, target, headers, body in [
            (204, "POST", f"/{self.bucket}", FORM, form(None)), (400, "POST", f"/{self.bucket}", FORM, form([{"key": "form"}, ["content-length-range", 0, 1]])),
            (403, "POST", f"/{self.bucket}", FORM, form([{"key": "other"}])), (412, "PUT", presign("PUT", self.path), {"If-None-Match": "*"}, DATA),
            (304, "GET", presign("GET", self.path), {"If-None-Match": self.etag}, b""), (403, "GET", presign("GET", self.path, version=2, seconds=-5), {}, b""),
        ]:
            for origin, allowed in [(PAGE, PAGE), ("https://other.example.org", None)]:
                with self.subTest(status=status, method=method, origin=origin):
                    answer = self.assert_status(exchange(method, target, {**headers, "Origin": origin}, body), status)
                    self.assertEqual(answer.headers["Access-Control-Allow-Origin"], allowed)
