"""Times the pages of the console and the portal on a node with many customers and DIDs.

It follows the links from the start page, as staff and as the largest customer, so a new page needs no change here.
It also times the previews of some changes. The exit code is 1 if a page fails, or if its median time is over
the limit. Loading a million DIDs takes an optimised build about two minutes.
"""
import argparse
import html
import http.cookiejar
import json
import os
import re
import signal
import statistics
import subprocess
import sys
import tempfile
import time
import urllib.error
import urllib.parse
import urllib.request
from collections import Counter, deque
from pathlib import Path
from typing import NamedTuple

HOST = "127.77.8.1"
URL = f"http://{HOST}:8060"
NODE = f"""
node = {{ name = "bench", site = "bench", data_dir = "data" }}
sip = {{ udp = ["{HOST}:5060"] }}
media = {{ address = "{HOST}", ports = [20000, 20199], workers = 1 }}
http = {{ listen = "{HOST}:8060" }}
"""
FIRST_DID = 442070000000
# The ranges of up to 1,000 DIDs in one import.
IMPORTED = 250
LARGEST = "customer0000"
# Pages that only a form or a script leads to, and the revisions before and of the import.
SEARCHES = [
    f"/customers/{LARGEST}", "/search?q=customer", "/search?q=44207", "/search?q=nowhere", "/history/1", "/history/2",
    "/numbers?q=4420709", "/numbers?q=London", "/numbers?status=free", "/numbers?status=quarantined",
    f"/numbers?account={LARGEST}&status=free", f"/numbers?account={LARGEST}&q=London", "/numbers/change?do=assign",
    "/numbers/change?do=edit&all=true&q=442070000", "/suggestions?table=number&q=4420709",
    "/suggestions?table=number&q=44", "/config/number?number.q=999", "/search?q=9999999", "/search?q=899999",
    "/config/user?user.sort=-Account", "/config/trunk?trunk.q=0999", "/customers?customers.q=0999",
]
DID = f"%2B{FIRST_DID}"
# Forms, with what is entered in them. They are previewed and not applied.
STAFF_FORMS = {
    f"/customers/{LARGEST}/limits": {"channels": "30"},
    f"/customers/{LARGEST}/divert": {"divert": f"user:{LARGEST}-0"},
    "/numbers/change?do=release": {"numbers": f"+{FIRST_DID}..+{FIRST_DID + 9}"},
}
PORTAL_FORMS = {
    f"/portal/numbers/{DID}": {"to": f"group:{LARGEST}-sales"},
    f"/portal/groups/{LARGEST}-sales": {"delete": "true"},
    f"/portal/phones/{LARGEST}-4": {"delete": "true"},
}


class Timing(NamedTuple):
    """The result of one page, in milliseconds."""

    median: float
    longest: float
    status: int
    page: str


class Browser:
    """A client with the cookies of one login."""

    def __init__(self) -> None:
        cookies = urllib.request.HTTPCookieProcessor(http.cookiejar.CookieJar())
        self.opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), cookies)

    def open(self, path: str, form: dict[str, str] | None = None) -> tuple[int, str, float]:
        """The status, the body, and the milliseconds until its last byte."""
        began = time.perf_counter()
        try:
            response = self.opener.open(URL + path, urllib.parse.urlencode(form).encode() if form else None, 60)
        except urllib.error.HTTPError as error:
            response = error
        with response:
            return response.status, response.read().decode(errors="replace"), (time.perf_counter() - began) * 1000

    def hidden_fields(self, path: str) -> dict[str, str]:
        found = re.findall(r'type="hidden" name="(.*?)" value="(.*?)"', self.open(path)[1])
        return {name: html.unescape(value) for name, value in found}

    def measure(self, path: str, form: dict[str, str] | None = None) -> tuple[Timing, str]:
        """Requests a page three times, and also returns its body."""
        status, body, first = self.open(path, form)
        times = [first] + [self.open(path, form)[2] for _ in range(2)]
        return Timing(statistics.median(times), max(times), status, f"POST {path}" if form else path), body

    def preview(self, forms: dict[str, dict[str, str]]) -> list[Timing]:
        return [self.measure(path, self.hidden_fields(path) | form)[0] for path, form in forms.items()]


class Node:
    """A standalone node in a directory."""

    def __init__(self, executable: Path, folder: Path) -> None:
        self.executable, self.folder = executable, folder
        (folder / "node.toml").write_text(NODE)
        with (folder / "log").open("w") as log:
            self.process = subprocess.Popen([executable, "node", "-c", "node.toml"], cwd=folder, stderr=log)

    def wait_ready(self) -> None:
        deadline = time.monotonic() + 30
        while self.process.poll() is None and time.monotonic() < deadline:
            try:
                if Browser().open("/readyz")[0] == 200:
                    return
            except OSError:
                pass
            time.sleep(0.1)
        sys.exit(f"the node did not start: {(self.folder / 'log').read_text()}")

    def run(self, command: str, file: str = "") -> str:
        """Runs a client command, which can read `file` under the name `input`."""
        (self.folder / "input").write_text(file)
        words = [str(self.executable), *command.split(), "--node", URL]
        done = subprocess.run(words, cwd=self.folder, capture_output=True, text=True, check=False)
        if done.returncode != 0:
            sys.exit(f"tandem {command}: {done.stderr[:2000]}")
        return done.stdout + done.stderr

    def sign_in(self, role: str, options: str = "") -> Browser:
        link = re.findall(r"/welcome\S+", self.run(f"logins create {role}@example.com --role {role} {options}"))[0]
        browser, password = Browser(), "a long enough password"
        browser.open(link, browser.hidden_fields(link) | {"new_password": password, "repeated": password})
        return browser


def tables(customers: int) -> str:
    """A provider whose customers have a trunk, five phones and a ring group each."""
    flags = ["recordings", "call_flows", "allowed_countries", "notifications", "api_keys", "colleagues"]
    rights = ", ".join(f"{flag} = true" for flag in flags)
    rows = ["""
deck = [{ name = "retail", currency = "EUR", rate = [{ prefix = "44", rate = "0.02" }] }]
plan = [{ name = "world", route = [{ prefix = "", trunks = ["carrier"] }] }]
[[trunk]]
name = "carrier"
egress = { gateways = [{ address = "127.77.8.2:5060", ping_seconds = 0 }] }"""]
    for serial in range(customers):
        name = f"customer{serial:04}"
        rows.append(f"""[[account]]
name = "{name}"
currency = "EUR"
plan = "world"
sell_deck = "retail"
api_rate = 100000
fee = [{{ name = "dids", per = "number", amount = "1.50" }}]
self_service = {{ phones = 50, {rights} }}
[[trunk]]
name = "{name}-pbx"
account = "{name}"
ingress = {{ username = "{name}", password = "a-long-password", registers = true, plan = "world" }}
[[group]]
name = "{name}-sales"
account = "{name}"
members = ["user:{name}-0", "user:{name}-1"]""")
        rows += [f'[[user]]\nname = "{name}-{n}"\naccount = "{name}"\npassword = "a-long-password"' for n in range(5)]
    return "\n".join(rows)


def ranges(start: int, end: int, cells: str) -> str:
    """CSV rows for the DIDs with these serial numbers."""
    firsts = range(FIRST_DID + start, FIRST_DID + end, 1000)
    return "".join(f"+{first},+{min(first + 1000, FIRST_DID + end) - 1}{cells}\n" for first in firsts)


def fill(node: Node, customers: int, dids: int) -> None:
    """Loads the tables. One customer has a tenth of the DIDs, and a tenth are in stock."""
    node.run("apply -y -f input", tables(customers))
    assigned = dids - dids // 10
    ends = [0] + [dids // 10 + (assigned - dids // 10) * n // (customers - 1) for n in range(customers)]
    rows = (ranges(ends[n], ends[n + 1], f",customer{n:04},trunk:customer{n:04}-pbx") for n in range(customers))
    lines = "".join(rows).splitlines(keepends=True)
    for at in range(0, len(lines), IMPORTED):
        node.run("import numbers input", "number,last_number,account,to\n" + "".join(lines[at:at + IMPORTED]))
    node.run("import numbers input --stock --label London", "number,last_number\n" + ranges(assigned, dids, ""))
    node.run(f"ports in first +441134960000..+441134960099 --account {LARGEST} --to trunk:{LARGEST}-pbx")
    node.run("ports confirm first --at 7d")
    counts = json.loads(Browser().open("/api/v1/number-stock")[1])["counts"]
    if counts["active"] + counts["free"] != dids:
        sys.exit(f"the node does not have {dids} DIDs: {counts}")


def crawl(browser: Browser, starts: list[str]) -> list[Timing]:
    """Times one page of each kind."""
    def kind(path: str) -> str:
        return re.sub(r"\d+|(?<==)[^&]*", "", path)

    queue, seen, results = deque(starts), {kind(path) for path in starts}, []
    variants: Counter[str] = Counter()
    while queue:
        timing, body = browser.measure(queue.popleft())
        results.append(timing)
        for link in map(html.unescape, re.findall(r'<a [^>]*?href="(/[^/"#][^"#]*)', body)):
            page = kind(link).partition("?")[0]
            # The parameters of a page's lists combine without end.
            if kind(link) not in seen and variants[page] < 6 and not link.startswith("/api/"):
                seen.add(kind(link))
                variants[page] += 1
                queue.append(link)
    return results


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("tandem", type=Path, nargs="?", default=os.environ.get("TANDEM_BIN"), help="or TANDEM_BIN")
    parser.add_argument("--customers", type=int, default=1000)
    parser.add_argument("--dids", type=int, default=1_000_000)
    parser.add_argument("--limit-ms", type=float, default=100)
    options = parser.parse_args()
    if not (options.tandem and options.tandem.is_file()) or not 2 <= options.customers <= options.dids // 10:
        parser.error("it needs an executable, at least two customers, and ten DIDs per customer")
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("stopped"))
    began = time.monotonic()
    with tempfile.TemporaryDirectory() as folder:
        node = Node(options.tandem.resolve(), Path(folder))
        try:
            node.wait_ready()
            fill(node, options.customers, options.dids)
            seconds = time.monotonic() - began
            print(f"{options.customers} customers and {options.dids} DIDs loaded in {seconds:.0f} s", flush=True)
            admin, customer = node.sign_in("admin"), node.sign_in("customer", f"--account {LARGEST}")
            staff = crawl(admin, ["/", *SEARCHES]) + admin.preview(STAFF_FORMS)
            portal = crawl(customer, ["/portal", "/portal/numbers?q=44207009"]) + customer.preview(PORTAL_FORMS)
        finally:
            node.process.kill()
            node.process.wait()
    if len(staff) < len(SEARCHES) + 20 or len(portal) < 20:
        sys.exit("too few pages were found; signing in has probably failed")
    results = sorted(staff + portal, reverse=True)
    failed = [result for result in results if result.median > options.limit_ms or result.status != 200]
    print("median ms  longest  status  page")
    for median, longest, status, path in sorted({*results[:15], *failed}, reverse=True):
        print(f"{median:9.1f} {longest:8.1f} {status:7}  {path}")
    print(f"{len(staff)} console and {len(portal)} portal pages, median {results[len(results) // 2].median:.1f} ms; "
          f"{len(failed)} failed or over {options.limit_ms:g} ms; {time.monotonic() - began:.0f} s in all")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
