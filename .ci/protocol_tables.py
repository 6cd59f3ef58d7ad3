"""Reads the native protocol's opcodes, error codes and messages from the Rust source, for references.py."""

import re
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
TYPES = ROOT / "metadata/types/src"
WIRE = ROOT / "gateway/wire/src"
DOC = r"((?:^ *///.*\n)*)"
ITEM = re.compile(r"prost::(Message|Enumeration|Oneof)[^{]*?pub (?:struct|enum) (\w+) (?:\{\}|\{\n(.*?)^\})", re.MULTILINE | re.DOTALL)
FIELD = re.compile(r"#\[prost\((.*?)\)\]\n(?: *(?:///|#\[).*\n)* *(?:pub (?:r#)?(\w+): (.*)|(\w+)\((.*)\)),")


def sentence(doc: str) -> str:
    return " ".join(line.strip().removeprefix("///").strip() for line in doc.splitlines())


def error_classes() -> list[tuple[str, str, str]]:
    body = (TYPES / "error.rs").read_text().split("pub enum ErrorClass {")[1].split("\n}")[0]
    return [(name, value, sentence(doc)) for doc, name, value in re.findall(DOC + r" +(\w+) = (\d+),", body, re.MULTILINE)]


def error_codes() -> list[tuple[str, ...]]:
    names = {code: name for name, code in re.findall(r"(\w+) = (-?\d+),", (ROOT / "gateway/kafka/src/code.rs").read_text())}
    found = re.findall(DOC + r" +(\w+) = (\d+), (\w+), kafka (-?\d+);", (TYPES / "error.rs").read_text(), re.MULTILINE)
    rows = [(code, f"`{name}`", kind, f"{names.get(kafka, '')} ({kafka})".strip(), sentence(doc)) for doc, name, code, kind, kafka in found]
    return sorted(rows, key=lambda row: int(row[0]))


def opcodes() -> list[tuple[str, str]]:
    shared, _, rest = (TYPES / "opcode.rs").read_text().partition("pub mod client {")
    constant = re.compile(r"pub const (\w+): u16 = (\d+);")
    found = [pair for pair in constant.findall(shared) if pair[0] in ("HELLO", "PING", "LOGIN")] + constant.findall(rest.split("\n}")[0])
    return sorted(((number, f"`{name}`") for name, number in found), key=lambda row: int(row[0]))


def items(paths: list[Path]) -> dict[str, tuple[str, str]]:
    """The kind and the body of each protobuf type, by name."""
    return {name: (kind, body) for path in paths for kind, name, body in ITEM.findall(path.read_text().split("#[cfg(test)]")[0])}


def call_messages(page: str) -> list[str]:
    """The messages that the page's table of calls names. Every call must have a row there."""
    rows = {call: types for call, *types in re.findall(r"^\| ([A-Z_]+) \| `(\w+)` \| `(\w+)` \|", page, re.MULTILINE)}
    calls = {name.strip("`").removeprefix("CALL_") for _, name in opcodes() if name.startswith("`CALL_")}
    if calls != rows.keys():
        raise SystemExit(f"the table of calls in gateway/PROTOCOL.md and opcode.rs disagree on: {sorted(calls ^ rows.keys())}")
    return [name for types in rows.values() for name in types]


def messages(page: str) -> list[tuple[str, str]]:
    """The types of `esker_wire::native`, those of the handshake, errors and calls, and all that they refer to."""
    native = items([WIRE / "native.rs", *sorted((WIRE / "native").rglob("*.rs"))])
    known = items(sorted(TYPES.rglob("*.rs"))) | native
    wanted = [*native, "Hello", "ErrorInfo", "Login", "LoginAnswer", *call_messages(page)]

    def fields(body: str) -> list[str]:
        found = FIELD.findall(body)
        assert len(found) == body.count("#[prost("), f"cannot parse the fields of:\n{body}"
        shown = []
        for attribute, field, field_type, variant, variant_type in found:
            kind = re.findall(r"\w+", attribute)[0]
            if kind in ("message", "enumeration", "oneof"):
                source = field_type or variant_type if kind == "message" else attribute.split('"')[1]
                target = re.findall(r"\w+", source)[-1]
                if kind == "oneof":
                    shown.append(f"one of ({', '.join(fields(known[target][1]))})")
                    continue
                wanted.append(target)
                kind = target
            label = "repeated " if "repeated" in attribute else "optional " if "optional" in attribute and kind not in known else ""
            name = field or re.sub(r"(?<!^)(?=[A-Z])", "_", variant).lower()
            tag = re.findall(r'tag = "(\d+)"', attribute)[0]
            shown.append(f"{tag} `{name}` {label}{kind}")
        return shown

    rows: dict[str, str] = {}
    while wanted:
        name = wanted.pop()
        kind, body = known[name]
        if name in rows or kind == "Oneof":
            continue
        values = [f"{number} {value}" for value, number in re.findall(r"^ +(\w+) = (\d+),", body, re.MULTILINE)]
        rows[name] = "enum: " + ", ".join(values) if kind == "Enumeration" else " · ".join(fields(body)) or "empty"
    return [(f"`{name}`", rows[name]) for name in sorted(rows)]
