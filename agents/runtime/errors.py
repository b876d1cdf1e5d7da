"""The error for a request that makes no sense. Commands import it at their start, so this module stays light."""

from fedbus.bus.errors import FedbusError


class WrongUsageError(FedbusError):
    """The command or one of its arguments does not exist, or two arguments exclude each other.

    `--help` lists what there is. Nothing was done. The exit code is 2.
    """

    code = "usage"
