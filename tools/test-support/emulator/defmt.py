"""Turns a defmt frame into text. It knows integers, strings and derived formats."""

import io
import re

INTEGER = re.compile(r"([ui])(\d+|size)")
PARAMETER = re.compile(r"\{\{|\}\}|\{\d*=?([^:}]*)[^}]*\}")
TIMESTAMP_BYTES = 8


def unpack(frame: bytes) -> bytes:
    """Undoes rzCOBS, which is read from its end."""
    coded = list(frame)
    plain: list[int] = []

    def take() -> int:
        return coded.pop() if coded else 0

    while coded:
        code = take()
        if code < 0x80:
            plain += [0 if code & 0x40 >> bit else take() for bit in range(7)]
        else:
            plain += [] if code == 0xFF else [0]
            plain += [take() for _ in range((code & 0x7F) + 7)]
    return bytes(reversed(plain))


class Frame:
    def __init__(self, frame: bytes, formats: dict[int, str]) -> None:
        self.bytes = io.BytesIO(unpack(frame))
        self.formats = formats

    def text(self) -> str:
        template = self.formats.get(self.number(2), "an unreadable line")
        self.bytes.read(TIMESTAMP_BYTES)
        try:
            return self.fill(template)
        except LookupError:
            return template

    def number(self, size: int) -> int:
        return int.from_bytes(self.bytes.read(size), "little")

    def fill(self, template: str) -> str:
        return PARAMETER.sub(self.parameter, template)

    def parameter(self, found: re.Match[str]) -> str:
        if found[1] is None:
            return found[0][0]
        text = self.value(found[1])
        # A backtrace prints its addresses so.
        return f"{int(text):x}" if found[0].endswith(":x}") and text.isdecimal() else text

    def value(self, kind: str) -> str:
        if integer := INTEGER.fullmatch(kind):
            raw = self.bytes.read(4 if integer[2] == "size" else int(integer[2]) // 8)
            return str(int.from_bytes(raw, "little", signed=integer[1] == "i"))
        match kind:
            case "bool":
                return "true" if self.number(1) else "false"
            case "str":
                return self.bytes.read(self.number(4)).decode(errors="replace")
            case "istr":
                return self.formats[self.number(2)]
            case "" | "?":
                variants = self.formats[self.number(2)].split("|")
                return self.fill(variants[self.number(1) if len(variants) > 1 else 0])
            case "__internal_Display" | "__internal_Debug":
                raw = b"".join(iter(lambda: self.bytes.read(1) or b"\xff", b"\xff"))
                return raw.decode(errors="replace")
            case "__internal_FormatSequence":
                indexes = iter(lambda: self.number(2), 0)
                return "".join(self.fill(self.formats[index]) for index in indexes)
        raise LookupError(kind)
