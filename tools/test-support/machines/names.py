"""A name server for A records [RFC 1035, section 4.1] that can fail and lag."""

import contextlib
import socket
import struct
import threading

HEADER_BYTES = 12
TYPE_A = CLASS_INTERNET = 1
AUTHORITATIVE_ANSWER, SERVER_FAILURE, NO_SUCH_NAME = 0x8580, 2, 3
POINTER_TO_QUESTION = 0xC000 | HEADER_BYTES


class NameServer:
    def __init__(self, address: str) -> None:
        self.records: dict[str, str] = {}
        self.is_failing = False
        self.delay_seconds = 0.0
        self.socket = socket.socket(type=socket.SOCK_DGRAM)
        self.socket.bind((address, 53))
        threading.Thread(target=self.serve, daemon=True).start()

    def serve(self) -> None:
        while True:
            query, sender = self.socket.recvfrom(512)
            reply = self.answer(query)
            threading.Timer(self.delay_seconds, self.send, [reply, sender]).start()

    def send(self, reply: bytes, sender: tuple[str, int]) -> None:
        # The host may have been unplugged meanwhile.
        with contextlib.suppress(OSError):
            self.socket.sendto(reply, sender)

    def answer(self, query: bytes) -> bytes:
        labels = []
        end = HEADER_BYTES
        while length := query[end]:
            labels.append(query[end + 1 : end + 1 + length].decode())
            end += 1 + length
        (kind,) = struct.unpack_from(">H", query, end + 1)
        address = self.records.get(".".join(labels).lower())

        flags = AUTHORITATIVE_ANSWER
        record = b""
        if self.is_failing:
            flags |= SERVER_FAILURE
        elif not address:
            flags |= NO_SUCH_NAME
        elif kind == TYPE_A:
            record = struct.pack(">3HIH", POINTER_TO_QUESTION, kind, CLASS_INTERNET, 0, 4)
            record += socket.inet_aton(address)
        header = query[:2] + struct.pack(">5H", flags, 1, bool(record), 0, 0)
        return header + query[HEADER_BYTES : end + 5] + record
