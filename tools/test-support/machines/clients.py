"""RESP, HTTP and S3 on a socket that the case has opened, without retries of their own."""

import hashlib
import hmac
import http.client
import socket
import time
from typing import Any


class Refused(OSError):
    """An error reply. Its text begins with the code or the status."""


class Resp:
    def __init__(self, stream: socket.socket) -> None:
        self.stream = stream
        self.input = stream.makefile("rb")

    def send(self, *words: object) -> None:
        parts = [word if isinstance(word, bytes) else str(word).encode() for word in words]
        body = b"".join(b"$%d\r\n%b\r\n" % (len(part), part) for part in parts)
        self.stream.sendall(b"*%d\r\n%b" % (len(parts), body))

    def receive(self) -> Any:
        line = self.input.readline()
        kind, rest = line[:1], line[1:-2]
        if not line.endswith(b"\r\n"):
            raise ConnectionError("the connection was closed")
        if kind == b"-":
            raise Refused(rest.decode())
        if kind == b"+":
            return rest
        number = int(rest)
        if kind == b":":
            return number
        if number < 0:
            return None
        if kind == b"*":
            return [self.receive() for _ in range(number)]
        value = self.input.read(number + 2)
        if len(value) < number + 2:
            raise ConnectionError("the reply was cut short")
        return value[:number]

    def call(self, *words: object) -> Any:
        self.send(*words)
        return self.receive()


def request(
    stream: socket.socket, line: str, body: bytes = b"", headers: dict[str, str] | None = None
) -> bytes | None:
    """Sends `line`, a method and a path. The result is `None` if a GET finds nothing."""
    method, path = line.split()
    with stream:
        connection = http.client.HTTPConnection(*stream.getpeername())
        connection.sock = stream
        try:
            connection.request(method, path, body, headers or {})
            reply = connection.getresponse()
            text = reply.read()
        except http.client.HTTPException as error:
            raise ConnectionError(repr(error)) from error
    if (method, reply.status) == ("GET", 404):
        return None
    if reply.status >= 300:
        raise Refused(f"{reply.status} {text[:300]!r}")
    return text


def s3_headers(host: str, line: str, key_id: str, secret: str) -> dict[str, str]:
    """Signs a request without a query, with AWS Signature Version 4."""
    algorithm, payload = "AWS4-HMAC-SHA256", "UNSIGNED-PAYLOAD"
    stamp = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime())
    scope = f"{stamp[:8]}/us-east-1/s3/aws4_request"
    headers = {"host": host, "x-amz-content-sha256": payload, "x-amz-date": stamp}
    names = ";".join(headers)
    lines = [f"{name}:{value}" for name, value in headers.items()]
    canonical = "\n".join([*line.split(), "", *lines, "", names, payload])
    digest = hashlib.sha256(canonical.encode()).hexdigest()

    signature = f"AWS4{secret}".encode()
    for part in [*scope.split("/"), f"{algorithm}\n{stamp}\n{scope}\n{digest}"]:
        signature = hmac.digest(signature, part.encode(), "sha256")
    headers["authorization"] = (
        f"{algorithm} Credential={key_id}/{scope}, SignedHeaders={names}, "
        f"Signature={signature.hex()}"
    )
    return headers
