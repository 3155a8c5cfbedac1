"""Reads the configuration that the manual prints, so that the suite tests the pages themselves."""

import re
import textwrap
from pathlib import Path

from checks import Failure

PARTNER_GUIDES = Path(__file__).resolve().parents[2] / "docs/partners"


def read_code_block(page: str, heading: str) -> str:
    """The first fenced or indented block under a heading."""
    text = (PARTNER_GUIDES / page).read_text()
    section = text.partition(f"\n## {heading}\n")[2].partition("\n## ")[0]
    fenced = re.search(r"^```\w*\n(.*?)^```", section, re.MULTILINE | re.DOTALL)
    block = fenced or re.search(r"\n\n( {4}.*\n(?: {4}.*\n|\n)*)", section)
    if block is None:
        raise Failure(f'{page} has no code block under "{heading}"')
    return textwrap.dedent(block[1])


def read_pjsip_conf() -> str:
    return read_code_block("asterisk.md", "Configure Asterisk")


def read_tables() -> str:
    return read_code_block("examples.md", "An American PBX")


def list_registrations() -> list[str]:
    """The names of the registrations in `pjsip.conf`."""
    return re.findall(r"^\[([\w-]+)\].*\n(?:.+\n)*?server_uri =", read_pjsip_conf(), re.MULTILINE)
