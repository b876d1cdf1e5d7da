"""Interface of the label providers, and the two that need no model.

``truth`` uses the dataset's own labels, and ``recorded`` a file of answers.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from importlib.util import find_spec
from pathlib import Path
from typing import Protocol

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.labels.errors import LabelsFileError
from fedbus.agents.core.labels.labels import UserLabels
from fedbus.agents.core.labels.matching import LabelMatcher
from fedbus.agents.core.labels.sources import RecordedAnswers, SimulatedLabeller
from fedbus.agents.core.schemas.run_dataset import UserShard
from fedbus.agents.labeller.errors import LabelModelError
from fedbus.agents.labeller.settings import LabellerSettings
from fedbus.artifacts.errors import ExportError
from fedbus.bus.process.installation import install_command
from fedbus.bus.schemas.values import Ref
from fedbus.data.encodings import read_text

LoadImages = Callable[[Ref], Awaitable[NDArray[np.uint8]]]
"""Function that reads a user's images: uint8 [n, height, width, channels]."""


def check_provider(name: str, settings: LabellerSettings, *, model: str = "") -> None:
    """Check that this machine has the key, the file or the model that a provider needs, before a run starts.

    Args:
        name: the provider. ``model`` can be followed by its model, as in ``model:microsoft/resnet-50``.
        settings: the labeller's settings on this machine.
        model: the model of the provider ``model`` if ``name`` does not have it.

    Raises:
        LabellingError: a key, a file, a package or the model is missing or invalid.
    """
    provider, _, named = name.partition(":")
    if provider == "model":
        _check_model(named or model)
    elif name == "openai":
        settings.api_key()
        settings.base_url()
    elif name == "recorded":
        read_recorded(settings.labels_file)


def _check_model(source: str) -> None:
    """Check that the packages for a model are installed and that it exists, without loading them."""
    for package in ("torch", "transformers"):
        if find_spec(package) is None:
            raise LabelModelError(
                f"the labeller 'model' needs the package {package}", hint=install_command("fedbus[export]")
            )
    # Imported here, because it takes about a second.
    from fedbus.artifacts.sources.hub import check_exists

    try:
        check_exists(str(Path(source).expanduser()))
    except ExportError as error:
        raise LabelModelError(error.message, hint=error.hint) from None


class Provider(Protocol):
    """Source of labels.

    Attributes:
        prompt_version: version of the prompt, or None if the provider has no prompt.
        users_at_once: number of users to label in parallel. Their labels are published together.
    """

    prompt_version: str | None
    users_at_once: int

    async def check_cost(self, users: Sequence[UserShard]) -> None:
        """Check the expected cost of labelling these users, before the first paid request.

        Raises:
            CostLimitError: the expected cost is above the limit.
        """

    async def label(self, user: UserShard) -> UserLabels:
        """Return the labels of the user's images, in the order of the images.

        Raises:
            LabellingError: the images cannot be labelled until an operator changes something.
            ApiUnavailableError: the API of the provider ``openai`` does not answer at the moment.
        """


class FreeProvider:
    """Base of the providers that cost nothing."""

    prompt_version: str | None = None

    async def check_cost(self, users: Sequence[UserShard]) -> None:
        """Do nothing: these providers are free."""


class TruthProvider(FreeProvider):
    """The dataset's own labels with random errors, for simulations."""

    users_at_once = 10_000
    """A label takes microseconds, so publishing many users together is what makes this provider fast."""

    def __init__(self, labeller: SimulatedLabeller) -> None:
        self._labeller = labeller

    async def label(self, user: UserShard) -> UserLabels:
        """Return the user's true labels, some of them replaced at random."""
        return self._labeller.label(user.user)


class RecordedProvider(FreeProvider):
    """Labels from a file of recorded answers."""

    users_at_once = 64
    """Bounds the memory, because the images of these users are loaded together."""

    def __init__(self, path: Path | None, load: LoadImages, matcher: LabelMatcher) -> None:
        self._answers = read_recorded(path)
        self._load, self._matcher = load, matcher

    async def label(self, user: UserShard) -> UserLabels:
        """Return the user's recorded answers, matched to the classes."""
        return self._answers.label(user.user, await self._load(user.shard), self._matcher)


def read_recorded(path: Path | None) -> RecordedAnswers:
    """Return the answers in ``FEDBUS_LABELS_FILE``. Raise LabelsFileError if it is not set or malformed."""
    if path is None:
        raise LabelsFileError("no file of recorded labels is given", hint="set FEDBUS_LABELS_FILE to its path")
    try:
        return RecordedAnswers(read_text(path).encode(), str(path))
    except UnicodeError:
        raise LabelsFileError(f"{path} is not JSON") from None
    except OSError as error:
        raise LabelsFileError(f"{path} cannot be read: {error.strerror}", hint="check FEDBUS_LABELS_FILE") from None
