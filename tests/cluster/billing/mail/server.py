"""An SMTP server (aiosmtpd) that prints each message as a line of JSON. Arguments: its address and its directory.

Port 2587 requires STARTTLS and AUTH PLAIN, 2465 implicit TLS and AUTH LOGIN, and 2525 has neither. A file in the
directory that is named like a recipient holds the reply that refuses that recipient. Port 2443 issues OAuth tokens.
"""

import asyncio
import base64
import email.policy
import json
import pathlib
import re
import ssl
import sys
import urllib.parse

from aiosmtpd.smtp import SMTP, AuthResult, Envelope, LoginPassword, Session

HOST, DIRECTORY = sys.argv[1], pathlib.Path(sys.argv[2])


class Handler:
    async def auth_XOAUTH2(self, server: SMTP, words: list[str]) -> AuthResult:
        is_valid = base64.b64decode(words[1]) == b"user=tandem\x01auth=Bearer granted\x01\x01"
        return AuthResult(success=is_valid and server.session.host_name == "switch.example", handled=False)

    async def handle_RCPT(self, _: SMTP, session: Session, envelope: Envelope, address: str, options: list[str]) -> str:
        try:
            return (DIRECTORY / address).read_text()
        except FileNotFoundError:
            envelope.rcpt_tos.append(address)
            return "250 OK"

    async def handle_DATA(self, server: SMTP, session: Session, envelope: Envelope) -> str:
        message = email.message_from_bytes(envelope.original_content, policy=email.policy.strict)
        files = {part.get_filename(): part.get_content() for part in message.iter_attachments()}
        for name, content in files.items():
            (DIRECTORY / name).write_bytes(content)
        summary = {
            "to": ",".join(envelope.rcpt_tos),
            "from": message["from"].addresses[0].display_name,
            "subject": message["subject"],
            "body": message.get_body().get_content(),
            "files": list(files),
            "secure": bool(session.authenticated and server.transport.get_extra_info("ssl_object")),
        }
        print(json.dumps(summary), flush=True)
        return "250 OK"


def authenticate(_: SMTP, session: Session, envelope: Envelope, mechanism: str, given: LoginPassword) -> AuthResult:
    return AuthResult(success=given == (b"tandem", b"correct horse"), handled=False)


def protocol(**options: object) -> SMTP:
    return SMTP(Handler(), hostname="mail.example", authenticator=authenticate, **options)


async def issue_token(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    length = re.findall(rb"(?i)content-length: (\d+)", await reader.readuntil(b"\r\n\r\n"))[0]
    form = dict(urllib.parse.parse_qsl((await reader.readexactly(int(length))).decode()))
    status, body = {
        ("client_credentials", "correct horse"): (200, '{"access_token": "granted", "expires_in": "3599"}'),
        ("client_credentials", "throttled"): (429, "Slow down"),
    }.get((form["grant_type"], form["client_secret"]), (400, '{"error": "invalid_grant"}'))
    writer.write(f"HTTP/1.1 {status} X\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode())
    await writer.drain()
    writer.close()


async def main() -> None:
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(DIRECTORY / "smtp.pem")
    listen = asyncio.get_running_loop().create_server
    starttls = {"tls_context": tls, "require_starttls": True, "auth_required": True}
    await listen(lambda: protocol(auth_exclude_mechanism=["LOGIN"], **starttls), HOST, 2587)
    await listen(lambda: protocol(auth_exclude_mechanism=["PLAIN"], auth_require_tls=False), HOST, 2465, ssl=tls)
    await listen(protocol, HOST, 2525)
    await asyncio.start_server(issue_token, HOST, 2443, ssl=tls)
    print("listening", flush=True)
    await asyncio.Event().wait()


if __name__ == "__main__":
    asyncio.run(main())
