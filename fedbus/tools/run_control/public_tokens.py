"""Keep a public token and a run that one visitor can ruin apart, whichever of them comes first.

Anybody can copy the token from a website. Pages on ``localhost`` are exempt, so that people can try any run.
"""

from __future__ import annotations

from collections import Counter
from datetime import UTC, datetime
from urllib.parse import urlsplit

from fedbus.agents.core.schemas.events import RunStarted
from fedbus.agents.core.schemas.run_dataset import RunDataset
from fedbus.agents.runtime.network import is_loopback
from fedbus.bus.client import Bus
from fedbus.bus.errors import FedbusError
from fedbus.bus.interface import EventBus
from fedbus.bus.schemas.subjects import filter_of
from fedbus.bus.schemas.tokens import TokenRecord
from fedbus.data.wording import some_of

_FEWEST_TESTS = 20
_FEWEST_TESTS_OF_CLASS = 3
"""With fewer test examples, a model that has lost a class is not even clearly worse than a perfect one."""
_MOST_TESTED_CLASSES = 20
"""So many classes show a ruined model, however many it has."""


class UndefendedRunError(FedbusError):
    """A token for a public website would let one visitor ruin the run's model.

    Start the run with [a defence](../browsers/publish.md#hostile-visitors). A token for `localhost` needs none.
    """

    code = "run_undefended"


async def check_new_token(bus: Bus, record: TokenRecord) -> None:
    """Raise UndefendedRunError if a token is public, and its run has started without a defence."""
    origin = _public_origin(record)
    if origin is None or record.run is None:
        return
    start = await bus.find(filter_of(RunStarted, run=record.run))
    started = start.event.data if start else None
    if isinstance(started, RunStarted) and (defence := await missing_defence(bus, started)):
        raise UndefendedRunError(
            f"one visitor of {origin} could ruin the model of {started.run}",
            hint=f"under a new name, start a run {defence}; or try this one on a page at http://localhost:8000",
        )


async def check_new_run(bus: EventBus, started: RunStarted) -> None:
    """Raise UndefendedRunError if a run has no defence, and a public token names it already."""
    # A token for one run never opens a run at sites, and other buses have no tokens.
    if started.config.sites or not isinstance(bus, Bus):
        return
    for record in await bus.tokens.all():
        origin = _public_origin(record) if record.run == started.run else None
        if origin and (defence := await missing_defence(bus, started)):
            raise UndefendedRunError(
                f"the token {record.id} opens {started.run} to {origin}, where one visitor could ruin its model",
                hint=f"start it {defence}, or under another name, or after: fedbus token revoke {record.id}",
            )


async def missing_defence(bus: EventBus, started: RunStarted) -> str:
    """Return what a run needs before a public token may train it, as in "with …", or an empty text."""
    # Imported here, because it needs numpy, which loads slowly.
    from fedbus.agents.core.rounds.defences import withstands_one

    config = started.config
    if not config.population.shares_model:
        if config.protection is not None:
            return "without secure aggregation, whose sums one client can spoil"
        if withstands_one(config):
            return ""
        return "with at least 5 users in a round, and --clip-to-median 1.5 or --strategy median"
    # Trusted examples judge single answers, which masks hide.
    can_trust = config.has_class_sums and config.protection is None
    if can_trust and started.head is not None and started.head.trusted > 0:
        return ""
    # With a test set, pages get no model that is clearly worse.
    test_set = await _missing_tests(bus, started) if config.has_held_out else "a test set (--held-out)"
    if not test_set:
        return ""
    return f"with a few right examples of each class (--trusted) or {test_set}" if can_trust else f"with {test_set}"


async def _missing_tests(bus: EventBus, started: RunStarted) -> str:
    """Describe the test set that would show a ruined model, or return an empty text if the run has one."""
    # Imported here, because they need numpy.
    from fedbus.agents.core.learning.task_types import traits_of
    from fedbus.data.user_dataset import decode_examples

    dataset = RunDataset.model_validate_json(await bus.objects.get(started.dataset))
    assert dataset.held_out is not None
    examples, labels = decode_examples(await bus.objects.get(dataset.held_out), None)
    needs = []
    if len(examples) < _FEWEST_TESTS:
        needs.append(f"at least {_FEWEST_TESTS} examples")
    traits = traits_of(started.config.kind)
    if labels is not None and traits.classes and traits.named_classes:
        counts = Counter(labels.tolist())
        rare = [name for index, name in enumerate(dataset.classes) if counts[index] < _FEWEST_TESTS_OF_CLASS]
        if rare and len(dataset.classes) - len(rare) < _MOST_TESTED_CLASSES:
            needs.append(f"{_FEWEST_TESTS_OF_CLASS} each of {some_of(rare)}")
    return f"a test set (--held-out) that has {', and '.join(needs)}" if needs else ""


def _public_origin(record: TokenRecord) -> str | None:
    """Return an origin on another machine whose pages can train with this token, if there is one."""
    if record.role != "train" or record.ended(datetime.now(UTC)):
        return None
    for origin in record.origins:
        if not is_loopback(urlsplit(origin).hostname or ""):
            return origin
    return None
