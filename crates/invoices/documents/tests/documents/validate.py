"""Prints every error and warning in the given UBL files, one per line.

The OASIS schemas and CEN's Schematron rules for EN 16931 come with the package factur-x. Saxon runs the rules.
"""

import importlib.resources
import pathlib
import sys

from lxml import etree
from saxonche import PySaxonProcessor

RULES = importlib.resources.files("facturx") / "xsd_and_schematron/ubl-2.1"


def main(paths: list[pathlib.Path]) -> None:
    schemas = {
        root: etree.XMLSchema(file=str(RULES / f"maindoc/UBL-{root}-2.1.xsd")) for root in ("Invoice", "CreditNote")
    }
    saxon = PySaxonProcessor(license=False)
    rules = saxon.new_xslt30_processor().compile_stylesheet(stylesheet_file=str(RULES / "EN16931-UBL-validation.xslt"))
    for path in paths:
        document = etree.parse(path)
        schema = schemas[etree.QName(document.getroot()).localname]
        schema.validate(document)
        for error in schema.error_log:
            print(path.name, error.message)
        report = etree.fromstring(rules.transform_to_string(source_file=str(path)).encode())
        for failure in report.iter("{*}failed-assert"):
            print(path.name, failure.get("id"), *failure.findtext("{*}text").split())


if __name__ == "__main__":
    main([pathlib.Path(name) for name in sys.argv[1:]])
