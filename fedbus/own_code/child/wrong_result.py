"""Define the error for a wrong result of a user's code. The child process cannot import the errors of fedbus."""

ONLY_ARRAYS = "fedbus averages arrays of fixed shapes, so it cannot train a model of bytes, such as XGBoost's trees"


class WrongResult(Exception):
    """A function of the user returned something of the wrong form. ``hint`` says how to correct it."""

    def __init__(self, message: str, hint: str) -> None:
        super().__init__(message, hint)
        self.message = message
        self.hint = hint
