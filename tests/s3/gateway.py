"""What the tests of S3 requests share: a client, raw requests, and a bucket for each test.

Endpoint and keys come from the variables ENDPOINT, ACCESS_KEY and SECRET_KEY alone, never from what the machine or its user has set
up. Needs boto3. Tests that act as the operator need `clusterctl` on PATH and the variable CADOLE_CONFIG.
"""

import base64
import hashlib
import hmac
import http.client
import json
import os
import pathlib
import re
import socket
import ssl
import subprocess
import sys
import time
import typing
import unittest
import urllib.parse
import uuid
import zlib

import boto3
from botocore.auth import HmacV1QueryAuth, S3SigV4QueryAuth, SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.config import Config
from botocore.credentials import Credentials
from botocore.exceptions import ClientError

sys.path.append(str(pathlib.Path(__file__).parents[1]))
from processes import eventually

os.environ["AWS_EC2_METADATA_DISABLED"] = "true"
ENDPOINT = os.environ["ENDPOINT"]
KEY = (os.environ["ACCESS_KEY"], os.environ["SECRET_KEY"])
MIB = 1 << 20
BOUNDARY = "boundary-of-the-form"
FORM = {"Content-Type": f"multipart/form-data; boundary={BOUNDARY}"}
# It trusts only the certificates that tests add.
TRUST = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)


def client(endpoint=ENDPOINT, key=KEY, verify=None, **config):
    made = Config(**{"s3": {"addressing_style": "path"}, "retries": {"max_attempts": 3}, **config})
    keys = {"aws_access_key_id": key[0], "aws_secret_access_key": key[1]}
    return boto3.client("s3", endpoint_url=endpoint, region_name="us-east-1", config=made, verify=verify, **keys)


def operator(*words):
    """Runs `clusterctl`, and returns its output."""
    return subprocess.run(["clusterctl", *words], check=True, text=True, stdout=subprocess.PIPE).stdout


def new_key(*options):
    """The id and the secret of a new access key."""
    made = json.loads(operator("--json", "s3", "key", "add", *options))
    return made["id"], made["secret"]


def new_tenant():
    """The name of a new tenant, and an access key with all its rights."""
    name = f"tenant-{uuid.uuid4().hex[:8]}"
    operator("tenant", "create", name)
    return name, new_key("--tenant", name)


def encoded(parameters):
    """A query string in the form that signatures use."""
    return urllib.parse.urlencode(parameters, quote_via=urllib.parse.quote)


def md5(body):
    return base64.b64encode(hashlib.md5(body).digest()).decode()


def crc32(body):
    return base64.b64encode(zlib.crc32(body).to_bytes(4, "big")).decode()


def sign(text, date, key=KEY):
    """The signature of version 4 for a text."""
    secret = f"AWS4{key[1]}".encode()
    for step in [date[:8], "us-east-1", "s3", "aws4_request", text]:
        secret = hmac.digest(secret, step.encode(), "sha256")
    return secret.hex()


def signed(method, target, headers=None, body=b"", endpoint=ENDPOINT, key=KEY, region="us-east-1"):
    """The headers of a request with a signature of version 4."""
    headers = {"x-amz-content-sha256": hashlib.sha256(body).hexdigest(), **(headers or {})}
    request = AWSRequest(method=method, url=endpoint + target, data=body, headers=headers)
    signer = SigV4Auth(Credentials(*key), "s3", region)
    # S3 signs the path as it is.
    signer._normalize_url_path = lambda path: path
    signer.payload = lambda _: headers["x-amz-content-sha256"]
    signer.add_auth(request)
    return dict(request.headers.items())


def presign(method, target, headers=None, version=4, seconds=600, endpoint=ENDPOINT, key=KEY):
    """The target with a signature in its query."""
    request = AWSRequest(method=method, url=endpoint + target, headers=headers or {})
    if version == 4:
        S3SigV4QueryAuth(Credentials(*key), "s3", "us-east-1", expires=seconds).add_auth(request)
    else:
        HmacV1QueryAuth(Credentials(*key), expires=seconds).add_auth(request)
    return request.url.removeprefix(endpoint)


def head(method, target, headers, endpoint=ENDPOINT):
    """The bytes of a request before its body."""
    headers = {"Host": urllib.parse.urlsplit(endpoint).netloc, **headers}
    lines = [f"{method} {target} HTTP/1.1", *(f"{name}: {value}" for name, value in headers.items())]
    return "\r\n".join([*lines, "", ""]).encode()


def chunk(data):
    return b"%x\r\n%s\r\n" % (len(data), data)


class Answer(typing.NamedTuple):
    status: int
    headers: http.client.HTTPMessage
    body: bytes

    @property
    def outcome(self):
        """The status, and the code of the error if there is one."""
        code = re.search(rb"<Code>(.*?)</Code>", self.body)
        return self.status, code and code[1].decode()


def connect(endpoint=ENDPOINT):
    address = urllib.parse.urlsplit(endpoint)
    connection = socket.create_connection((address.hostname, address.port), timeout=60)
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return TRUST.wrap_socket(connection, server_hostname=address.hostname) if address.scheme == "https" else connection


def receive(connection, method="GET"):
    answer = http.client.HTTPResponse(connection, method=method)
    answer.begin()
    return Answer(answer.status, answer.headers, answer.read())


def exchange(method, target, headers=None, body=b"", chunked=False, endpoint=ENDPOINT):
    """Sends a whole request as it is, without adding a signature, and then reads the answer."""
    length = {"Transfer-Encoding": "chunked"} if chunked else {"Content-Length": len(body)} if body or method in ["PUT", "POST"] else {}
    with connect(endpoint) as connection:
        connection.sendall(head(method, target, {**length, **(headers or {})}, endpoint))
        connection.sendall(chunk(body) + chunk(b"") if chunked else body)
        return receive(connection, method)


def send(method, path, headers=None, body=b"", query="", host=None, chunked=False, region="us-east-1", endpoint=ENDPOINT, key=KEY):
    """Signs a request, and sends it as it is. With `host` that is signed, and another one sent."""
    target = path + (f"?{query}" if query else "")
    headers = signed(method, target, {**(headers or {}), **({"Host": host} if host else {})}, body, endpoint, key, region)
    headers.pop("Host", None)
    return exchange(method, target, headers, body, chunked, endpoint)


def form_fields(bucket, fields, conditions=None, age_s=0, valid_s=600, key=KEY):
    """The fields of a form with a signature of version 4. Without `conditions`, the policy allows exactly these fields."""
    now = time.time()
    date = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime(now - age_s))
    signing = {"x-amz-algorithm": "AWS4-HMAC-SHA256", "x-amz-date": date, "x-amz-credential": f"{key[0]}/{date[:8]}/us-east-1/s3/aws4_request"}
    exact = lambda fields: [{name: value} for name, value in fields.items()]
    policy = {
        "expiration": time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(now + valid_s)),
        "conditions": [{"bucket": bucket}, *exact(signing), *(exact(fields) if conditions is None else conditions)],
    }
    policy = base64.b64encode(json.dumps(policy).encode()).decode()
    return {**fields, **signing, "policy": policy, "x-amz-signature": sign(policy, date, key)}


def form_body(fields, data, after=None, filename="file.txt"):
    """The body of a form whose type is FORM. The fields of `after` follow the file."""
    opening = lambda name, more="": f'--{BOUNDARY}\r\nContent-Disposition: form-data; name="{name}"{more}\r\n\r\n'.encode()
    parts = lambda fields: b"".join(opening(name) + value.encode() + b"\r\n" for name, value in fields.items())
    file = opening("file", f'; filename="{filename}"') + data + b"\r\n"
    return parts(fields) + file + parts(after or {}) + f"--{BOUNDARY}--\r\n".encode()


def public_bucket():
    """The name of the bucket that the gateway's configuration makes public. Creates it if necessary."""
    assert send("PUT", "/website").status in [200, 409]
    return "website"


class Case(unittest.TestCase):
    def setUp(self):
        self.s3 = client()
        self.bucket = f"case-{uuid.uuid4().hex[:12]}"
        self.s3.create_bucket(Bucket=self.bucket)
        self.path = f"/{self.bucket}/k"

    def set_versioning(self, status="Enabled"):
        self.s3.put_bucket_versioning(Bucket=self.bucket, VersioningConfiguration={"Status": status})

    def allow_locks(self):
        self.set_versioning()
        self.s3.put_object_lock_configuration(Bucket=self.bucket, ObjectLockConfiguration={"ObjectLockEnabled": "Enabled"})

    def keys(self):
        return [found["Key"] for found in self.s3.list_objects_v2(Bucket=self.bucket).get("Contents", [])]

    def tags(self, key="k"):
        return {tag["Key"]: tag["Value"] for tag in self.s3.get_object_tagging(Bucket=self.bucket, Key=key)["TagSet"]}

    def assert_status(self, answer, *statuses):
        self.assertIn(answer.status, statuses, answer.body[:500])
        return answer

    def refused(self, code, status, call, **arguments):
        with self.assertRaises(ClientError) as error:
            call(Bucket=self.bucket, **arguments)
        answer = error.exception.response
        self.assertEqual((answer["Error"]["Code"], answer["ResponseMetadata"]["HTTPStatusCode"]), (code, status))
        return answer

    def put(self, key="k", body=b"bytes", **arguments):
        return self.s3.put_object(Bucket=self.bucket, Key=key, Body=body, **arguments)

    def get(self, key="k", **arguments):
        return self.s3.get_object(Bucket=self.bucket, Key=key, **arguments)["Body"].read()
