"""Write the label list of a run at the end of a command, and word the lines about it."""

from __future__ import annotations

from fedbus.agents.core.schemas.events import RunStarted
from fedbus.bus.errors import FedbusError, ObjectMissingError
from fedbus.bus.interface import EventBus
from fedbus.tools.cli.shared.console import print_notice
from fedbus.tools.review.from_run import list_labels


async def listed_labels(bus: EventBus, started: RunStarted) -> list[str]:
    """Write the list if the run has a labeller, and return the lines to print. A failure is only a notice."""
    try:
        labels = await list_labels(bus, started, print_notice)
    except ObjectMissingError:
        # Most recordings lack the photos. The list is from the run itself then.
        return []
    except (FedbusError, OSError) as error:
        reason = error.with_hint if isinstance(error, FedbusError) else error
        print_notice(f"the list of labels was not written: {reason}")
        return []
    if labels is None:
        return []
    return [
        f"{labels.path}: the photos' labels. Correct them there or on a page, then run the same command again:",
        f"  {labels.review_command}",
    ]
