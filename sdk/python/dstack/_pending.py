"""What an asynchronous client returns: a coroutine that cannot pass for its result."""

import inspect
import sys
from collections.abc import Coroutine, Generator
from typing import Any, NoReturn, cast


class Pending[T](Coroutine[Any, Any, T]):
    """Without ``await``, a plain coroutine gives a text that anybody can guess, and counts as a valid signature."""

    def __init__(self, method: str, coroutine: Coroutine[Any, Any, T]) -> None:
        self._method = method
        self._coroutine = coroutine
        # Python names this in its warning of a coroutine that was never awaited.
        cast(Any, coroutine).__qualname__ = method

    def __await__(self) -> Generator[Any, None, T]:
        return self._coroutine.__await__()

    def send(self, value: Any) -> Any:
        return self._coroutine.send(value)

    def throw(self, *error: Any) -> Any:
        return self._coroutine.throw(*error)

    def close(self) -> None:
        self._coroutine.close()

    def __getattr__(self, name: str) -> Any:
        """asyncio, anyio and debuggers read the state of a task's coroutine."""
        if name.startswith("cr_") or name in ("__name__", "__qualname__"):
            return getattr(self._coroutine, name)
        raise AttributeError(self._advice() if not name.startswith("_") else name)

    def __str__(self) -> NoReturn:
        raise TypeError(self._advice())

    def __bool__(self) -> bool:
        # asyncio tests the coroutine of a task that it describes, as in a log of a failed task.
        if sys._getframe(1).f_globals.get("__name__") == "asyncio.base_tasks":
            return True
        raise TypeError(self._advice())

    def __repr__(self) -> str:
        return repr(self._coroutine)

    def _advice(self) -> str:
        return f"{self._method} gives a coroutine: await it"


def coroutine_methods[Client: type](client: Client) -> Client:
    """Tells ``unittest.mock`` and web frameworks that the public methods must be awaited, as ``async def`` would."""
    for name, method in vars(client).items():
        if not name.startswith("_") and name != "attestation_endpoint":
            inspect.markcoroutinefunction(method)
    return client
