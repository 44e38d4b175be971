"""Packs the program `rail` as the wheel ticketrail-rail. Usage: rail_wheel.py PROGRAM VERSION LICENSE OUT_DIR

The wheel also gets the notices and the SBOM in the folder $TICKETRAIL_NOTICES, if that is set.
"""

import os
import platform
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

METADATA = """\
Metadata-Version: 2.4
Name: ticketrail-rail
Version: {version}
Summary: The Ticketrail server and its command line, the program rail
License-Expression: Apache-2.0
{licenses}
Project-URL: Source, https://github.com/ticketrail/ticketrail
Description-Content-Type: text/markdown

This package installs `rail`, the server and command line of Ticketrail, so that an application's tests can start a node.
The Python SDK is `ticketrail-client`.
"""
WHEEL = "Wheel-Version: 1.0\nGenerator: ticketrail\nRoot-Is-Purelib: false\nTag: py3-none-{tag}\n"


def run(*command: str | Path) -> str:
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout


def main(program: Path, version: str, license: Path, out: Path) -> None:
    if sys.platform != "linux":
        sys.exit(f"expected Linux for the wheel with rail, but this is {sys.platform}")
    if (found := run(program, "--version")).split()[1:2] != [version]:
        sys.exit(f"expected rail {version}, but {program} says: {found}")
    with tempfile.TemporaryDirectory() as folder:
        tree = Path(folder, "tree")
        info, scripts = tree / f"ticketrail_rail-{version}.dist-info", tree / f"ticketrail_rail-{version}.data" / "scripts"
        notices = os.environ.get("TICKETRAIL_NOTICES")
        for file in Path(notices).iterdir() if notices else [license]:
            place = info / ("sboms" if file.name.endswith(".cdx.json") else "licenses")
            place.mkdir(parents=True, exist_ok=True)
            shutil.copyfile(file, place / file.name)
        licenses = "\n".join(f"License-File: {file.name}" for file in sorted((info / "licenses").iterdir()))
        scripts.mkdir(parents=True)
        shutil.copyfile(program, scripts / "rail")
        (scripts / "rail").chmod(0o755)
        (info / "METADATA").write_text(METADATA.format(version=version, licenses=licenses))
        (info / "WHEEL").write_text(WHEEL.format(tag=f"linux_{platform.machine()}"))
        run(sys.executable, "-m", "wheel", "pack", tree, "--dest-dir", folder)
        (wheel,) = Path(folder).glob("*.whl")
        # auditwheel knows which versions of glibc and libstdc++, and which other libraries, each manylinux tag promises.
        report = " ".join(run(sys.executable, "-m", "auditwheel", "show", wheel).split())
        tag = re.search(r'consistent with the following platform tag: "((?:many|musl)linux\w+)"', report)
        if not tag:
            sys.exit(f"expected a program that needs only the system's basic libraries, but auditwheel says: {report}")
        name = run(sys.executable, "-m", "wheel", "tags", "--platform-tag", tag[1], wheel).strip()
        print(shutil.move(Path(folder, name), out / name))


if __name__ == "__main__":
    main(Path(sys.argv[1]), sys.argv[2], Path(sys.argv[3]), Path(sys.argv[4]))
