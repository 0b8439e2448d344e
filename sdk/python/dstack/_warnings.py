"""Warnings, each of which names the line of the application that caused it."""

import inspect
import os
import re
import warnings
from typing import Set

#: What an f-string makes of None, as a whole part of a name.
_FORMATTED_NONE = re.compile(r"(?:^|[/:_-])None(?:$|[/:_-])")
_warned: Set[str] = set()


class MissingValueWarning(RuntimeWarning):
    """A missing value has chosen a key. If a filter makes this an error, the call raises it and asks for no key."""

    code = "DSTACK_MISSING_VALUE"


def warn_of_missing_value(problem: str) -> None:
    # `-W` cannot name the class of an installed package, but it can name the start of a message.
    warning = MissingValueWarning(f"{MissingValueWarning.code}: {problem}")
    if os.environ.get(warning.code, "") not in ("", "warn"):
        raise warning
    warnings.warn(warning, stacklevel=_application_level())


def check_key_name(parameter: str, name: object) -> None:
    if name is None:
        warn_of_missing_value(
            f"get_key got no {parameter}, so it selects the key that all such calls share. "
            'Pass a name, or "" if you mean that key'
        )
    elif isinstance(name, str) and _FORMATTED_NONE.search(name):
        warn_of_missing_value(
            f'get_key got a {parameter} with the part "None", so all calls that lack this value share one key. '
            "Check the value before you put it into the name"
        )


def warn_once(message: str) -> None:
    if message in _warned:
        return
    _warned.add(message)
    try:
        warnings.warn(message, RuntimeWarning, stacklevel=_application_level())
    except RuntimeWarning as warning:
        # This warning is only advice, so it stops no released program that turns warnings into errors.
        warnings.showwarning(warning, RuntimeWarning, __file__, 0)


def _application_level() -> int:
    """The ``stacklevel`` of the nearest frame outside this package, for the function that calls this one."""
    level, frame = 0, inspect.currentframe()
    while frame is not None and frame.f_globals.get("__package__") == __package__:
        level, frame = level + 1, frame.f_back
    return level
