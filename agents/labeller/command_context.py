"""Describe the command for which a language model's API labels images.

Runs and ``fedbus data labels run`` share the labelling code, but name their options differently. With this context, an
error message names the option that the user can actually change.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from fedbus.agents.labeller.settings import OTHER_LABELLER


@dataclass(frozen=True)
class CommandContext:
    """Option names and hints for the error messages of one command, and callbacks that report its progress.

    Attributes:
        model: the option that chooses the model.
        images_per_request: the option or setting for the number of images in a request.
        reduce_load: hint for a slow server, which names the settings for fewer and smaller requests.
        concurrency: the option for the number of parallel requests.
        max_cost: the option or setting that limits the cost.
        other_labeller: end of the hint for a missing API key, which says where to set it and how to do without it.
        waits_for_hours: whether to keep trying if the API asks for a wait of more than ten minutes. Otherwise the
            command fails.
        on_delay: called with a sentence when the labelling starts to wait for the API, and with "" when the wait ends.
        on_silence: called with a sentence when requests in flight get no reply, and with "" when that ends.
        on_labelled: called with the number of images in a request when their raw labels are final.
    """

    model: str = "--label-model"
    images_per_request: str = "images_per_request under [labelling] in the file of fedbus run start --config"
    reduce_load: str = (
        "lower images_per_request and concurrency under [labelling] in the file of fedbus run start --config"
    )
    concurrency: str = "--label-concurrency"
    max_cost: str = "FEDBUS_LABELLER_MAX_COST"
    other_labeller: str = OTHER_LABELLER
    waits_for_hours: bool = True
    on_delay: Callable[[str], None] = lambda _: None
    on_silence: Callable[[str], None] = lambda _: None
    on_labelled: Callable[[int], None] = lambda _: None


FOR_RUNS = CommandContext()
FOR_DATA_LABELS = CommandContext(
    model="--model",
    images_per_request="--images-per-request",
    reduce_load="lower --images-per-request and --concurrency",
    concurrency="--concurrency",
    max_cost="--max-cost",
    other_labeller="",
    waits_for_hours=False,
)
