class DstackError(Exception):
    """A failed call. The text says what to do about it.

    ``code`` is ``UNREACHABLE``, ``TIMEOUT``, ``INVALID_ANSWER``, ``INVALID_CHALLENGE``, ``REFUSED``, or the code of the
    guest agent, such as ``NOT_READY`` or ``INVALID_ARGUMENT``.
    """

    def __init__(self, code: str, message: str) -> None:
        super().__init__(code, message)
        self.code = code

    def __str__(self) -> str:
        return str(self.args[1])
