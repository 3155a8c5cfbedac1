"""Serves the ClickHouse engine (chdb) through the part of ClickHouse's HTTP interface that the sink uses.

Usage: clickhouse.py HOST PORT DIRECTORY
"""

import base64
import sys
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Lock
from urllib.parse import parse_qsl, urlsplit

from chdb.session import Session

AUTHORIZATION = "Basic " + base64.b64encode(b"tandem:p@ss").decode()
# Parameters of the HTTP interface. All others are settings of the engine.
NOT_SETTINGS = {"database", "default_format", "wait_end_of_query"}

session = Session(sys.argv[3])
session.query("CREATE DATABASE IF NOT EXISTS records")
lock = Lock()


def run(parameters: dict[str, str], statement: str) -> bytes:
    with lock:
        session.query(f"USE {parameters.get('database', 'default')}")
        for name in parameters.keys() - NOT_SETTINGS:
            session.query(f"SET {name} = '{parameters[name]}'")
        result = session.query(statement, parameters.get("default_format", "TabSeparated"))
        return b"" if result is None else result.bytes()


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_POST(self) -> None:
        statement = self.rfile.read(int(self.headers["content-length"])).decode()
        if self.headers["authorization"] != AUTHORIZATION:
            status, body = 403, b"Code: 516. DB::Exception: Authentication failed"
        else:
            try:
                status, body = 200, run(dict(parse_qsl(urlsplit(self.path).query)), statement)
            except RuntimeError as error:
                status, body = 500, str(error).encode()
        self.send_response(status)
        self.send_header("content-length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


ThreadingHTTPServer((sys.argv[1], int(sys.argv[2])), Handler).serve_forever()
