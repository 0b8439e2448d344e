"""Warnings, each of which names the line of the application that caused it."""

import inspect
import warnings

_warned: set[str] = set()


def warn_once(message: str) -> None:
    if message in _warned:
        return
    _warned.add(message)
    try:
        warnings.warn(message, RuntimeWarning, stacklevel=_application_level())
    except RuntimeWarning as warning:
        # This warning is only advice, so it stops no program that turns warnings into errors.
        warnings.showwarning(warning, RuntimeWarning, __file__, 0)


def _application_level() -> int:
    """The ``stacklevel`` of the nearest frame outside this package, for the function that calls this one."""
    level, frame = 0, inspect.currentframe()
    while frame is not None and frame.f_globals.get("__package__") == __package__:
        level, frame = level + 1, frame.f_back
    return level
