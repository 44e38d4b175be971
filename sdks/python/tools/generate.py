"""Writes the SDK's private protobuf module, and its types, from proto/. Usage: generate.py PROTO_DIR OUT_DIR

protoc's own Python output registers its files in the default descriptor pool, where they clash with a program's own stubs, and
refuses runtimes older than itself. So this embeds the descriptors, and the module loads them into a pool of its own.
"""

import base64
import keyword
import subprocess
import sys
import tempfile
import textwrap
from pathlib import Path

from google.protobuf.descriptor_pb2 import DescriptorProto, FieldDescriptorProto, FileDescriptorProto, FileDescriptorSet

CALLS = [
    *("Enqueue", "Receive", "Settle", "Extend", "Commit", "Publish", "Get", "Cancel", "Reschedule", "GetQueue", "GetCluster"),
    *("StartSaga", "CompleteStep", "CancelSaga", "GetSaga"),
    *("PutSchedule", "GetSchedule", "ListSchedules", "PauseSchedule", "ResumeSchedule", "TriggerSchedule", "DeleteSchedule"),
]
HEADER = "# Generated from proto/ by `sdks/python/tasks generate`. Do not edit.\n"
Field = FieldDescriptorProto
SCALARS = {
    Field.TYPE_STRING: "str",
    Field.TYPE_BYTES: "bytes",
    Field.TYPE_BOOL: "bool",
    Field.TYPE_DOUBLE: "float",
    Field.TYPE_FLOAT: "float",
}


def compile_protos(root: Path) -> FileDescriptorSet:
    files = sorted(str(path.relative_to(root)) for path in root.glob("ticketrail/v1/*.proto"))
    with tempfile.TemporaryDirectory() as folder:
        out = Path(folder, "set")
        protoc = [sys.executable, "-m", "grpc_tools.protoc", "-I.", "--include_imports", f"--descriptor_set_out={out}"]
        subprocess.run([*protoc, *files], cwd=root, check=True)
        return FileDescriptorSet.FromString(out.read_bytes())


def error_details() -> FileDescriptorProto:
    """The fields of gRPC's error details (google.rpc) that the SDK reads. A map is a list of pairs on the wire."""
    messages: dict[str, list[tuple[int, str, str]]] = {
        "RpcDetail": [(1, "type_url", "string"), (2, "value", "bytes")],
        "RpcStatus": [(3, "details", "[].rpc.RpcDetail")],
        "RpcPair": [(1, "key", "string"), (2, "value", "string")],
        "RpcErrorInfo": [(1, "reason", "string"), (2, "domain", "string"), (3, "metadata", "[].rpc.RpcPair")],
        "RpcRetryInfo": [(1, "retry_delay", ".google.protobuf.Duration")],
        "RpcBadRequest": [(1, "field_violations", "[].rpc.RpcPair")],
    }
    file = FileDescriptorProto(name="rpc.proto", package="rpc", syntax="proto3", dependency=["google/protobuf/duration.proto"])
    for name, fields in messages.items():
        message = file.message_type.add(name=name)
        for number, field_name, kind in fields:
            label = Field.LABEL_REPEATED if kind.startswith("[]") else Field.LABEL_OPTIONAL
            field = message.field.add(name=field_name, number=number, label=label)
            field.type = {"string": Field.TYPE_STRING, "bytes": Field.TYPE_BYTES}.get(kind, Field.TYPE_MESSAGE)
            if field.type == Field.TYPE_MESSAGE:
                field.type_name = kind.removeprefix("[]")
    return file


def prune(files: FileDescriptorSet, roots: list[str]) -> None:
    """Leaves only the types that `roots` need."""
    messages = {f".{file.package}.{message.name}": message for file in files.file for message in file.message_type}
    needed: set[str] = set()
    while roots:
        name = roots.pop()
        if name not in needed:
            needed.add(name)
            if message := messages.get(name):
                roots += [field.type_name for part in [message, *message.nested_type] for field in part.field]
    for file in files.file:
        file.ClearField("service")
        file.ClearField("options")
        for types in (file.message_type, file.enum_type):
            for index in reversed(range(len(types))):
                if f".{file.package}.{types[index].name}" not in needed:
                    del types[index]


def type_of(field: FieldDescriptorProto) -> str:
    return field.type_name.rpartition(".")[2] if field.type == Field.TYPE_MESSAGE else SCALARS.get(field.type, "int")


def stub(message: DescriptorProto) -> str:
    maps = {nested.name: nested for nested in message.nested_type if nested.options.map_entry}
    attributes, arguments = [], []
    for field in message.field:
        if keyword.iskeyword(field.name):
            continue
        held = given = type_of(field)
        if held in maps:
            pair = ", ".join(type_of(part) for part in maps[held].field)
            held, given = f"MutableMapping[{pair}]", f"Mapping[{pair}]"
        elif field.label == Field.LABEL_REPEATED:
            held, given = f"MutableSequence[{held}]", f"Iterable[{held}]"
        attributes.append(f"    {field.name}: {held}\n")
        arguments.append(f", {field.name}: {given} | None = ...")
    keywords = ", *" + "".join(arguments) if arguments else ""
    return f"class {message.name}(_Message):\n{''.join(attributes)}    def __init__(self{keywords}) -> None: ...\n"


def main(root: Path, out: Path) -> None:
    files = compile_protos(root)
    methods = {
        method.name: (f"/{file.package}.{service.name}/{method.name}", method)
        for file in files.file
        for service in file.service
        for method in service.method
    }
    calls = [methods[name] for name in CALLS]
    table = "".join(
        f'    {call.input_type.split(".")[-1]}: ("{path}", {call.output_type.split(".")[-1]}),\n' for path, call in calls
    )
    prune(files, [name for _, call in calls for name in (call.input_type, call.output_type)])
    files.file.append(error_details())
    messages = [(file.package, message) for file in files.file for message in file.message_type]
    encoded = textwrap.wrap(base64.b64encode(files.SerializeToString(deterministic=True)).decode(), 120)
    lines = "".join(f'    "{line}"\n' for line in encoded)
    classes = "".join(f'{message.name} = _class("{package}.{message.name}")\n' for package, message in messages)
    (out / "_pb.py").write_text(f"""{HEADER}import base64

from google.protobuf import descriptor_pb2, descriptor_pool, message_factory

_FILES = (
{lines})
_pool = descriptor_pool.DescriptorPool()
for _file in descriptor_pb2.FileDescriptorSet.FromString(base64.b64decode(_FILES)).file:
    _pool.AddSerializedFile(_file.SerializeToString())
# GetMessageClass came with protobuf 4.22, and GetPrototype went with 6.
_make = getattr(message_factory, "GetMessageClass", None) or message_factory.MessageFactory(_pool).GetPrototype

def _class(name):
    return _make(_pool.FindMessageTypeByName(name))

{classes}
CALLS = {{
{table}}}
""")
    (out / "_pb.pyi").write_text(f"""{HEADER}from collections.abc import Iterable, Mapping, MutableMapping, MutableSequence

from google.protobuf.message import Message as _Message

{"".join(stub(message) for _, message in messages)}
CALLS: dict[type[_Message], tuple[str, type[_Message]]]
""")


if __name__ == "__main__":
    main(Path(sys.argv[1]), Path(sys.argv[2]))
