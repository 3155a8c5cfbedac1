"""A small portal: signs up a customer with a SIP user and a DID, shows its balance and changes its forwarding.

It has no login of its own. Put one in front of it before anyone else can reach it.
"""

import argparse
import uuid
from collections.abc import Callable
from functools import partial
from html import escape
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any
from urllib.parse import parse_qsl, quote, unquote

from tandem_client.api.default import get_accounts, get_numbers, get_numbers_number, patch_numbers_number, post_changes
from tandem_client.models import Changes, NumberPatch
from tandem_client.types import Response

from cluster import Cluster, RefusedError

Form = dict[str, str]


def form(action: str, button: str, fields: Form, hidden: Form) -> str:
    """A form with a fresh idempotency key, so that submitting it twice has the effect of once."""
    shown = [f'<p><label>{name} <input name="{name}" value="{escape(text)}"></label>' for name, text in fields.items()]
    hidden = {**hidden, "key": uuid.uuid4().hex}
    kept = [f'<input type="hidden" name="{name}" value="{escape(text)}">' for name, text in hidden.items()]
    return f'<form method="post" action="{escape(action)}">{"".join(shown + kept)}<button>{button}</button></form>'


class Portal:
    """The pages and actions. All state is in Tandem."""

    def __init__(self, domain: str, plan: str, deck: str) -> None:
        self.cluster = Cluster()
        self.domain = domain
        self.defaults = {"currency": "EUR", "billing": "prepaid", "plan": plan, "sell_deck": deck}

    def sign_up(self, sent: Form) -> None:
        """Creates the account, its user and its DID as one revision, or nothing."""
        name, number = sent["name"], sent["number"]
        domain = f"{name}.{self.domain}"
        user = f"reception@{domain}"
        rows = {
            "accounts": {"name": name, "domain": domain, **self.defaults},
            "users": {"name": user, "account": name, "password": sent["password"], "caller": number},
            "numbers": {"number": number, "account": name, "to": f"user:{user}"},
        }
        changes = [{"action": "create", "table": table, "row": row} for table, row in rows.items()]
        body = Changes.from_dict({"changes": changes})
        self.cluster.send(post_changes.sync_detailed, body=body, idempotency_key=sent["key"], comment="sign-up")

    def acting_for(self, account: str) -> Callable[..., Response[Any]]:
        """Sends requests with `Tandem-Account`, so that Tandem checks the customer's input and hides our costs."""
        # Quoting leaves a valid name unchanged, and makes any other fit for a header.
        return partial(self.cluster.send, tandem_account=quote(account, safe="+"))

    def forward(self, account: str, sent: Form) -> None:
        """Changes one field. The ETag keeps the request from overwriting a newer change."""
        self.acting_for(account)(
            patch_numbers_number.sync_detailed,
            sent["number"],
            body=NumberPatch(to=sent["to"]),
            if_match=sent["etag"],
            idempotency_key=sent["key"],
        )

    def customer(self, account: str) -> str:
        send = self.acting_for(account)
        page = f"<h1>{escape(account)}</h1>"
        for one in send(get_accounts.sync_detailed).parsed.accounts:
            page += f"<p>Balance: {escape(one.balance)} {escape(one.currency)}"
        for listed in send(get_numbers.sync_detailed).parsed.numbers:
            row = send(get_numbers_number.sync_detailed, listed.number)
            hidden = {"number": listed.number, "etag": row.headers["etag"]}
            page += f"<h2>{escape(listed.number)}</h2>"
            page += form(f"/customers/{quote(account)}", "Forward", {"to": row.parsed.to}, hidden)
        return page


def handler(portal: Portal) -> type[BaseHTTPRequestHandler]:
    class Handler(BaseHTTPRequestHandler):
        def account(self) -> str | None:
            return unquote(self.path.removeprefix("/customers/")) if self.path.startswith("/customers/") else None

        def do_GET(self) -> None:
            account = self.account()
            sign_up = form("/", "Sign up", {"name": "", "number": "", "password": ""}, {})
            try:
                self.respond(200, portal.customer(account) if account else f"<h1>Sign up</h1>{sign_up}")
            except RefusedError as refused:
                self.refuse(refused)

        def do_POST(self) -> None:
            length = min(int(self.headers.get("content-length", 0)), 10_000)
            sent = dict(parse_qsl(self.rfile.read(length).decode(), keep_blank_values=True))
            account = self.account()
            try:
                if account:
                    portal.forward(account, sent)
                else:
                    portal.sign_up(sent)
            except RefusedError as refused:
                self.refuse(refused)
            else:
                self.respond(303, "", location=f"/customers/{quote(account or sent['name'])}")

        def refuse(self, refused: RefusedError) -> None:
            field = f"{refused.problem.field}: " if refused.problem.field else ""
            self.respond(refused.status, f"<h1>That did not work</h1><p>{escape(field + refused.problem.error)}")

        def respond(self, status: int, body: str, location: str | None = None) -> None:
            self.send_response(status)
            self.send_header("content-type", "text/html; charset=utf-8")
            if location:
                self.send_header("location", location)
            self.end_headers()
            self.wfile.write(f"<!doctype html><title>Portal</title>{body}".encode())

    return Handler


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--listen", default="127.0.0.1:8070", help="the portal's address and port")
    parser.add_argument("--domain", default="sip.example", help="a customer's SIP domain is NAME.DOMAIN")
    parser.add_argument("--plan", required=True, help="the routing plan of new customers")
    parser.add_argument("--deck", required=True, help="the sell deck of new customers, in EUR")
    arguments = parser.parse_args()
    host, port = arguments.listen.rsplit(":", 1)
    portal = Portal(arguments.domain, arguments.plan, arguments.deck)
    ThreadingHTTPServer((host, int(port)), handler(portal)).serve_forever()


if __name__ == "__main__":
    main()
