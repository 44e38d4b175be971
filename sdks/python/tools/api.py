"""Writes the public API of a package to DIR/python.txt. Usage: api.py PACKAGE_DIR DIR

griffe reads the package. Its own dumps hold all private code and change with its version, so the record is a stub of each
public module.
"""

import sys
from collections.abc import Iterator
from pathlib import Path

import griffe
from griffe import Alias, Attribute, Class, Function, Module, Object, ParameterKind


def public_members(parent: Object) -> Iterator[tuple[str, Object]]:
    for name, member in sorted(parent.all_members.items()):
        if member.is_public and not member.is_module:
            yield name, member.final_target if isinstance(member, Alias) else member


def public_modules(module: Module) -> Iterator[Module]:
    yield module
    for name, inner in sorted(module.members.items()):
        if isinstance(inner, Module) and not name.startswith("_"):
            yield from public_modules(inner)


def parameters_of(function: Function) -> str:
    parts: list[str] = []
    previous = None
    for parameter in function.parameters:
        kind = parameter.kind
        if previous is ParameterKind.positional_only and kind is not previous:
            parts.append("/")
        if kind is ParameterKind.keyword_only and previous not in (kind, ParameterKind.var_positional):
            parts.append("*")
        stars = "*" if kind is ParameterKind.var_positional else "**" if kind is ParameterKind.var_keyword else ""
        annotation = f": {parameter.annotation}" if parameter.annotation else ""
        default = f" = {parameter.default}" if parameter.default is not None and not stars else ""
        parts.append(f"{stars}{parameter.name}{annotation}{default}")
        previous = kind
    return ", ".join([*parts, "/"] if previous is ParameterKind.positional_only else parts)


class Stubs:
    def __init__(self, package: Module) -> None:
        self.package = package
        self.public = {member.path for module in public_modules(package) for _, member in public_members(module)}

    def text(self) -> str:
        lines = []
        for module in public_modules(self.package):
            lines.append(f"# Module: {module.path}")
            for name, member in public_members(module):
                lines += self.declare(name, member)
        return "\n".join(lines) + "\n"

    def is_private(self, name: object) -> bool:
        path = name.canonical_path if isinstance(name, griffe.Expr) else ""
        if not path.startswith(f"{self.package.name}."):
            return False
        found = self.package.modules_collection[path]
        return bool(found.is_class and found.canonical_path not in self.public)

    def declare(self, name: str, member: Object) -> list[str]:
        if isinstance(member, Class):
            # Private bases are replaced by their members and their own bases.
            bases = [str(base) for kind in [member, *member.mro()] for base in kind.bases if not self.is_private(base)]
            bases += [f"{key}={value}" for key, value in member.keywords.items()]
            body = [f"    {line}" for inner in public_members(member) for line in self.declare(*inner)]
            return [f"class {name}({', '.join(dict.fromkeys(bases))}):", *(body or ["    ..."])]
        if isinstance(member, Function):
            if name == "__init__" and any(self.is_private(parameter.annotation) for parameter in member.parameters):
                # Only the package itself can call it.
                return []
            decorators = [f"@{label}" for label in ("classmethod", "staticmethod") if label in member.labels]
            keyword = "async def" if "async" in member.labels else "def"
            return [*decorators, f"{keyword} {name}({parameters_of(member)}) -> {member.returns or 'Any'}: ..."]
        assert isinstance(member, Attribute), f"expected a class, a function or an attribute, but {name} is none of them"
        # The value of an alias such as `Phase = Literal[...]` is its type.
        is_alias = isinstance(member.value, griffe.ExprSubscript) and member.parent is not None and member.parent.is_module
        return [f"{name}: {member.annotation or (member.value if is_alias else 'Any')}"]


def record(package_dir: Path) -> str:
    package = griffe.load(package_dir.name, search_paths=[package_dir.parent], try_relative_path=False, allow_inspection=False)
    assert isinstance(package, Module)
    return Stubs(package).text()


if __name__ == "__main__":
    package_dir, folder = sys.argv[1:]
    Path(folder, "python.txt").write_text(record(Path(package_dir)), encoding="utf-8")
