"""A missing value must select no secret (docs/reference/sdk-secrets.md)."""

import re
from typing import Any
from urllib.parse import unquote

#: An epoch that was left out has this value. None cannot say that: a stored record also gives it for a lost value.
CURRENT: Any = ...
#: A name that was left out has this value. The signatures say ``str``, so that a type checker refuses None.
UNNAMED: Any = None

#: An f-string and JSON make these texts of a missing value. Real names have such words too, so one counts only at
#: the end of a part, and "null" and "nan", which are names of people, only as a whole part.
_FORMATTED = re.compile(
    r"((?<![^/:_-])(?:None|NaN)|(?<![^/:])(?:null|nan))(?![^/:])| at 0x(?=[0-9a-fA-F]+>)|<built-in "
)


def check_key_name(parameter: str, name: object) -> None:
    """No message has another part of the name, which may be a person's."""
    if not isinstance(name, str):
        raise TypeError(f"get_key got no {parameter}. It must be str, since all calls without one would share a key")
    found = _FORMATTED.search(name) or _FORMATTED.search(unquote(name))
    if found:
        part = f'the part "{found[1]}"' if found[1] else "the address of an object"
        raise ValueError(
            f"get_key got a {parameter} with {part}, so all calls that lack this value could share a key. "
            f"Check the value before you put it into the {parameter}"
        )


def named_epochs(root_epoch: int, app_epoch: int) -> dict[str, int]:
    given = {"root_epoch": root_epoch, "app_epoch": app_epoch}
    epochs = {field: epoch for field, epoch in given.items() if epoch is not CURRENT}
    for field, epoch in epochs.items():
        if not isinstance(epoch, int) or isinstance(epoch, bool):
            raise TypeError(f"get_key: {field} must be int, not {type(epoch).__name__}. Omit it for the current key")
    return epochs
