"""A disk with a volatile cache and with faults, which QEMU uses through the protocol NBD.

The protocol is at https://github.com/NetworkBlockDevice/nbd/blob/master/doc/proto.md. The disk announces no forced unit access, so
QEMU sends a flush in its place.
"""

import contextlib
import errno
import os
import socket
import struct
import threading

OPTION_GO = 7
REPLY_ACKNOWLEDGED, REPLY_INFORMATION, REPLY_UNSUPPORTED = 1, 3, (1 << 31) + 1
READ, WRITE, DISCONNECT, FLUSH = 0, 1, 2, 3
FIXED_NEWSTYLE = 1
HAS_FLAGS, SEND_FLUSH = 1, 4
SECTOR_BYTES = 512


class Disk:
    def __init__(self, file):
        self.address = file.with_suffix(".socket")
        self.file = os.open(file, os.O_RDWR)
        self.lock = threading.Lock()
        # The writes since the last flush: the offset, the bytes that the platter still has, and the new ones.
        self.cached = []
        # The offset and the length of each write.
        self.history = []
        self.answers_flushes = True
        self.unanswered_flushes = 0
        self.bad_offsets = set()
        self.failed_reads = 0
        self.listener = socket.socket(socket.AF_UNIX)
        self.listener.bind(str(self.address))
        self.listener.listen()
        self.is_idle = threading.Event()
        self.is_idle.set()
        threading.Thread(target=self.accept, daemon=True).start()

    def close(self):
        self.listener.shutdown(socket.SHUT_RDWR)
        self.listener.close()
        self.is_idle.wait()
        os.close(self.file)

    def lose_power(self, random):
        """Drops a random half of the unflushed writes, and returns their number. QEMU has to be dead."""
        self.is_idle.wait()
        for offset, old, _ in reversed(self.cached):
            os.pwrite(self.file, old, offset)
        lost = 0
        for offset, _, new in self.cached:
            if random.random() < 0.5:
                os.pwrite(self.file, new, offset)
            else:
                lost += 1
        self.cached = []
        self.answers_flushes = True
        self.unanswered_flushes = 0
        return lost

    def accept(self):
        with contextlib.suppress(OSError):
            while True:
                connection, _ = self.listener.accept()
                self.is_idle.clear()
                # A QEMU that is killed ends in the middle of a message.
                with connection, connection.makefile("rb") as requests, contextlib.suppress(ConnectionError, struct.error):
                    self.negotiate(connection, requests)
                    self.transmit(connection, requests)
                self.is_idle.set()

    def negotiate(self, connection, requests):
        def reply(kind, data=b""):
            connection.sendall(struct.pack(">QIII", 0x3E889045565A9, option, kind, len(data)) + data)

        connection.sendall(b"NBDMAGICIHAVEOPT" + struct.pack(">H", FIXED_NEWSTYLE))
        requests.read(4)
        while True:
            _, option, length = struct.unpack(">QII", requests.read(16))
            requests.read(length)
            if option == OPTION_GO:
                reply(REPLY_INFORMATION, struct.pack(">HQH", 0, os.fstat(self.file).st_size, HAS_FLAGS | SEND_FLUSH))
                reply(REPLY_ACKNOWLEDGED)
                return
            reply(REPLY_UNSUPPORTED)

    def transmit(self, connection, requests):
        while True:
            _, _, kind, cookie, offset, length = struct.unpack(">IHHQQI", requests.read(28))
            error, data = 0, b""
            if kind == READ:
                error, data = self.read(offset, length)
            elif kind == WRITE:
                self.write(offset, requests.read(length))
            elif kind == FLUSH and self.answers_flushes:
                self.cached = []
            elif kind == FLUSH:
                self.unanswered_flushes += 1
                continue
            elif kind == DISCONNECT:
                return
            else:
                error = errno.EINVAL
            connection.sendall(struct.pack(">IIQ", 0x67446698, error, cookie) + data)

    def read(self, offset, length):
        if any(offset <= bad < offset + length for bad in self.bad_offsets):
            self.failed_reads += 1
            return errno.EIO, b""
        return 0, os.pread(self.file, length, offset)

    def write(self, offset, data):
        self.cached.append((offset, os.pread(self.file, len(data), offset), data))
        self.history.append((offset, len(data)))
        os.pwrite(self.file, data, offset)
        # A disk moves a bad sector when it is written.
        with self.lock:
            self.bad_offsets = {bad for bad in self.bad_offsets if not offset <= bad < offset + len(data)}

    def spoil(self, offset):
        """Makes the sector at this offset unreadable."""
        with self.lock:
            self.bad_offsets = self.bad_offsets | {offset - offset % SECTOR_BYTES}
