"""Tell which pages are public, and what a run needs before they may train it.

Anybody can copy the token from a website. Pages on ``localhost`` are exempt, so that people can try any run.
"""

from __future__ import annotations

from collections import Counter
from urllib.parse import urlsplit

from fedbus.agents.core.schemas.events import RunStarted
from fedbus.agents.core.schemas.run_dataset import RunDataset
from fedbus.agents.runtime.network import is_loopback
from fedbus.bus.interface import EventBus, get_large
from fedbus.data.wording import some_of

_FEWEST_TESTS = 20
_FEWEST_TESTS_OF_CLASS = 3
"""With fewer test examples, a model that has lost a class is not even clearly worse than a perfect one."""
_MOST_TESTED_CLASSES = 20
"""This many classes show a ruined model, however many it has."""


def is_public(origin: str) -> bool:
    """Return whether pages of this origin can come from another machine."""
    try:
        return not is_loopback(urlsplit(origin).hostname or "")
    except ValueError:
        # A client can send any text as its origin.
        return True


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
    examples, labels = decode_examples(await get_large(bus.objects, dataset.held_out), None)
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
