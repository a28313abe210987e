"""Generates large requests from the schemas in Protocol/, filling one array of a request at a time with many elements."""
import dataclasses
import re
import struct

from harness import ROOT

NUMBERS = {
    "bool": ">?", "int8": ">b", "int16": ">h", "error": ">h", "uint16": ">H", "int32": ">i", "uint32": ">I", "int64": ">q",
    "double": ">d"}
VERSIONS = re.compile(r"(\d+)(\+|-\d+)?")


def includes_version(versions, version):
    low, rest = VERSIONS.fullmatch(versions).groups()
    return int(low) <= version and (rest == "+" or version <= int(rest[1:] if rest else low))


@dataclasses.dataclass
class Field:
    name: str
    kind: str
    is_array: bool
    nullable: str | None
    versions: str
    is_tagged: bool

    @staticmethod
    def parse(tokens):
        kind, mark, nullable = tokens[1].partition("?")
        versions = tokens[2] if len(tokens) > 2 and VERSIONS.fullmatch(tokens[2]) else "0+"
        nullable = (nullable or "0+") if mark else None
        return Field(tokens[0], kind.strip("[]"), kind.startswith("["), nullable, versions, "tag" in tokens)


@dataclasses.dataclass
class Schema:
    """A request schema. `structs` maps each struct name, and the request's own name, to its fields."""
    name: str
    key: int
    flexible: str | None
    structs: dict


def schemas():
    """Returns all request schemas by API key."""
    found = {}
    for file in (ROOT / "Protocol").glob("*/*.schema"):
        structs, open_structs = {}, []
        for line in file.read_text().splitlines():
            expected_text = re.sub("(--|//).*", "", line).split()
            if expected_text == ["}"]:
                open_structs.pop()
            elif expected_text and not open_structs:
                structs, open_structs = {expected_text[1]: []}, [expected_text[1]]
                if expected_text[0] == "request":
                    head = dict(zip(expected_text[2::2], expected_text[3::2]))
                    found[int(head["key"])] = Schema(expected_text[1], int(head["key"]), head.get("flexible"), structs)
            elif expected_text:
                if expected_text[0] != "struct":
                    structs[open_structs[-1]].append(Field.parse(expected_text))
                if expected_text[-1] == "{":
                    open_structs.append(Field.parse(expected_text).kind)
                    structs[open_structs[-1]] = []
    return dict(sorted(found.items()))


def uvarint(number):
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + uvarint(number >> 7)


class WideRequest:
    """Encodes a request in which the array at `path` has `count` elements and every other array has one. Strings in those elements
    are n1, n2 and so on; all other strings are n0.
    """

    def __init__(self, schema, version, path="", count=1):
        self.schema, self.version, self.path, self.count = schema, version, path, count
        self.name = schema.name.removesuffix("Request")
        self.is_flexible = schema.flexible is not None and includes_version(schema.flexible, version)
        # The total number of array elements, set by `encode`.
        self.parts = 0

    def fields(self, kind):
        return [field for field in self.schema.structs.get(kind, [])
                if includes_version(field.versions, self.version) and not field.is_tagged]

    def arrays(self, kind=None, path=""):
        """Yields the path of every array in the request."""
        for field in self.fields(kind or self.schema.name):
            if field.is_array:
                yield f"{path}.{field.name}"
            yield from self.arrays(field.kind, f"{path}.{field.name}")

    def encode(self):
        self.parts = 0
        head = struct.pack(">hhih", self.schema.key, self.version, 7, -1) + (b"\0" if self.is_flexible else b"")
        return head + self.structure(self.schema.name, 0, "")

    def structure(self, kind, number, path):
        parts = [self.field(field, number, f"{path}.{field.name}") for field in self.fields(kind)]
        return b"".join(parts) + (b"\0" if self.is_flexible else b"")

    def field(self, field, number, path):
        if not field.is_array:
            is_optional = field.kind in self.schema.structs and field.nullable and includes_version(field.nullable, self.version)
            return (b"\1" if is_optional else b"") + self.value(field, number, path)
        numbers = range(1, self.count + 1) if path == self.path else [number]
        self.parts += len(numbers)
        head = uvarint(len(numbers) + 1) if self.is_flexible else struct.pack(">i", len(numbers))
        return head + b"".join(self.value(field, each, path) for each in numbers)

    def value(self, field, number, path):
        if field.kind in ("string", "bytes", "records"):
            content = f"n{number}".encode() if field.kind == "string" else b""
            size = ">h" if field.kind == "string" else ">i"
            return (uvarint(len(content) + 1) if self.is_flexible else struct.pack(size, len(content))) + content
        if field.kind == "uuid":
            return struct.pack(">qq", 1, number)
        if field.kind not in NUMBERS:
            return self.structure(field.kind, number, path)
        of_name = {"TimeoutMs": 30_000, "ResourceType": 2, "MemberEpoch": 0, "ShareSessionEpoch": 0}
        usual = number if re.search("[Pp]artition|Index", field.name) and field.kind == "int32" else 1
        return struct.pack(NUMBERS[field.kind], of_name.get(field.name, usual if field.kind != "bool" else 0))
