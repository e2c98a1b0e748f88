"""A second reader of the encrypted formats, which follows docs/internals/formats.md and reads its test vectors. Needs cryptography."""

import hashlib
import hmac
import pathlib
import re
import unittest

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM


def u64(number):
    return number.to_bytes(8, "big")


def derive(key, *fields):
    return hmac.digest(key, b"".join(u64(len(field)) + field for field in fields), "sha256")


def unseal(key, sealed, *context):
    assert sealed[:9] == b"\2" + derive(key, b"id")[:8], "the value names another key"
    return AESGCM(derive(key, b"seal", sealed[:25], *context)).decrypt(bytes(12), sealed[25:], None)


def stream(object_key, salt, data, work=AESGCM.decrypt, step=65536):
    key, starts = AESGCM(derive(object_key, b"stream", u64(salt))), range(0, len(data) or 1, step)
    return b"".join(work(key, bytes(3) + u64(at // step) + bytes([at == starts[-1]]), data[at : at + step], None) for at in starts)


class Vectors(unittest.TestCase):
    def setUp(self):
        page = (pathlib.Path(__file__).parents[2] / "docs/internals/formats.md").read_text("utf-8")
        self.vectors = {name: bytes.fromhex(value) for name, value in re.findall(r"^([a-z0-9_]+) += ([0-9a-f]{32,})$", page, re.M)}
        self.tenant_key = unseal(b"\1" * 32, self.vectors["tenant_key"], b"tenant key", b"dijon")
        self.object_key = unseal(self.tenant_key, self.vectors["object_key"], b"object", b"", b"dijon")

    def test_sealed_values(self):
        self.assertEqual(unseal(self.tenant_key, self.vectors["sse_c_key"], b"object", b"\4" * 32, b"dijon"), self.object_key)
        context = [b"access key", b"AKIA", b"dijon", u64(1000), b"backup", b"2026/", b"\0\0\0\1\0\0\0\2"]
        self.assertEqual(unseal(b"\1" * 32, self.vectors["secret"], *context), b"secret")
        self.assertRaises(InvalidTag, unseal, b"\1" * 32, self.vectors["tenant_key"], b"tenant key", b"beaune")

    def test_streams(self):
        self.assertEqual(stream(self.object_key, 0, self.vectors["empty"]), b"")
        stored = stream(self.object_key, 0, bytes(150_000), AESGCM.encrypt, 65520)
        self.assertEqual(hashlib.sha256(stored).digest(), self.vectors["long_sha256"])
        self.assertEqual(stream(self.object_key, 0, stored), bytes(150_000))
        self.assertRaises(InvalidTag, stream, self.object_key, 0, stored[:65536])

    def test_parts(self):
        key, parts = derive(self.tenant_key, b"parts", self.vectors["object_key"]), [(5, self.vectors["part_1"]), (6, self.vectors["part_2"])]
        self.assertEqual(derive(key, b"list", b"".join(u64(salt) + u64(len(part)) for salt, part in parts)), self.vectors["list_mac"])
        self.assertEqual(derive(key, b"part", b"\0\0\0\1", u64(5), u64(7), hashlib.md5(b"Hello, ").digest()), self.vectors["part_1_mac"])
        self.assertEqual(b"".join(stream(self.object_key, *part) for part in parts), b"Hello, Dijon")
