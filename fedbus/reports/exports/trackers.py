"""Make the libraries of experiment trackers, such as MLflow, behave like the rest of fedbus.

Their errors become a ``FedbusError`` of one line without credentials, and they reach localhost without a proxy.
"""

from __future__ import annotations

import contextlib
import logging
import os
import re
from collections.abc import Iterator
from urllib.parse import urlsplit

from fedbus.agents.runtime.network import is_this_machine
from fedbus.bus.errors import FedbusError
from fedbus.bus.process.logs import escaped, without_login
from fedbus.data.wording import short

MAX_ERROR_TEXT = 200
"""Maximum characters of a library's error text. It begins with the cause. A page of HTML or SQL may follow."""
SECRETS = ("MLFLOW_TRACKING_PASSWORD", "MLFLOW_TRACKING_TOKEN", "WANDB_API_KEY")
"""Environment variables whose values a tracker's library may repeat in its errors."""
_ASSIGNED = re.compile(r"(?i)([\w-]*(?:password|passwd|pwd|api_?key|secret|token)=)[^&\s'\")]+")
"""Matches a credential such as ``password=…`` in a URL or a connection string. Its group is the name with ``=``."""
log = logging.getLogger(__name__)


class TrackerRefusedError(FedbusError):
    """MLflow or Weights & Biases rejects the export, for example because of a deleted experiment, a wrong key or an
    invalid `MLFLOW_TRACKING_URI`.

    Correct that, and export again.
    """

    code = "tracker_refused"


class TrackerUnavailableError(FedbusError):
    """MLflow or Weights & Biases did not answer for a minute.

    Check address and network, and export again. Without a run's name, `fedbus export` retries by itself.
    """

    code = "tracker_unavailable"


class ExportOccupiedError(FedbusError):
    """The export would continue a run on Weights & Biases that fedbus did not write.

    Nothing was changed. Delete or move that run, or set `WANDB_ENTITY` to another team.
    """

    code = "export_occupied"


def one_line(error: BaseException) -> str:
    """Return the first line of a library's error, without credentials and cut to ``MAX_ERROR_TEXT`` characters."""
    text = str(error).strip().partition("\n")[0] or type(error).__name__
    for secret in filter(None, map(os.environ.get, SECRETS)):
        text = text.replace(secret, "***")
    text = escaped(_ASSIGNED.sub(r"\1***", without_login(text)))
    return short(text, MAX_ERROR_TEXT)


@contextlib.contextmanager
def errors_of(tracker: str, hint: str, unreachable: tuple[type[BaseException], ...] = ()) -> Iterator[None]:
    """Turn every error of a tracker's library into a ``FedbusError``.

    Args:
        tracker: name and address of the tracker, for the message.
        hint: what the operator can do if the tracker rejects a request.
        unreachable: exceptions that mean, anywhere in the chain of causes, that the tracker cannot be reached.

    Raises:
        TrackerUnavailableError: the tracker cannot be reached.
        TrackerRefusedError: any other error of the library.
    """
    try:
        yield
    except FedbusError:
        raise
    except Exception as error:
        log.debug("%s failed", tracker, exc_info=True)
        causes = list(causes_of(error))
        if any(isinstance(cause, unreachable) for cause in causes):
            # The innermost error has the reason, such as a refused connection. A timeout adds nothing to the message.
            reason = "" if isinstance(causes[-1], TimeoutError) else f": {one_line(causes[-1])}"
            raise TrackerUnavailableError(
                f"{tracker} does not answer{reason}", hint="check the network, and that the server runs"
            ) from None
        raise TrackerRefusedError(f"{tracker} reports an error: {one_line(error)}", hint=hint) from None


def causes_of(error: BaseException | None) -> Iterator[BaseException]:
    """Yield an error, then its cause, and so on to the innermost."""
    while error is not None:
        yield error
        error = error.__cause__ or error.__context__


def connect_directly(url: str) -> None:
    """If the URL is on this machine, add its host to ``no_proxy`` in the environment of this process.

    The libraries open their own connections and have no argument for this. Other hosts keep their proxy.
    """
    if not is_this_machine(url):
        return
    host = urlsplit(url).hostname or ""
    # Without a value in `no_proxy`, the libraries read `NO_PROXY`. So copy its hosts.
    bypassed = os.environ.get("no_proxy") or os.environ.get("NO_PROXY") or ""
    if host not in bypassed.split(","):
        os.environ["no_proxy"] = f"{bypassed},{host}".lstrip(",")
