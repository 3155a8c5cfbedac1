"""Times the pages of the console and the portal on a node with many customers and DIDs.

It follows the links from the start page, as staff and as the largest customer, so a new page needs no change here.
The exit code is 1 if a page fails, or if its median time is over the limit.
"""
import argparse
import html
import http.cookiejar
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
IMPORTED = 100
LARGEST = "customer0000"
# Pages that only a form or a script leads to, and the revisions before and of the import.
SEARCHES = [
    f"/customers/{LARGEST}", "/search?q=customer", "/search?q=44207", "/search?q=nowhere", "/history/1", "/history/2",
    "/numbers?q=4420709", "/numbers?q=London", "/numbers?status=free", "/numbers?status=quarantined",
    f"/numbers?account={LARGEST}&status=free", f"/numbers?account={LARGEST}&q=London", "/numbers/change?do=assign",
    "/numbers/change?do=edit&all=true&q=442070000", "/suggestions?table=number&q=4420709",
    "/suggestions?table=number&q=44", "/config/number?number.q=999",
]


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
        hidden = dict(re.findall(r'type="hidden" name="(.*?)" value="(.*?)"', browser.open(link)[1]))
        browser.open(link, {**hidden, "new_password": password, "repeated": password})
        return browser


def tables(customers: int, is_current: bool) -> str:
    """A provider whose customers have a trunk, five phones and a ring group each."""
    rights = "self_service = { phones = 50, call_flows = true, countries = true, api_keys = true, colleagues = true }"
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
{rights if is_current else ""}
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


def fill(node: Node, customers: int, dids: int, is_current: bool, deadline: float) -> int:
    """Loads DIDs until the deadline, and returns their number. One customer has a tenth, and a tenth are in stock."""
    node.run("apply -y -f input", tables(customers, is_current))
    assigned = dids - dids // 10 if is_current else dids
    ends = [0] + [dids // 10 + (assigned - dids // 10) * n // (customers - 1) for n in range(customers)]
    rows = (ranges(ends[n], ends[n + 1], f",customer{n:04},trunk:customer{n:04}-pbx") for n in range(customers))
    lines, loaded = "".join(rows).splitlines(keepends=True), 0
    while lines and (loaded == 0 or time.monotonic() < deadline):
        part, lines = lines[:IMPORTED], lines[IMPORTED:]
        node.run("import numbers input", "number,last_number,account,to\n" + "".join(part))
        loaded = int(part[-1].split(",")[1]) + 1 - FIRST_DID
    if is_current:
        first, loaded = loaded, loaded * dids // assigned
        node.run("import numbers input --stock --label London", "number,last_number\n" + ranges(first, loaded, ""))
        node.run(f"ports in first +441134960000..+441134960099 --account {LARGEST} --to trunk:{LARGEST}-pbx")
        node.run("ports confirm first --at 7d")
    return loaded


def crawl(browser: Browser, starts: list[str]) -> list[tuple[float, float, int, str]]:
    """The median and longest milliseconds, the status and the path of one page of each kind."""
    def kind(path: str) -> str:
        return re.sub(r"\d+|(?<==)[^&]*", "", path)

    queue, seen, results = deque(starts), {kind(path) for path in starts}, []
    variants: Counter[str] = Counter()
    while queue:
        path = queue.popleft()
        status, body, first = browser.open(path)
        times = [first] + [browser.open(path)[2] for _ in range(2 if first < 1000 else 0)]
        results.append((statistics.median(times), max(times), status, path))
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
    parser.add_argument("--load-seconds", type=float, default=60, help="a slow build gets fewer DIDs, and fails")
    options = parser.parse_args()
    if not (options.tandem and options.tandem.is_file()) or not 2 <= options.customers <= options.dids // 10:
        parser.error("it needs an executable, at least two customers, and ten DIDs per customer")
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("stopped"))
    began = time.monotonic()
    with tempfile.TemporaryDirectory() as folder:
        node = Node(options.tandem.resolve(), Path(folder))
        try:
            node.wait_ready()
            # An older release has no stock, and is measured without it.
            is_current = Browser().open("/api/v1/number-stock")[0] == 200
            dids = fill(node, options.customers, options.dids, is_current, began + options.load_seconds)
            print(f"{options.customers} customers and {dids} DIDs loaded in {time.monotonic() - began:.0f} s")
            searches = [path for path in SEARCHES if is_current or not path.startswith(("/numbers", "/suggestions"))]
            staff = crawl(node.sign_in("admin"), ["/", *searches])
            portal = crawl(node.sign_in("customer", f"--account {LARGEST}"), ["/portal"])
        finally:
            node.process.kill()
            node.process.wait()
    if len(staff) < len(searches) + 20 or len(portal) < 5:
        sys.exit("too few pages were found; signing in has probably failed")
    results = sorted(staff + portal, reverse=True)
    failed = [result for result in results if result[0] > options.limit_ms or result[2] != 200]
    print("median ms  longest  status  page")
    for median, longest, status, path in sorted({*results[:15], *failed}, reverse=True):
        print(f"{median:9.1f} {longest:8.1f} {status:7}  {path}")
    print(f"{len(staff)} console and {len(portal)} portal pages, median {results[len(results) // 2][0]:.1f} ms; "
          f"{len(failed)} failed or over {options.limit_ms:g} ms; {time.monotonic() - began:.0f} s in all")
    if dids < options.dids:
        print(f"only {dids} of {options.dids} DIDs were loaded; use an optimised build, or raise --load-seconds")
    return 1 if failed or dids < options.dids else 0


if __name__ == "__main__":
    sys.exit(main())
