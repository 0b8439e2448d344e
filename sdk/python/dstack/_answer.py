import json
import re
from typing import Any, NoReturn

from ._error import DstackError


class Answer:
    """An answer of the guest agent, read field by field. Errors name the field, never its value."""

    def __init__(self, call: str, fields: object) -> None:
        self._call = call
        self._fields: dict[str, Any] = fields if isinstance(fields, dict) else {}

    def has(self, name: str) -> bool:
        return self._fields.get(name) is not None

    def text(self, name: str, absent: str | None = None) -> str:
        """``absent`` is taken where upstream's agents have no such field."""
        value = self._fields.get(name, absent)
        return value if isinstance(value, str) else self.invalid(name, "a string")

    def optional_text(self, name: str) -> str | None:
        """None for an empty text, too: that is how some agents say that there is none."""
        return None if self._fields.get(name) is None else self.text(name) or None

    def filled(self, name: str) -> str:
        """A text that is not empty."""
        return self.text(name) or self.invalid(name, "filled in")

    def hex(self, name: str, length: int | None = None) -> str:
        digits = self._hex(name, self._fields.get(name))
        return digits if length in (None, len(digits) // 2) else self.invalid(name, f"{length} bytes")

    def texts(self, name: str) -> list[str]:
        return [item if isinstance(item, str) else self.invalid(name, "a list of strings") for item in self._list(name)]

    def hexes(self, name: str) -> list[str]:
        return [self._hex(name, item) for item in self._list(name)]

    def flag(self, name: str) -> bool:
        value = self._fields.get(name)
        return value if isinstance(value, bool) else self.invalid(name, "true or false")

    def count(self, name: str) -> int:
        """0 where it is absent."""
        value = self._fields.get(name, 0)
        return value if type(value) is int and 0 <= value < 2**32 else self.invalid(name, "a number of 32 bits")

    def time(self, name: str) -> int:
        """Unix seconds."""
        value = self._fields.get(name)
        return value if type(value) is int and value > 0 else self.invalid(name, "a time")

    def answers(self, name: str) -> list[Answer]:
        """A list of messages; empty where it is absent."""
        return [Answer(self._call, item) for item in self._list(name)] if name in self._fields else []

    def json(self, name: str) -> Answer:
        """An object inside the answer, as JSON text."""
        try:
            return Answer(self._call, json.loads(self.text(name)))
        except ValueError:
            self.invalid(name, "JSON")

    def _hex(self, name: str, value: object) -> str:
        if not isinstance(value, str) or len(value) % 2 or re.search("[^0-9a-fA-F]", value):
            self.invalid(name, "hex")
        return value.lower()

    def _list(self, name: str) -> list[Any]:
        value = self._fields.get(name)
        return value if isinstance(value, list) else self.invalid(name, "a list")

    def invalid(self, name: str, wanted: str) -> NoReturn:
        # `from None`: the cause would contain the value.
        raise DstackError(
            "INVALID_ANSWER", f"the guest agent answered {self._call}, but {name} is not {wanted}"
        ) from None
