"""Prints the public surface of the Python SDK in the folder given, one fact per line."""

import importlib
import inspect
import sys
from collections.abc import Callable, Iterator


def signature_facts(name: str, function: Callable[..., object]) -> Iterator[str]:
    parameters = list(inspect.signature(function).parameters.values())
    yield f"{name} requires {', '.join(p.name for p in parameters if p.default is p.empty)}"
    for position, parameter in enumerate(parameters):
        place = "keyword" if parameter.kind is parameter.KEYWORD_ONLY else f"argument {position}"
        default = "" if parameter.default is parameter.empty else f" = {parameter.default!r}"
        yield f"{name} {place} {parameter.name}{default}"


def class_facts(name: str, exported: type) -> Iterator[str]:
    for base in exported.__mro__[:-1]:
        yield f"{name} is a {base.__name__}"
    own = [base for base in exported.__mro__ if base.__module__.startswith("dstack")]
    for member in [*(member for base in own for member in vars(base)), *getattr(exported, "__annotations__", ())]:
        if member.startswith("_") and member != "__init__":
            continue
        yield f"{name}.{member}"
        value = getattr(exported, member, None)
        if inspect.isfunction(value) or inspect.ismethod(value):
            yield from signature_facts(f"{name}.{member}", value)


sys.path.insert(0, sys.argv[1])
sdk = importlib.import_module("dstack")
for export in sdk.__all__:
    item = getattr(sdk, export)
    print(*(class_facts(export, item) if inspect.isclass(item) else signature_facts(export, item)), sep="\n")
