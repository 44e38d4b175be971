"""Which changes `tasks check-api` refuses."""

import runpy
from pathlib import Path

import pytest

from support import ROOT

main = runpy.run_path(str(ROOT / "sdks/python/tools/api.py"))["main"]

RELEASED = """
from dataclasses import dataclass

class Core: ...

class _Base(OSError):
    def stop(self) -> None: ...

class Queue(_Base):
    def __init__(self, core: Core) -> None: ...
    async def send(self, body: bytes, *, delay: float = 0) -> str: ...

@dataclass
class Sent:
    id: str
    duplicate: bool = False
"""
EXPORTS = 'from ._inner import Queue, Sent\n__all__ = ["Queue", "Sent"]\n'


@pytest.mark.parametrize(
    ("old", "new", "printed"),
    [
        (', "Sent"]', "]", "shop.Sent: Public object was removed"),
        ("def stop", "def _stop", "shop.Queue.stop: Public object was removed"),
        ("    duplicate: bool = False", "", "shop.Sent.duplicate: Public object was removed"),
        ("id: str", "id: int", "shop.Sent.id: the type changed"),
        ("id: str", "id: str\n    copies: int", "(copies): Parameter was added as required"),
        ("delay: float = 0", "after: float = 0", "send(delay): Parameter was removed"),
        ("delay: float = 0", "delay: float = 1", "send(delay): Parameter default was changed"),
        ("body: bytes", "body: str", "send(body): the type changed"),
        ("-> str", "-> str | None", "send: the return type changed"),
        ("async def", "def", "send: changed from ['async']"),
        ("OSError", "ValueError", "no longer derives from OSError"),
        ("delay: float = 0", "delay: float | None = 0, group: str = ''", ""),
        ("= False", "= False\n    copies: int = 1\n    def show(self) -> None: ...", ""),
        ("core: Core", "core: Core, name: str", ""),
        ("_Base", "_Other", ""),
    ],
)
def test_a_change(tmp_path: Path, capsys: pytest.CaptureFixture[str], old: str, new: str, printed: str) -> None:
    package = tmp_path / "shop"
    package.mkdir()
    files = {package / "__init__.py": EXPORTS, package / "_inner.py": RELEASED}
    for file, text in files.items():
        file.write_text(text)
    assert main("record", package, tmp_path) == 0
    assert old in EXPORTS + RELEASED
    for file, text in files.items():
        file.write_text(text.replace(old, new))
    assert main("check", package, tmp_path) == (1 if printed else 0)
    assert printed in capsys.readouterr().out
