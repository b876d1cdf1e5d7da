"""Read from the bus why the score of a model may mean little.

This module reads only the few events that the doubts need, and not the whole run.
"""

from __future__ import annotations

from collections import Counter
from contextlib import suppress

from fedbus.agents.core.learning.evaluation import EvaluationDetails
from fedbus.agents.core.schemas.events import ImagesLabelled, ModelEvaluated, RunStarted, UserJoined
from fedbus.agents.core.views.contents import contents_of
from fedbus.bus.errors import FedbusError
from fedbus.bus.interface import EventBus, find_data, stored_events
from fedbus.bus.schemas.subjects import events_of_type, filter_of
from fedbus.runs.lineage import withdrawn_sites_in
from fedbus.runs.views.doubts import doubts_of_labels, model_doubts
from fedbus.runs.views.real_user import RealUserView, doubts_of_users


async def find_doubts(bus: EventBus, started: RunStarted, number: int, *, is_independent: bool) -> tuple[str, ...]:
    """Return the doubts about the model of round ``number``, followed by those about the sites that trained it.

    ``is_independent`` is that of the model's ``RunResult``.
    """
    evaluation = await find_data(bus, ModelEvaluated, run=started.run, round=number)
    details = None
    if evaluation and evaluation.details:
        # The results by class may have expired in the object store. The other doubts do not need them.
        with suppress(FedbusError, ValueError):
            details = EvaluationDetails.model_validate_json(await bus.objects.get(evaluation.details))
    sites = [await _site_view(bus, started, site) for site in started.config.sites]
    # A site that has withdrawn is a doubt too, if the model still contains its updates.
    withdrawn = sorted(await withdrawn_sites_in(bus, started, number))
    sites += [RealUserView(site, is_withdrawn=True) for site in withdrawn]
    of_model = model_doubts(started, evaluation, details)
    if contents_of(started).labeller:
        by_class, by_person = await _label_counts(bus, started.run)
        of_model += doubts_of_labels(started, evaluation, details, by_class, by_person, is_independent=is_independent)
    return of_model + doubts_of_users(sites)


async def _label_counts(bus: EventBus, run: str) -> tuple[Counter[int], int]:
    """Return the number of labels of each class, and how many a person has given. A user's first labels count."""
    by_user: dict[str, ImagesLabelled] = {}
    async for stored in stored_events(bus, events_of_type(ImagesLabelled.TYPE, run)):
        if isinstance(stored.event.data, ImagesLabelled):
            by_user.setdefault(stored.event.data.user, stored.event.data)
    labels = Counter[int]()
    for data in by_user.values():
        labels.update(label for label in data.labels if label is not None)
    return labels, sum(data.by_person for data in by_user.values())


async def _site_view(bus: EventBus, started: RunStarted, site: str) -> RealUserView:
    """Return the view of a site after all its ``user.joined``. Any of them can report doubts about its data."""
    view = RealUserView(site, may_grow=contents_of(started).side_by_side)
    async for stored in stored_events(bus, filter_of(UserJoined, run=started.run, user=site)):
        if isinstance(stored.event.data, UserJoined):
            view.fold(stored.event.data)
    return view
