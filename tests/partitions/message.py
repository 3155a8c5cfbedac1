"""Parses and writes SIP messages, as far as the parties need them."""

import hashlib
import re
import secrets
from dataclasses import dataclass

Address = tuple[str, int]
Headers = list[tuple[str, str]]
REASONS = {
    100: "Trying",
    180: "Ringing",
    200: "OK",
    481: "Call/Transaction Does Not Exist",
    482: "Loop Detected",
    487: "Request Terminated",
    500: "Server Internal Error",
    501: "Not Implemented",
}


def unique() -> str:
    return secrets.token_hex(8)


def capture(pattern: str, text: str) -> str:
    found = re.search(pattern, text)
    return found[1] if found else ""


def uri_of(header: str) -> str:
    return capture(r"<([^>]*)>", header) or header.split(";")[0]


def address_of(uri: str) -> Address:
    host, _, port = capture(r"sip:(?:[^@]*@)?([^;>?]*)", uri).partition(":")
    return host, int(port or 5060)


@dataclass
class Message:
    start_line: str
    headers: Headers
    body: str = ""

    @staticmethod
    def parse(datagram: bytes) -> "Message":
        head, _, body = datagram.decode().partition("\r\n\r\n")
        start_line, *lines = head.split("\r\n")
        fields = (line.partition(":") for line in lines)
        return Message(start_line, [(name.strip(), value.strip()) for name, _, value in fields], body)

    def encode(self) -> bytes:
        lines = [self.start_line, *(f"{name}: {value}" for name, value in self.headers)]
        if self.body:
            lines.append("Content-Type: application/sdp")
        return "\r\n".join([*lines, f"Content-Length: {len(self.body)}", "", self.body]).encode()

    def values(self, wanted: str) -> list[str]:
        return [value for name, value in self.headers if name.lower() == wanted.lower()]

    def __getitem__(self, name: str) -> str:
        return next(iter(self.values(name)), "")

    def tag(self, header: str) -> str:
        return capture(r";tag=([^;\s]+)", self[header])

    @property
    def status(self) -> int:
        """0 for a request."""
        return int(capture(r"^SIP/2.0 (\d+)", self.start_line) or 0)

    @property
    def uri(self) -> str:
        return self.start_line.split()[1]

    @property
    def cseq(self) -> int:
        return int(self["CSeq"].split()[0])

    @property
    def method(self) -> str:
        return self["CSeq"].split()[1]

    @property
    def record_route(self) -> list[str]:
        return re.findall(r"<[^>]*>", ",".join(self.values("Record-Route")))

    def transaction_key(self, method: str = "") -> tuple[str, str, str]:
        """Branch, sent-by and method (RFC 3261 §17.2.3)."""
        return capture(r";branch=([^;,\s]+)", self["Via"]), capture(r"\s([^;]+)", self["Via"]), method or self.method

    def companion(self, method: str, to: str) -> "Message":
        """The CANCEL of this INVITE, or the ACK of its failure."""
        headers = [(name, self[name]) for name in ("Via", "Max-Forwards", "From", "Call-ID")]
        return Message(f"{method} {self.uri} SIP/2.0", [*headers, ("To", to), ("CSeq", f"{self.cseq} {method}")])

    def response(self, status: int, tag: str, source: Address) -> "Message":
        top, *others = self.values("Via")
        top = re.sub(r";rport(?!=)", f";rport={source[1]};received={source[0]}", top, count=1)
        headers = [("Via", via) for via in (top, *others)]
        headers += [
            (name, value) for name in ("Record-Route", "From", "Call-ID", "CSeq") for value in self.values(name)
        ]
        headers.append(("To", self["To"] if self.tag("To") else f"{self['To']};tag={tag}"))
        return Message(f"SIP/2.0 {status} {REASONS[status]}", headers)


def credentials(challenge: Message, request: Message, user: str, password: str) -> tuple[str, str]:
    """The header that answers the MD5 challenge of a 401 or 407."""

    def digest(*parts: str) -> str:
        return hashlib.md5(":".join(parts).encode()).hexdigest()

    offers = challenge.values("WWW-Authenticate") + challenge.values("Proxy-Authenticate")
    offer = next(offer for offer in offers if "algorithm=SHA" not in offer)
    realm, nonce, cnonce = capture(r'realm="([^"]*)', offer), capture(r'nonce="([^"]*)', offer), unique()
    proof = digest(
        digest(user, realm, password), nonce, "00000001", cnonce, "auth", digest(request.method, request.uri)
    )
    value = (
        f'Digest username="{user}", realm="{realm}", nonce="{nonce}", uri="{request.uri}", response="{proof}", '
        f'algorithm=MD5, qop=auth, nc=00000001, cnonce="{cnonce}"'
    )
    return "Authorization" if challenge.status == 401 else "Proxy-Authorization", value
