"""Each listing agrees with a model, whatever its parameters are and whatever changes between its pages.

A listing is one sequence of entries, and a page is the part of it that follows a position. The tests read the XML as it is sent, because
boto3 hides the order of elements with different names. CADOLE_LISTING_SEED is the first seed, and CADOLE_LISTING_CASES the number of seeds.
"""

import hashlib
import itertools
import math
import os
import random
import re
import typing
import unittest
import urllib.parse
import uuid
import xml.etree.ElementTree as xml

from gateway import encoded, send

FIRST_SEED = int(os.environ.get("CADOLE_LISTING_SEED", 0))
CASES = int(os.environ.get("CADOLE_LISTING_CASES", 4))
WALKS_PER_CASE = 12
COMMON = ["a", "b", "/", "-"]
# UTF-8 and UTF-16 sort the last four differently.
ODD = [" ", "+", "%2F", "&", "<", "]]>", '"', "\x03", "\t", "\r", "\n", "\r\n", "\x7f", "é", "\x85", "～", "\uffff", "😀", "\U0010ffff"]
# XML 1.0 forbids some characters even as references. For the parser, they are moved to a plane that no key uses.
SPARE_PLANE = 0xF0000


def parse(body):
    def moved(reference):
        code = int(reference[2], 16 if reference[1] else 10)
        return chr(SPARE_PLANE + code) if (code < 32 and chr(code) not in "\t\n\r") or code in [0xFFFE, 0xFFFF] else reference[0]

    root = xml.fromstring(re.sub(r"&#(x?)([0-9a-fA-F]+);", moved, body.decode()).encode())
    for element in root.iter():
        element.tag = element.tag.rpartition("}")[2]
        element.text = "".join(chr(ord(one) - SPARE_PLANE) if ord(one) >> 16 == SPARE_PLANE >> 16 else one for one in element.text or "")
    return root


def etag(body):
    return f'"{hashlib.md5(body).hexdigest()}"'


class Entry(typing.NamedTuple):
    name: str
    # The order among the entries of one name.
    rank: float
    tag: str
    fields: dict


class Listing:
    """A model of one listing. A subclass makes changes, and knows the parameters and markers of its call."""

    # The parameter and the element for the size of a page.
    size_names = ("max-keys", "MaxKeys")
    tags = ["Contents"]

    def __init__(self, test, seed):
        self.test, self.random = test, random.Random(seed)
        self.bucket = f"list-{uuid.uuid4().hex[:12]}"
        self.path = f"/{self.bucket}"
        self.letters = COMMON * 2 + self.random.sample(ODD, 4)
        self.clock = itertools.count(1)
        self.stored = []
        self.call("PUT")

    def call(self, method, key=None, query=(), body=b""):
        answer = send(method, f"/{self.bucket}" + ("" if key is None else f"/{urllib.parse.quote(key)}"), body=body, query=encoded(query))
        self.test.assertIn(answer.status, [200, 204], (method, key, query, answer.body))
        return answer

    def word(self, longest=4):
        return "".join(self.random.choices(self.letters, k=self.random.randint(1, longest)))

    def near(self):
        """A stored name, its beginning, a longer name, or an unrelated one."""
        name = self.random.choice(self.stored).name if self.stored else self.word()
        return self.random.choice([name, name, name[: self.random.randint(1, len(name))], name + self.word(1), self.word()])

    def maybe(self, **parameters):
        return {name.replace("_", "-"): value for name, value in parameters.items() if self.random.random() < 0.4}

    def filters(self):
        delimiter = self.random.choice(["/", "/", "", self.word(1), self.word(2)])
        return self.maybe(prefix=self.near()[: self.random.randint(0, 2)], delimiter=delimiter, encoding_type="url")

    def entries(self):
        return sorted(self.stored, key=lambda entry: entry[:2])

    def sequence(self, query):
        """All entries that the filters select. The order of code points is that of UTF-8."""
        prefix, delimiter, found = query.get("prefix", ""), query.get("delimiter", ""), []
        for entry in self.entries():
            if entry.name.startswith(prefix):
                if delimiter and (place := entry.name.find(delimiter, len(prefix))) >= 0:
                    entry = Entry(entry.name[: place + len(delimiter)], math.inf, "CommonPrefixes", {})
                if entry not in found[-1:]:
                    found.append(entry)
        return found

    def text(self, element, path, query):
        text = element.findtext(path) or ""
        return urllib.parse.unquote_plus(text) if "encoding-type" in query else text

    def echoed(self, page, query, **names):
        for element, parameter in names.items():
            self.test.assertEqual(self.text(page, element, query), query.get(parameter, ""), element)

    def name(self, element, query):
        return self.text(element, "Key", query)

    def is_truncated(self, page):
        return {"true": True, "false": False}[page.findtext("IsTruncated")]

    def compare(self, page, query, expected):
        found = [element for element in page.iter() if element.tag in self.tags]
        plain = [entry for entry in expected if entry.tag != "CommonPrefixes"]
        self.test.assertEqual([(one.tag, self.name(one, query)) for one in found], [(entry.tag, entry.name) for entry in plain])
        for element, entry in zip(found, plain):
            self.test.assertEqual({name: element.findtext(name) for name in entry.fields}, entry.fields, entry.name)
        folded = [self.text(element, "Prefix", query) for element in page.findall("CommonPrefixes")]
        self.test.assertEqual(folded, [entry.name for entry in expected if entry.tag == "CommonPrefixes"])

    def size(self):
        return self.random.choice([0, 1, 1, 2, 2, 3, 5, 1000, None])

    def walk(self):
        """Reads a listing to its end, from a random position."""
        query, position = self.begin()
        while True:
            size = self.size()
            asked = {**query, **({} if size is None else {self.size_names[0]: str(size)})}
            answer = send("GET", self.path, query=encoded(asked))
            rest = [entry for entry in self.sequence(query) if position is None or entry[:2] > position]
            expected = rest[:size]
            try:
                self.test.assertEqual(answer.status, 200)
                page = parse(answer.body)
                self.compare(page, query, expected)
                self.test.assertEqual(page.findtext("EncodingType"), query.get("encoding-type"))
                # An empty page has no position to go on from.
                self.test.assertEqual(self.is_truncated(page), 0 < len(expected) < len(rest))
                if self.size_names[1]:
                    self.test.assertEqual(page.findtext(self.size_names[1]), str(1000 if size is None else size))
                self.check(page, query, expected)
                if not self.is_truncated(page):
                    return
                query, position = {**query, **self.markers(page, query, expected[-1])}, expected[-1][:2]
            except (AssertionError, xml.ParseError) as error:
                raise AssertionError(f"{error}\nquery: {asked}\nanswer: {answer.body}\nmodel: {self.entries()}") from None
            # Programs that empty a bucket delete the entry that the marker names.
            if self.random.random() < 0.2 and expected[-1].tag != "CommonPrefixes":
                self.remove(next(entry for entry in self.stored if entry[:2] == position))
                self.add()
            elif self.random.random() < 0.2:
                self.change()

    def change(self):
        if self.stored and self.random.random() < 0.25:
            self.remove(self.random.choice(self.stored))
        else:
            self.add()

    def body(self):
        return self.random.randbytes(self.random.randint(0, 9))


class ObjectsV1(Listing):
    def add(self):
        key, body = self.random.choice([self.word(), self.near()]), self.body()
        self.call("PUT", key, body=body)
        self.stored = [entry for entry in self.stored if entry.name != key]
        self.stored.append(Entry(key, 0, "Contents", {"Size": str(len(body)), "ETag": etag(body)}))

    def remove(self, entry):
        self.call("DELETE", entry.name)
        self.stored.remove(entry)

    def begin(self):
        query = {**self.filters(), **self.maybe(marker=self.near())}
        return query, (query.get("marker", ""), math.inf)

    def check(self, page, query, _):
        self.echoed(page, query, Marker="marker", Delimiter="delimiter")
        # Clients disagree on whether this call encodes the prefix.
        self.test.assertIn(query.get("prefix", ""), [page.findtext("Prefix"), self.text(page, "Prefix", query)])
        self.test.assertEqual(len(page.findall("Contents/Owner")), len(page.findall("Contents")))

    def markers(self, page, query, last):
        if query.get("delimiter") or page.find("NextMarker") is not None:
            self.test.assertEqual(self.text(page, "NextMarker", query), last.name)
        return {"marker": last.name}


class ObjectsV2(ObjectsV1):
    def __init__(self, test, seed):
        super().__init__(test, seed)
        if seed % 2:
            # Delete markers and older versions must not show.
            self.call("PUT", query={"versioning": ""}, body=versioning("Enabled"))

    def begin(self):
        query = {"list-type": "2", **self.filters(), **self.maybe(start_after=self.near(), fetch_owner=self.random.choice(["true", "false"]))}
        return query, (query.get("start-after", ""), math.inf)

    def check(self, page, query, expected):
        self.echoed(page, query, Prefix="prefix", Delimiter="delimiter", StartAfter="start-after")
        self.test.assertEqual(page.findtext("ContinuationToken"), query.get("continuation-token"))
        self.test.assertEqual(page.findtext("KeyCount"), str(len(expected)))
        self.test.assertEqual(page.find("NextContinuationToken") is not None, self.is_truncated(page))
        owners = len(page.findall("Contents")) if query.get("fetch-owner") == "true" else 0
        self.test.assertEqual(len(page.findall("Contents/Owner")), owners)

    def markers(self, page, query, _):
        # A token also works with another prefix, to which it may not belong.
        moved = {"prefix": self.near()[:1]} if not query.get("delimiter") and self.random.random() < 0.1 else {}
        return {"continuation-token": page.findtext("NextContinuationToken"), **moved}


def versioning(status):
    return f"<VersioningConfiguration><Status>{status}</Status></VersioningConfiguration>".encode()


class Versions(Listing):
    tags = ["Version", "DeleteMarker"]
    status = None

    def add(self):
        if self.random.random() < 0.25:
            self.status = self.random.choice(["Enabled", "Enabled", "Suspended"])
            self.call("PUT", query={"versioning": ""}, body=versioning(self.status))
        key = self.random.choice(self.stored).name if self.stored and self.random.random() < 0.6 else self.word()
        if self.status and self.random.random() < 0.3 and any(entry.name == key for entry in self.stored):
            tag, fields, answer = "DeleteMarker", {}, self.call("DELETE", key)
        else:
            body = self.body()
            tag, fields, answer = "Version", {"Size": str(len(body)), "ETag": etag(body)}, self.call("PUT", key, body=body)
        version = answer.headers["x-amz-version-id"] if self.status == "Enabled" else "null"
        self.stored = [entry for entry in self.stored if (entry.name, entry.fields["VersionId"]) != (key, version)]
        self.stored.append(Entry(key, -next(self.clock), tag, {"VersionId": version, **fields}))

    def remove(self, entry):
        self.call("DELETE", entry.name, {"versionId": entry.fields["VersionId"]})
        self.stored.remove(entry)

    def entries(self):
        keys = itertools.groupby(super().entries(), lambda entry: entry.name)
        marked = lambda entry, place: entry._replace(fields={**entry.fields, "IsLatest": "false" if place else "true"})
        return [marked(entry, place) for _, versions in keys for place, entry in enumerate(versions)]

    def begin(self):
        query = {"versions": "", **self.filters(), **self.maybe(key_marker=self.near())}
        if self.stored and self.random.random() < 0.3:
            entry = self.random.choice(self.stored)
            return {**query, "key-marker": entry.name, "version-id-marker": entry.fields["VersionId"]}, self.within(query, entry)
        return query, (query.get("key-marker", ""), math.inf)

    def within(self, query, entry):
        """The position of an entry. A common prefix that equals the key marker is not listed again."""
        is_folded = any(one.name == entry.name and one.tag == "CommonPrefixes" for one in self.sequence(query))
        return (entry.name, math.inf) if is_folded else entry[:2]

    def check(self, page, query, _):
        self.echoed(page, query, Prefix="prefix", Delimiter="delimiter", KeyMarker="key-marker")
        self.test.assertEqual(page.findtext("VersionIdMarker") or "", query.get("version-id-marker", ""))

    def markers(self, page, query, last):
        self.test.assertEqual(self.text(page, "NextKeyMarker", query), last.name)
        return {"key-marker": last.name, "version-id-marker": page.findtext("NextVersionIdMarker") or ""}


class Uploads(Versions):
    size_names = ("max-uploads", "MaxUploads")
    tags = ["Upload"]
    entries = Listing.entries

    def add(self):
        key = self.random.choice([self.word(), self.near()])
        upload = parse(self.call("POST", key, {"uploads": ""}).body).findtext("UploadId")
        self.stored.append(Entry(key, next(self.clock), "Upload", {"UploadId": upload}))

    def remove(self, entry):
        self.call("DELETE", entry.name, {"uploadId": entry.fields["UploadId"]})
        self.stored.remove(entry)

    def begin(self):
        query = {"uploads": "", **self.filters(), **self.maybe(key_marker=self.near())}
        if self.stored and self.random.random() < 0.3:
            entry = self.random.choice(self.stored)
            query["upload-id-marker"] = entry.fields["UploadId"]
            # Without a key marker, the marker for the upload is ignored.
            if "key-marker" in query:
                return {**query, "key-marker": entry.name}, self.within(query, entry)
        return query, (query.get("key-marker", ""), math.inf)

    def check(self, page, query, _):
        self.echoed(page, query, Prefix="prefix", Delimiter="delimiter", KeyMarker="key-marker")

    def markers(self, page, query, last):
        self.test.assertEqual(self.text(page, "NextKeyMarker", query), last.name)
        return {"key-marker": last.name, "upload-id-marker": page.findtext("NextUploadIdMarker") or ""}


class Parts(Listing):
    """The name of a part is its number with five digits."""

    size_names = ("max-parts", "MaxParts")
    tags = ["Part"]

    def __init__(self, test, seed):
        super().__init__(test, seed)
        self.key = self.word()
        self.path += f"/{urllib.parse.quote(self.key)}"
        self.upload = {"uploadId": parse(self.call("POST", self.key, {"uploads": ""}).body).findtext("UploadId")}

    def number(self):
        return self.random.choice([*range(1, 13), 255, 256, 9999, 10000])

    def add(self, number=None):
        number, body = number or self.number(), self.body()
        self.call("PUT", self.key, {**self.upload, "partNumber": number}, body)
        self.stored = [entry for entry in self.stored if int(entry.name) != number]
        self.stored.append(Entry(f"{number:05}", 0, "Part", {"Size": str(len(body)), "ETag": etag(body)}))

    def remove(self, entry):
        """A part can only be replaced."""
        self.add(int(entry.name))

    def name(self, element, _):
        return element.findtext("PartNumber").zfill(5)

    def begin(self):
        query = {**self.upload, **self.maybe(part_number_marker=str(self.number() - self.random.randint(0, 1)))}
        return query, (query.get("part-number-marker", "0").zfill(5), math.inf)

    def check(self, page, query, _):
        self.test.assertEqual((page.findtext("Key"), page.findtext("UploadId")), (self.key, query["uploadId"]))
        self.test.assertEqual(page.findtext("PartNumberMarker") or "0", query.get("part-number-marker", "0"))

    def markers(self, page, _, last):
        self.test.assertEqual(page.findtext("NextPartNumberMarker").zfill(5), last.name)
        return {"part-number-marker": page.findtext("NextPartNumberMarker")}


class Buckets(Listing):
    """Other tests use the same tenant, so all names and prefixes begin with the name of the first bucket."""

    size_names = ("max-buckets", None)
    tags = ["Bucket"]

    def __init__(self, test, seed):
        super().__init__(test, seed)
        self.path, self.letters = "/", ["a", "b", "0", "-a", ".a"]
        self.stored.append(Entry(self.bucket, 0, "Bucket", {}))

    def add(self):
        entry = Entry(self.bucket + self.word(3), 0, "Bucket", {})
        if entry not in self.stored:
            self.test.assertEqual(send("PUT", f"/{entry.name}").status, 200)
            self.stored.append(entry)

    def remove(self, entry):
        self.test.assertEqual(send("DELETE", f"/{entry.name}").status, 204)
        self.stored.remove(entry)

    def size(self):
        return super().size() or None

    def name(self, element, _):
        return element.findtext("Name")

    def is_truncated(self, page):
        return bool(page.findtext("ContinuationToken"))

    def begin(self):
        return {"prefix": self.bucket + self.random.choice(["", "", self.word(1)]), **self.maybe(bucket_region="us-east-1")}, None

    def check(self, page, query, _):
        self.echoed(page, query, Prefix="prefix")

    def markers(self, page, *_):
        return {"continuation-token": page.findtext("ContinuationToken")}


class Listings(unittest.TestCase):
    def agrees(self, model):
        for seed in range(FIRST_SEED, FIRST_SEED + CASES):
            with self.subTest(seed=seed):
                listing = model(self, seed)
                for _ in range(listing.random.randint(8, 24)):
                    listing.change()
                for _ in range(WALKS_PER_CASE):
                    listing.walk()

    def test_buckets(self):
        self.agrees(Buckets)

    def test_objects_v1(self):
        self.agrees(ObjectsV1)

    def test_objects_v2(self):
        self.agrees(ObjectsV2)

    def test_versions(self):
        self.agrees(Versions)

    def test_uploads(self):
        self.agrees(Uploads)

    def test_parts(self):
        self.agrees(Parts)

    def test_invalid_parameters_are_refused(self):
        parts = Parts(self, 0)
        bucket = f"/{parts.bucket}"
        for path, query in [
            ("/", {"max-buckets": "0"}),
            (bucket, {"max-keys": "-1"}), (bucket, {"max-keys": "many"}), (bucket, {"encoding-type": "base64"}),
            (bucket, {"list-type": "2", "continuation-token": "\x01 no token"}),
            (bucket, {"versions": "", "version-id-marker": "null"}), (bucket, {"versions": "", "key-marker": "a", "version-id-marker": "?"}),
            (bucket, {"uploads": "", "max-uploads": "-1"}), (bucket, {"uploads": "", "encoding-type": "base64"}),
            (parts.path, {**parts.upload, "max-parts": "-1"}), (parts.path, {**parts.upload, "part-number-marker": "-1"}),
        ]:
            with self.subTest(query):
                self.assertEqual(send("GET", path, query=encoded(query)).outcome, (400, "InvalidArgument"))
