"""Prints `same NAME` or `differs NAME` for each test in pytest's JUnit reports. Usage: differences.py REPORT..."""

import sys
from urllib.parse import quote
from xml.etree import ElementTree

for report in sys.argv[1:]:
    for case in ElementTree.parse(report).iter("testcase"):
        name = ".".join(filter(None, (case.get("classname"), case.get("name")))).removeprefix("tests.")
        has_failed = any(part.tag in ("failure", "error") for part in case)
        print("differs" if has_failed else "same", quote(name, safe="[]"))
