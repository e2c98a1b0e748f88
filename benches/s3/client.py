"""The load generator: one thread that signs requests, keeps many connections busy, and compares every byte that it gets.

It shares the cores with the servers, so it speaks HTTP on plain sockets, and neither builds nor hashes a body.
"""

import collections
import contextlib
import dataclasses
import hashlib
import hmac
import re
import select
import socket
import time

from tls import TlsSocket

REGION = "us-east-1"
SILENCE_S_MAX = 20
SIGNED = "host;x-amz-content-sha256;x-amz-date"
LENGTH = re.compile(rb"\r\ncontent-length: *(\d+)")
BUFFER = memoryview(bytearray(256 << 10))


class Failure(Exception):
    """A system did not start, or a case has no valid result."""


@dataclasses.dataclass(slots=True)
class Request:
    method: str
    key: str = ""
    query: str = ""  # in the canonical form of Signature Version 4
    body: bytes = b""
    expected: object = None  # the `Content` that a get has to return; other replies are kept in `reply`
    headers: str = ""  # further lines, which are not signed
    head: bytes = b""  # only if the request is signed ahead
    status: int = 0
    reply: bytes = b""

    @property
    def succeeded(self):
        return 200 <= self.status < 300


class Bucket:
    """With the certificate of an `authority`, the requests go over HTTPS."""

    def __init__(self, address, key, secret, name="bench", authority=None):
        self.address, self.key, self.secret, self.name, self.authority = address, key, secret, name, authority

    def call(self, method, key="", **fields):
        """Makes one request, which has to succeed, and returns the reply."""
        request = Request(method, key, **fields)
        self.load([[request]])
        if not request.succeeded:
            raise Failure(f"{method} /{self.name}/{key}: status {request.status}, {request.reply[:200]}")
        return request.reply

    def load(self, scripts, seconds=float("inf")):
        """Runs each sequence of requests on its own connection, and counts the successes and the errors.

        No request begins after `seconds`, and every request that has begun is awaited.
        """
        counts, sign, deadline = collections.Counter(operations=0, errors=0), self.signer(), time.monotonic() + seconds
        waiting = {}

        def advance(task):
            if connection := next(task, None):
                waiting[connection.fileno()] = task

        def follow(script):
            with contextlib.closing(Connection(self.address, poll, self.authority)) as connection:
                for request in script:
                    yield from connection.exchange(request.head or sign(request), request)
                    counts["operations" if request.succeeded else "errors"] += 1
                    if time.monotonic() > deadline:
                        return

        with select.epoll() as poll, contextlib.ExitStack() as stack:
            for script in scripts:
                advance(stack.enter_context(contextlib.closing(follow(script))))
            while waiting:
                if not (events := poll.poll(SILENCE_S_MAX)):
                    raise Failure(f"no response for {SILENCE_S_MAX} s")
                for descriptor, _ in events:
                    advance(waiting.pop(descriptor))
        return dict(counts)

    def signed(self, requests):
        """Signs requests ahead, so that a measurement does not pay for it."""
        sign = self.signer()
        return [dataclasses.replace(request, head=sign(request)) for request in requests]

    def signer(self):
        """Returns a function that makes the head of a request. Servers accept its date for 15 minutes."""
        now = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime())
        scope, key = f"{now[:8]}/{REGION}/s3/aws4_request", f"AWS4{self.secret}".encode()
        for part in scope.split("/"):
            key = hmac.digest(key, part.encode(), "sha256")
        begun = hmac.new(key, f"AWS4-HMAC-SHA256\n{now}\n{scope}\n".encode(), "sha256")
        signed = f"host:{self.address}\nx-amz-content-sha256:UNSIGNED-PAYLOAD\nx-amz-date:{now}\n"
        headers = signed.replace("\n", "\r\n")
        headers += f"authorization: AWS4-HMAC-SHA256 Credential={self.key}/{scope}, SignedHeaders={SIGNED}, Signature="

        def sign(request):
            method, query, path = request.method, request.query, f"/{self.name}/{request.key}".rstrip("/")
            canonical, signature = f"{method}\n{path}\n{query}\n{signed}\n{SIGNED}\nUNSIGNED-PAYLOAD", begun.copy()
            signature.update(hashlib.sha256(canonical.encode()).hexdigest().encode())
            length = f"content-length: {len(request.body)}\r\n" if method == "PUT" else ""
            return f"{method} {path}{query and '?'}{query} HTTP/1.1\r\n{length}{request.headers}{headers}{signature.hexdigest()}\r\n\r\n".encode()

        return sign


class Connection:
    """HTTP/1.1 with keep-alive. The generators yield the socket when they have to wait for it."""

    def __init__(self, address, poll, authority):
        self.address, self.poll, self.authority, self.socket = address, poll, authority, None

    def close(self):
        if self.socket:
            self.socket.close()
        self.socket = None

    def exchange(self, head, request):
        if not self.socket:
            self.socket = socket.create_connection(self.address.split(":"), SILENCE_S_MAX)
            self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            if self.authority:
                self.socket = TlsSocket(self.socket, self.address.split(":")[0], self.authority)
            self.socket.setblocking(False)
            self.poll.register(self.socket, select.EPOLLIN)
        try:
            sent = self.socket.sendmsg((head, request.body)) - len(head)
            assert sent >= 0, "an idle socket has room for a head"
            if sent < len(request.body):
                self.poll.modify(self.socket, select.EPOLLOUT)
                while sent < len(request.body):
                    yield self.socket
                    sent += self.socket.send(request.body[sent:])
                self.poll.modify(self.socket, select.EPOLLIN)
            yield from self.response(request)
        except ConnectionError:
            request.status = 0
            self.close()

    def receive(self):
        """The bytes are valid until any connection receives again."""
        if self.authority:
            return self.socket.receive(BUFFER)
        if not (count := self.socket.recv_into(BUFFER)):
            raise ConnectionResetError
        return BUFFER[:count]

    def response(self, request):
        data = b""
        while (end := data.find(b"\r\n\r\n")) < 0:
            yield self.socket
            data += self.receive()
        head, piece = data[:end].lower(), memoryview(data)[end + 4 :]
        request.status, length = int(head[9:12]), LENGTH.search(head)
        if request.expected and request.succeeded:
            if not length or int(length[1]) != request.expected.size:
                raise Failure(f"{request.key} came back with a wrong length")
            position = request.expected.compare(0, piece)
            while position < request.expected.size:
                yield self.socket
                position = request.expected.compare(position, self.receive())
        elif request.method != "HEAD" and request.status != 204:
            body = bytearray(piece)
            # Only XML comes in chunks, and it cannot contain the last chunk's bytes.
            while len(body) < int(length[1]) if length else not body.endswith(b"0\r\n\r\n"):
                yield self.socket
                body += self.receive()
            request.reply = bytes(body) if length else b"".join(chunks(body))
        if b"\r\nconnection: close" in head:
            self.close()


def chunks(body):
    position = 0
    while position < len(body):
        start = body.index(b"\r\n", position) + 2
        end = start + int(body[position:start], 16)
        yield body[start:end]
        position = end + 2
