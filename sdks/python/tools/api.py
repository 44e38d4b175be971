"""Records the public API of a package, and compares it with earlier records.

Usage: api.py record PACKAGE_DIR DIR | api.py check PACKAGE_DIR DIR...

griffe reads the package and finds the breaking changes. Its own dumps hold all private code and change with its version, so a
record here is a stub of each public module. griffe does not compare annotations, `async`, or which bases a class has; this does.
"""

import sys
from collections.abc import Iterator
from pathlib import Path

import griffe
from griffe import Alias, Attribute, Class, Function, Module, Object, ParameterKind

RECORD_FILE = "python.txt"
# Each module of a record begins with this and its name.
MODULE_MARK = "# Module: "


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
            lines.append(MODULE_MARK + module.path)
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


def load(recorded: str) -> dict[str, Module]:
    modules = {}
    for section in recorded.split(MODULE_MARK)[1:]:
        path, _, stub = section.partition("\n")
        collection, name = griffe.ModulesCollection(), path.rpartition(".")[2]
        modules[path] = collection[name] = griffe.visit(name, Path(RECORD_FILE), stub, modules_collection=collection)
    if not modules:
        raise ValueError("expected a baseline with at least one module, but it has none")
    return modules


def alternatives(annotation: object) -> set[str]:
    if isinstance(annotation, griffe.ExprBinOp) and annotation.operator == "|":
        return alternatives(annotation.left) | alternatives(annotation.right)
    return {str(annotation)}


def type_changes(old: Object, new: Object) -> Iterator[str]:
    """A parameter may accept more than before, and a result may be less. Any other change of an annotation counts."""
    if isinstance(old, Function) and isinstance(new, Function):
        if old.labels != new.labels:
            yield f"{old.path}: changed from {sorted(old.labels)} to {sorted(new.labels)}"
        if not alternatives(new.returns) <= alternatives(old.returns) and str(old.returns) not in ("None", "Any"):
            yield f"{old.path}: the return type changed from {old.returns} to {new.returns}"
        for before in old.parameters:
            if before.name in new.parameters:
                after = new.parameters[before.name]
                if not alternatives(before.annotation) <= alternatives(after.annotation):
                    yield f"{old.path}({before.name}): the type changed from {before.annotation} to {after.annotation}"
    elif isinstance(old, Attribute) and isinstance(new, Attribute):
        if alternatives(old.annotation) != alternatives(new.annotation) and str(old.annotation) != "Any":
            yield f"{old.path}: the type changed from {old.annotation} to {new.annotation}"
    elif isinstance(old, Class) and isinstance(new, Class):
        for base in sorted(set(map(str, old.bases)) - set(map(str, new.bases))):
            yield f"{old.path}: no longer derives from {base}"
        if str(old.keywords.get("total")) != str(new.keywords.get("total")):
            yield f"{old.path}: which keys are required has changed"
    for name, member in old.members.items():
        if isinstance(member, Object) and isinstance(counterpart := new.members.get(name), Object):
            yield from type_changes(member, counterpart)


def incompatible_changes(released: str, current: str) -> Iterator[str]:
    modules = load(current)
    for path, old in load(released).items():
        if path not in modules:
            yield f"{path}: the module was removed"
            continue
        for breakage in griffe.find_breaking_changes(old, modules[path]):
            parameters = [each.name for each in (breakage.old_value, breakage.new_value) if isinstance(each, griffe.Parameter)]
            yield f"{breakage.obj.path}{f'({parameters[0]})' if parameters else ''}: {breakage.kind.value}"
        yield from type_changes(old, modules[path])


def main(task: str, package_dir: str, *folders: str) -> int:
    current, files = record(Path(package_dir)), [Path(folder, RECORD_FILE) for folder in folders]
    if task == "record":
        files[0].write_text(current, encoding="utf-8")
        return 0
    changes = [
        f"{file}: {change}"
        for file in files
        if file.exists()
        for change in incompatible_changes(file.read_text(encoding="utf-8"), current)
    ]
    for change in changes:
        print(change)
    return 1 if changes else 0


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
