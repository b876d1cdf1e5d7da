"""Pack a run into the small recording that report.html embeds.

It has the kind "view": it contains only the objects that are needed to display the run.
"""

from __future__ import annotations

import gzip
from collections.abc import Sequence

from fedbus.agents.core.schemas.events import ModelEvaluated, ModelPublished, RunStarted
from fedbus.agents.core.schemas.fits import FitProgress
from fedbus.bus.errors import ObjectMissingError
from fedbus.bus.interface import EventBus
from fedbus.bus.recording.lines import lines_before_objects, object_line
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.values import Ref


async def recorded_to_view(bus: EventBus, events: Sequence[Stored]) -> bytes:
    """Return a run as a compressed recording for the dashboard, without models and examples.

    Besides the events, it contains the JSON objects that the dashboard shows: the model's manifest, the estimates of a
    statistical fit, and the details of each evaluation.
    """
    refs: dict[str, Ref] = {}
    for stored in events:
        match stored.event.data:
            case RunStarted() as data:
                refs[data.artifacts.sha256] = data.artifacts
            case ModelPublished(fit=FitProgress(result=Ref() as result)):
                refs[result.sha256] = result
            case ModelEvaluated() as data if data.details:
                refs[data.details.sha256] = data.details
    objects = []
    for ref in refs.values():
        try:
            objects.append(object_line(ref, await bus.objects.get(ref)))
        except ObjectMissingError:
            # The dashboard can show the run without this object.
            continue
    lines = lines_before_objects(events[0].event.data.run, "view", events, len(objects))
    return gzip.compress(b"".join((*lines, *objects)), mtime=0)
