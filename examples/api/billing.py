"""A billing job: copies each charge from Tandem's CDRs into SQLite exactly once, and prints totals per account."""

import argparse
import json
import sqlite3
import time
from collections import defaultdict
from collections.abc import Iterator
from decimal import Decimal

from tandem_client.api.default import get_cdrs
from tandem_client.models import Cdr, Cdrs

from cluster import Cluster

SCHEMA = """
create table if not exists charge (
    cdr text, position integer, ended text, account text, amount text, currency text, primary key (cdr, position));
create table if not exists cursor (id integer primary key check (id = 1), next text);
"""


def charges(cdr: Cdr) -> Iterator[tuple[str, str, str]]:
    """The account, amount and currency of each charge. A forwarded call can have several."""
    if cdr.sell_amount:
        yield cdr.payer, cdr.sell_amount, cdr.currency
    for other in json.loads(cdr.other_charges or "[]"):
        yield other["account"], other["amount"], other["currency"]


def collect(cluster: Cluster, database: sqlite3.Connection) -> None:
    """Reads up to the newest CDR. Those of a node that is down follow the cursor when it is back."""
    while True:
        cursor = database.execute("select next from cursor").fetchone()
        start = {"after": cursor[0]} if cursor else {"since": "1970-01-01"}
        page: Cdrs = cluster.send(get_cdrs.sync_detailed, **start).parsed
        rows = [(cdr.id, at, cdr.ended, *charge) for cdr in page.cdrs for at, charge in enumerate(charges(cdr))]
        # One transaction, so that a crash neither skips nor repeats a page. The key drops a CDR written twice.
        with database:
            database.executemany("insert or ignore into charge values (?, ?, ?, ?, ?, ?)", rows)
            database.execute("insert or replace into cursor values (1, ?)", (page.next_,))
        if not page.more:
            return


def report(database: sqlite3.Connection) -> None:
    """Prints the account, number of charges, total and currency. SQLite would add the amounts as floats."""
    amounts: dict[tuple[str, str], list[Decimal]] = defaultdict(list)
    for account, amount, currency in database.execute("select account, amount, currency from charge"):
        amounts[account, currency].append(Decimal(amount))
    for (account, currency), each in sorted(amounts.items()):
        print(account, len(each), sum(each), currency)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("database", help="the SQLite file; it is created if needed")
    parser.add_argument("action", choices=["collect", "follow", "report"], help="`follow` collects every second")
    arguments = parser.parse_args()
    database = sqlite3.connect(arguments.database)
    database.executescript(SCHEMA)
    if arguments.action == "report":
        report(database)
        return
    cluster = Cluster()
    collect(cluster, database)
    while arguments.action == "follow":
        time.sleep(1)
        collect(cluster, database)


if __name__ == "__main__":
    main()
