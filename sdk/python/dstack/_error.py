class DstackError(Exception):
    """A failed call. The text says what to do about it.

    ``code`` is ``UNREACHABLE``, ``TIMEOUT``, ``INVALID_ANSWER``, ``INVALID_CHALLENGE``, ``INVALID_SIGNATURE``,
    ``REFUSED``, or the code of the guest agent, such as ``NOT_READY`` or ``INVALID_ARGUMENT``. ``kms_code`` is the code
    with which the KMS refused the agent, such as ``MEASUREMENT_NOT_FOUND``, or None if the agent names none.
    """

    def __init__(self, code: str, message: str, kms_code: str | None = None) -> None:
        super().__init__(code, message)
        self.code = code
        self.kms_code = kms_code

    def __str__(self) -> str:
        return str(self.args[1])
