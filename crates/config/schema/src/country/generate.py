#!/usr/bin/env python3
"""Generates table.rs from the metadata of Google's libphonenumber (Apache-2.0), via the PyPI package `phonenumbers`.

    pip install phonenumbers && ./generate.py > table.rs

Edit this file, not the table. For each country it extracts the dialling rules: the country code, the international
prefixes, the trunk prefix and the number lengths.
"""

import re._parser as parser

import phonenumbers
from phonenumbers import PhoneMetadata

LONGEST = 15  # digits of a number with its country code (E.164)
MOST_EXITS = 16  # some countries have one for each carrier


def expand(nodes):
    """Every string that a parsed digit pattern matches."""
    found = [""]
    for op, value in nodes:
        found = [head + tail for head in found for tail in ways(str(op), value)]
    return found


def ways(op, value):
    if op == "LITERAL":
        return [chr(value)]
    if op == "IN":
        return [digit for item in value for digit in signs(*item)]
    if op == "SUBPATTERN":
        return expand(value[3])
    if op == "BRANCH":
        return [text for branch in value[1] for text in expand(branch)]
    if op == "MAX_REPEAT":
        low, high, inner = value
        texts, again = [], [""]
        for times in range(high + 1):
            texts += again if times >= low else []
            again = [head + tail for head in again for tail in expand(inner)]
        return texts
    raise ValueError(op)


def signs(op, value):
    if str(op) == "LITERAL":
        return [chr(value)]
    if str(op) == "RANGE":
        return [chr(sign) for sign in range(value[0], value[1] + 1)]
    return list("0123456789")


def shapes(nodes):
    """The first digit and the length of every text that a parsed pattern matches."""
    found = {("", 0)}
    for op, value in nodes:
        found = {(a or b, n + m) for a, n in found for b, m in shape(str(op), value)}
    return found


def shape(op, value):
    if op == "LITERAL":
        return {(chr(value), 1)}
    if op == "IN":
        return {(digit, 1) for item in value for digit in signs(*item)}
    if op == "SUBPATTERN":
        return shapes(value[3])
    if op == "BRANCH":
        return {found for branch in value[1] for found in shapes(branch)}
    if op == "MAX_REPEAT":
        low, high, inner = value
        all_of, again = set(), {("", 0)}
        for times in range(high + 1):
            all_of |= again if times >= low else set()
            again = {(a or b, n + m) for a, n in again for b, m in shapes(inner)}
        return all_of
    raise ValueError(op)


def exits(country):
    """The international prefixes, the usual one first."""
    usual = country.preferred_international_prefix
    if usual:
        return usual.replace("~", "")
    known = sorted(expand(parser.parse(country.international_prefix)), key=lambda text: (text != "00", text == "000", text))
    return " ".join(known[:1] if known[0] == "00" else known[:MOST_EXITS])


def bits(places):
    return sum(1 << place for place in set(places))


def row(region):
    country = PhoneMetadata.metadata_for_region(region, None)
    code = str(country.country_code)
    lengths = [length for length in country.general_desc.possible_length if length + len(code) <= LONGEST]
    if code == "1":
        lengths = [10]  # a few seven-digit Canadian numbers are dialled as local numbers
    pattern = parser.parse(country.general_desc.national_number_pattern)
    ten = [int(first) for first, length in shapes(pattern) if length + len(code) == 10]
    texts = ", ".join(f'"{text}"' for text in (region, code, exits(country), country.national_prefix or ""))
    return f"    plan({texts}, {bits(lengths):#06x}, {bits(ten):#05x}),"


def main():
    regions = sorted(phonenumbers.SUPPORTED_REGIONS)
    print(f"//! Written by `generate.py` from the metadata of libphonenumber {phonenumbers.__version__}; see there.\n")
    print("use super::{Plan, plan};\n")
    print("/// By country, in the order of their letters.")
    print(f"pub(super) static PLANS: [Plan; {len(regions)}] = [")
    print("\n".join(map(row, regions)))
    print("];")


if __name__ == "__main__":
    main()
