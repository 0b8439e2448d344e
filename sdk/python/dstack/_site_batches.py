"""Collects the site challenges that wait, so that one piece of evidence answers them all."""

import threading
from collections.abc import Callable
from concurrent.futures import Future, InvalidStateError
from contextlib import suppress

from ._site_places import Places

_places = Places()
#: Nothing may wait under it, not even for a thread to start. Under gevent it may be older than the patch, and block the
#: only thread.
_lock = threading.Lock()
#: All endpoints of a process take turns, so that the application's own call waits for one shared quote at most. The
#: first one here has the turn, and a thread runs while there is one.
_turns: list[Callable[[Exception | None], None]] = []


class SiteBatches[T]:
    def __init__(self, answer: Callable[[dict[Future[T], bytes]], None]) -> None:
        """``answer`` gets the callers of a batch with their challenges, and settles each."""
        self._answer = answer
        self._waiting: dict[Future[T], bytes] | None = None

    def join(self, challenge: bytes, address: str) -> Future[T]:
        """To cancel the result is to leave."""
        caller: Future[T] = Future()
        give_back = _places.take(address)
        caller.add_done_callback(give_back)
        caller.add_done_callback(self._leave)
        with _lock:
            needs_thread = not _turns
            if self._waiting is None:
                _turns.append(self._answer_waiting)
                self._waiting = {}
            self._waiting[caller] = challenge
        if needs_thread:
            try:
                threading.Thread(target=_take_turns, name="dstack-site", daemon=True).start()
            except RuntimeError as no_thread:
                _take_turns(no_thread)
        return caller

    def _leave(self, caller: Future[T]) -> None:
        with _lock:
            (self._waiting or {}).pop(caller, None)

    def _answer_waiting(self, failure: Exception | None) -> None:
        with _lock:
            callers, self._waiting = self._waiting, None
        if callers and failure is None:
            try:
                self._answer(callers)
            except Exception as error:  # noqa: BLE001
                failure = error
        if callers and failure is not None:
            for caller in callers:
                fail(caller, failure)


def _take_turns(failure: Exception | None = None) -> None:
    """With ``failure``, all who wait get that."""
    with _lock:
        turn = _turns[0]
    while True:
        turn(failure)
        with _lock:
            del _turns[0]
            if not _turns:
                return
            turn = _turns[0]


def succeed[T](caller: Future[T], result: T) -> None:
    """The caller may have left."""
    with suppress(InvalidStateError):
        caller.set_result(result)


def fail[T](caller: Future[T], error: BaseException) -> None:
    with suppress(InvalidStateError):
        caller.set_exception(error)
