"""A TLS connection with the calls of a plain socket that does not block, as far as the load generator uses them."""

import socket
import ssl
from collections.abc import Iterable
from pathlib import Path

RECORD_BYTES = 16 << 10


class TlsSocket:
    """Each call goes on until the kernel would block, since OpenSSL moves one record at a time."""

    def __init__(self, plain: socket.socket, host: str, authority: Path) -> None:
        self.socket = ssl.create_default_context(cafile=authority).wrap_socket(plain, server_hostname=host)
        self.fileno = self.socket.fileno
        self.setblocking = self.socket.setblocking
        self.close = self.socket.close

    def sendmsg(self, parts: Iterable[bytes]) -> int:
        sent = 0
        for part in parts:
            count = self.send(part)
            sent += count
            if count < len(part):
                break
        return sent

    def send(self, data: bytes) -> int:
        sent = 0
        try:
            while sent < len(data):
                sent += self.socket.send(data[sent:])
        except ssl.SSLWantWriteError:
            pass
        return sent

    def receive(self, buffer: memoryview) -> memoryview:
        """The result is empty if no whole record has arrived."""
        filled = 0
        try:
            # The rest of a record would stay in OpenSSL, where epoll does not see it.
            while len(buffer) - filled >= RECORD_BYTES:
                count = self.socket.recv_into(buffer[filled:])
                if not count and not filled:
                    raise ConnectionResetError
                if not count:
                    break
                filled += count
        except ssl.SSLWantReadError:
            pass
        return buffer[:filled]
