"""Puts TLS and SASL in front of librdkafka's mock brokers, which have neither.

Usage: kafka_sasl.py DIRECTORY. It reads `brokers`, `cert` and `key` there, and writes its own addresses to
`sasl-brokers`. Each mechanism has a user of its name. Before that, librdkafka's client must sign in with each of them,
which checks this proxy against an independent implementation.
"""

import hashlib
import hmac
import secrets
import socket
import ssl
import struct
import sys
from base64 import b64decode, b64encode
from collections.abc import Generator
from contextlib import suppress
from pathlib import Path
from threading import Event, Thread

from confluent_kafka import Producer

PASSWORD = b"p@ss"
MECHANISMS = {b"PLAIN": "", b"SCRAM-SHA-256": "sha256", b"SCRAM-SHA-512": "sha512"}
METADATA, HANDSHAKE, VERSIONS, AUTHENTICATE = 3, 17, 18, 36
AUTHENTICATION_FAILED = 58
HOST = "127.0.0.1"
# Yields each challenge, and returns the last one, or None for wrong credentials.
Exchange = Generator[bytes, bytes, bytes | None]


def exchange(mechanism: bytes) -> Exchange:
    """The server's side of RFC 4616 or RFC 5802."""
    first, digest = (yield b""), MECHANISMS[mechanism]
    if not digest:
        return b"" if first.split(b"\0")[1:] == [mechanism, PASSWORD] else None
    bare, salt = first.split(b",", 2)[2], secrets.token_bytes(16)
    user, nonce = bare.split(b",")[:2]
    challenge = nonce + secrets.token_hex().encode() + b",s=" + b64encode(salt) + b",i=4096"
    final, proof = (yield challenge).rsplit(b",p=", 1)
    salted, signed = hashlib.pbkdf2_hmac(digest, PASSWORD, salt, 4096), b",".join([bare, challenge, final])
    key = hmac.digest(salted, b"Client Key", digest)
    signature = hmac.digest(hashlib.new(digest, key).digest(), signed, digest)
    if user != b"n=" + mechanism or b64decode(proof) != bytes(a ^ b for a, b in zip(key, signature, strict=True)):
        return None
    return b"v=" + b64encode(hmac.digest(hmac.digest(salted, b"Server Key", digest), signed, digest))


def sized(data: bytes) -> bytes:
    return struct.pack(">i", len(data)) + data


def receive(peer: socket.socket) -> bytes:
    def exactly(count: int) -> bytes:
        data = b""
        while len(data) < count:
            if not (part := peer.recv(count - len(data))):
                raise ConnectionError
            data += part
        return data

    return exactly(int.from_bytes(exactly(4), "big"))


def with_sasl(reply: bytes, version: int) -> bytes:
    """Adds the two SASL requests to an ApiVersions response."""
    if reply[:2] != b"\0\0":
        return reply
    start, tags = (3, b"\0") if version >= 3 else (6, b"")
    count = int.from_bytes(reply[2:start], "big") + 2
    added = b"".join(struct.pack(">hhh", key, 0, 1) + tags for key in (HANDSHAKE, AUTHENTICATE))
    return reply[:2] + count.to_bytes(start - 2, "big") + added + reply[start:]


def serve(plain: socket.socket, port: int) -> None:
    with (
        suppress(OSError),
        tls.wrap_socket(plain, server_side=True) as client,
        socket.create_connection((HOST, port)) as broker,
    ):
        is_signed_in = False
        while True:
            request = receive(client)
            key, version, correlation, name_length = struct.unpack_from(">hh4sh", request)
            body = request[10 + max(name_length, 0) :]
            if key == HANDSHAKE:
                steps, reply = exchange(body[2:]), struct.pack(">hi", 0, 1) + body
                next(steps)
            elif key == AUTHENTICATE:
                try:
                    challenge = steps.send(body[4:])
                except StopIteration as end:
                    challenge, is_signed_in = end.value, end.value is not None
                error = AUTHENTICATION_FAILED if challenge is None else 0
                reply = struct.pack(">hh", error, -1) + sized(challenge or b"") + bytes(8 * version)
            elif is_signed_in or key == VERSIONS:
                broker.sendall(sized(request))
                reply = receive(broker)[4:]
            else:
                return
            if key == VERSIONS:
                reply = with_sasl(reply, version)
            elif key == METADATA:
                for theirs, ours in ports.items():
                    reply = reply.replace(*(HOST.encode() + struct.pack(">i", one) for one in (theirs, ours)))
            client.sendall(sized(correlation + reply))


def listen(port: int) -> int:
    listener = socket.create_server((HOST, 0))

    def accept() -> None:
        while True:
            Thread(target=serve, args=(listener.accept()[0], port), daemon=True).start()

    Thread(target=accept, daemon=True).start()
    return listener.getsockname()[1]


directory = Path(sys.argv[1])
tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
tls.load_cert_chain(directory / "cert", directory / "key")
mocks = [int(address.split(":")[1]) for address in (directory / "brokers").read_text().split(",")]
ports = {port: listen(port) for port in mocks}
addresses = ",".join(f"{HOST}:{port}" for port in ports.values())
for name in map(bytes.decode, MECHANISMS):
    login = {"sasl.mechanism": name, "sasl.username": name, "sasl.password": PASSWORD.decode()}
    security = {"security.protocol": "SASL_SSL", "ssl.ca.location": str(directory / "cert")}
    found = Producer({"bootstrap.servers": addresses, **login, **security}).list_topics("cdr", timeout=20)
    assert {broker.port for broker in found.brokers.values()} == set(ports.values())
(directory / "sasl-brokers").write_text(addresses + "\n")
Event().wait()
