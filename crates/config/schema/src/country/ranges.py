#!/usr/bin/env python3
"""Writes ranges.txt and examples.txt from the metadata of Google's libphonenumber (Apache-2.0).

    pip install --upgrade phonenumbers && ./ranges.py

Each line of ranges.txt has a kind, a country or calling code, and values:

    name            the English name
    code, area      international prefixes of the country; an area takes precedence
    premium         national prefixes, with `/` and a hexadecimal bit set of E.164 lengths unless all lengths count
    service         the same for personal, shared-cost, pager and universal access numbers
    emergency       numbers
    short           public short codes, in which x is any digit
"""

from collections.abc import Iterable, Iterator
from importlib import import_module
from itertools import product
from pathlib import Path
from typing import Any

# Imported by name, so that the type check needs neither the package nor stubs of the private parser.
phonenumbers = import_module("phonenumbers")
locales = import_module("phonenumbers.geodata.locale")
parser = import_module("re._parser")

# The digits that each position of a number may have.
Shape = tuple[str, ...]

ANY = "0123456789"
ALL_LENGTHS = 0xFFFF
# A range that holds no other type of number is not divided beyond this many national digits.
RANGE_DIGITS = 3
LONGEST_SHORT_CODE = 6
ORDINARY = ["fixed_line", "mobile", "toll_free", "voip"]
SERVICE = ["personal_number", "shared_cost", "pager", "uan"]
# Satellite and international networks, all of whose numbers share revenue.
NETWORKS = "870 878 881 882 883 979"
# Names that the package lacks, or has in an older form.
NAMES = {
    "AC": "Ascension Island",
    "CD": "Congo (Democratic Republic)",
    "MK": "North Macedonia",
    "SZ": "Eswatini",
    "TA": "Tristan da Cunha",
    "XK": "Kosovo",
}


def expand(nodes: Any) -> list[Shape]:
    """The shapes that a parsed regular expression matches."""
    found: list[Shape] = [()]
    for op, value in nodes:
        found = [head + tail for head, tail in product(found, alternatives(str(op), value))]
    return found


def alternatives(op: str, value: Any) -> list[Shape]:
    match op:
        case "LITERAL":
            return [(chr(value),)]
        case "RANGE":
            return [("".join(map(chr, range(value[0], value[1] + 1))),)]
        case "CATEGORY":
            return [(ANY,)]
        case "IN":
            return [("".join(expand(value)[0]),)]
        case "SUBPATTERN":
            return expand(value[3])
        case "BRANCH":
            return [shape for branch in value[1] for shape in expand(branch)]
        case "MAX_REPEAT":
            return [shape for times in range(value[0], value[1] + 1) for shape in expand(list(value[2]) * times)]
    raise ValueError(op)


def shapes(plans: Iterable[Any], kinds: list[str]) -> set[Shape]:
    """The shapes of some types of number."""
    types = [getattr(plan, kind) for plan in plans for kind in kinds]
    patterns = [one.national_number_pattern for one in types if one and one.national_number_pattern]
    return {shape for pattern in patterns for shape in expand(parser.parse(pattern))}


def after(digit: str, some: set[Shape]) -> set[Shape]:
    return {shape[1:] for shape in some if shape and digit in shape[0]}


def ranges(wanted: set[Shape], others: set[Shape], code: str, prefix: str = "") -> dict[str, int]:
    """The disjoint prefixes of `wanted`, each with the lengths at which it has none of `others`."""
    if not wanted:
        return {}
    is_whole = all(digits == ANY for shape in wanted for digits in shape)
    if not others and (is_whole or len(prefix) >= RANGE_DIGITS):
        return {prefix: ALL_LENGTHS}
    own = set(map(len, wanted))
    if is_whole and all(digits == ANY for shape in others if len(shape) in own for digits in shape):
        # Longer numbers count, because networks ignore extra digits.
        rest = set(range(min(own), 16)) - set(map(len, others))
        lengths = sum(1 << (len(code + prefix) + length) for length in rest) & ALL_LENGTHS
        return {prefix: lengths} if own & rest else {}
    found: dict[str, int] = {}
    for digit in ANY:
        found |= ranges(after(digit, wanted), after(digit, others), code, prefix + digit)
    is_uniform = list(found) == [prefix + digit for digit in ANY] and len(set(found.values())) == 1
    return {prefix: found[prefix + "0"]} if is_uniform else found


def spelled(some: Iterable[Shape], wildcard: str = ANY) -> list[str]:
    choices = ([wildcard if digits == ANY else digits for digits in shape] for shape in some)
    return sorted({"".join(number) for shape in choices for number in product(*shape)})


def of_code(code: str, plans: list[Any]) -> Iterator[list[str]]:
    premium, service = shapes(plans, ["premium_rate"]), shapes(plans, SERVICE)
    if code == "44":
        # Banks and surgeries use the cheap 084 range, and personal numbers (070) are a usual target of fraud.
        swapped = {shape for shape in premium | service if shape[:2] in [("8", "4"), ("7", "0")]}
        premium, service = premium ^ swapped, service ^ swapped
    if code == "34":
        premium.add(("9", "0", "5", *[ANY] * 6))  # Televoting
    ordinary = shapes(plans, ORDINARY)
    for kind, wanted, others in [("premium", premium, ordinary | service), ("service", service, ordinary)]:
        found = ranges(wanted, others, code).items()
        yield [kind, code, *(prefix if bits == ALL_LENGTHS else f"{prefix}/{bits:x}" for prefix, bits in found)]
    yield ["code", plans[0].id, code]
    for plan in plans[1:] if len(code) == 1 else []:
        areas = [shape[:3] for shape in shapes([plan], ["fixed_line", "mobile"])]
        leading = expand(parser.parse(plan.leading_digits)) if plan.leading_digits else areas
        yield ["area", plan.id, *(code + area for area in spelled(leading) if not area.startswith("800"))]


def of_country(region: str) -> Iterator[list[str]]:
    name = NAMES.get(region) or locales.LOCALE_DATA[region]["en"]
    name = locales.LOCALE_DATA[region][name[1:]] if name.startswith("*") else name
    yield ["name", region, name.replace(" And ", " and ").replace(" Of ", " of ")]
    plan = phonenumbers.PhoneMetadata.short_metadata_for_region(region)
    if not plan:
        return
    emergency = shapes([plan], ["emergency"])
    codes = {shape for shape in shapes([plan], ["short_code"]) if len(shape) <= LONGEST_SHORT_CODE}
    numbers = spelled(emergency)
    if phonenumbers.country_code_for_region(region) == 1:
        # Longer codes are for text messages, and 112 works only on mobile phones.
        codes = {shape for shape in codes if len(shape) == 3 or shape[0] == "1"}
        numbers = [number for number in numbers if number != "112"]
    yield ["emergency", region, *numbers]
    yield ["short", region, *spelled(codes | emergency, "x")]


def examples(region: str) -> list[str]:
    types = phonenumbers.PhoneNumberType
    numbers = [phonenumbers.example_number_for_type(region, kind) for kind in (types.FIXED_LINE, types.MOBILE)]
    return [region, *(phonenumbers.format_number(one, phonenumbers.PhoneNumberFormat.E164) for one in numbers if one)]


def write(name: str, lines: Iterable[list[str]]) -> None:
    credit = f"libphonenumber {phonenumbers.__version__}, Copyright The Libphonenumber Authors, Apache-2.0"
    text = "".join(" ".join(line) + "\n" for line in lines)
    Path(__file__).with_name(name).write_text(f"# Generated by ranges.py from {credit}.\n{text}", encoding="utf-8")


def main() -> None:
    regions = sorted(phonenumbers.SUPPORTED_REGIONS)
    lines = [["premium", "+", NETWORKS], *(line for region in regions for line in of_country(region))]
    for code, sharing in phonenumbers.COUNTRY_CODE_TO_REGION_CODE.items():
        if sharing[0] in regions:
            lines += of_code(str(code), [phonenumbers.PhoneMetadata.metadata_for_region(one) for one in sharing])
    write("ranges.txt", sorted(line for line in lines if len(line) > 2))
    write("examples.txt", map(examples, regions))


if __name__ == "__main__":
    main()
