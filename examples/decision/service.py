#!/usr/bin/env python3
"""Sends each call to the team in its X-Team header. Usage: SECRET=whsec_... service.py ADDRESS PORT"""

import base64
import hmac
import json
import os
import sys
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

TEAMS = {"sales": "+13035550100", "support": "+13035550101"}
KEY = base64.b64decode(os.environ["SECRET"].removeprefix("whsec_"))


def decide(headers: dict[str, str]) -> dict[str, object]:
    team = headers.get("x-team")
    if team is None:
        return {}
    if team not in TEAMS:
        return {"reject": 404}
    return {"to": TEAMS[team], "headers": {"X-Team": None}}


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers.get("content-length", 0)))
        sent = self.headers.get("webhook-timestamp", "0")
        digest = hmac.digest(KEY, f"{self.headers['webhook-id']}.{sent}.".encode() + body, "sha256")
        signature = self.headers.get("webhook-signature", "").encode()
        if not hmac.compare_digest(signature, b"v1," + base64.b64encode(digest)) or abs(time.time() - int(sent)) > 300:
            self.send_error(401)
            return
        reply = json.dumps(decide(json.loads(body)["headers"])).encode()
        self.send_response(200)
        self.send_header("content-type", "application/json")
        self.send_header("content-length", str(len(reply)))
        self.end_headers()
        self.wfile.write(reply)


ThreadingHTTPServer((sys.argv[1], int(sys.argv[2])), Handler).serve_forever()
