"""A carrier that answers calls without media, except those that it is told to refuse."""

import socket
import threading

COPIED_HEADERS = ("via", "from", "to", "call-id", "cseq")


class Carrier:
    """Serves one UDP address until the process ends."""

    def __init__(self, host: str) -> None:
        self.host = host
        self.refused_prefixes: list[str] = []
        self.refused_methods: list[str] = []
        self.is_silent = False
        self.socket = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        self.socket.bind((host, 5060))
        threading.Thread(target=self.serve, daemon=True).start()

    def serve(self) -> None:
        while True:
            data, source = self.socket.recvfrom(65535)
            lines = data.decode(errors="replace").split("\r\n\r\n")[0].split("\r\n")
            method, _, uri = lines[0].partition(" ")
            if method not in ("ACK", "SIP/2.0") and not self.is_silent:
                self.socket.sendto(self.write_response(method, uri, lines[1:]).encode(), source)

    def write_response(self, method: str, uri: str, headers: list[str]) -> str:
        status = "200 OK"
        if method in self.refused_methods:
            status = "403 Forbidden"
        elif method == "INVITE" and any(uri.startswith(f"sip:+{prefix}") for prefix in self.refused_prefixes):
            status = "503 Service Unavailable"
        lines = [f"SIP/2.0 {status}"]
        for header in headers:
            name = header.partition(":")[0].lower()
            if name == "to" and ";tag=" not in header:
                lines.append(f"{header};tag=carrier")
            elif name in COPIED_HEADERS or (method == "REGISTER" and name in ("contact", "expires")):
                lines.append(header)
        body = ""
        if method == "INVITE" and status == "200 OK":
            body = f"v=0\r\no=- 1 1 IN IP4 {self.host}\r\ns=-\r\nc=IN IP4 {self.host}\r\nt=0 0\r\nm=audio 4000 RTP/AVP 8\r\n"
            lines += [f"Contact: <sip:{self.host}:5060>", "Content-Type: application/sdp"]
        return "\r\n".join([*lines, f"Content-Length: {len(body)}", "", body])
