"""Find out which sites' data each model contains, also through the runs that it was continued from.

When a site withdraws its data, the operator has to know every model that was trained on them, even in a later run
without that site, and even if the run in between has been deleted.

A model *contains* a site if an update of that site went into it.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, field

from fedbus.agents.core.schemas.events import ModelPublished, RunDeleted, RunStarted, SiteWithdrawn, UpdateSubmitted
from fedbus.bus.interface import EventBus
from fedbus.bus.schemas.payload import Payload
from fedbus.runs.lookup import events_so_far


@dataclass
class RunHistory:
    """The models of a run at sites.

    Attributes:
        parent, parent_round: the run and round that made its base model, if any did.
        newest: the round of its newest model.
        first_rounds: for each site, the first round that has its update.
        inherited: the sites that the base model contains through deleted runs, each with the name of such a run.
        withdrawn: the sites that were withdrawn since the run's start, whether or not they took part in this run.
    """

    started: RunStarted
    parent: RunHistory | None = None
    parent_round: int = 0
    newest: int = 0
    first_rounds: dict[str, int] = field(default_factory=dict)
    inherited: dict[str, str] = field(default_factory=dict)
    withdrawn: set[str] = field(default_factory=set)

    def ancestry(self, number: int) -> list[tuple[RunHistory, int]]:
        """Return this run with the round ``number``, and then each earlier run with the round that was continued."""
        steps = [(self, number)]
        run = self
        while run.parent is not None:
            steps.append((run.parent, run.parent_round))
            run = run.parent
        return steps

    def sites_in(self, number: int) -> set[str]:
        """Return the sites that the model of a round contains.

        To be safe, a site counts from its first submitted update, even if that update came too late to be used.
        """
        sites: set[str] = set()
        for run, last in self.ancestry(number):
            sites.update(run.inherited)
            sites.update(site for site, first in run.first_rounds.items() if first <= last)
        return sites

    def withdrawn_in(self, number: int) -> set[str]:
        """Return the sites whose withdrawn data the model of a round contains."""
        return {site for run, last in self.ancestry(number) for site in run.sites_in(last) & run.withdrawn}


class Lineage:
    """The histories of all runs at sites. A run continues another if its base model has the digest of a model there."""

    def __init__(self, events: Iterable[Payload]) -> None:
        self.runs: dict[str, RunHistory] = {}
        self._makers: dict[str, tuple[RunHistory, int]] = {}
        """The run and the round that first produced a model, by its SHA-256."""
        for data in events:
            self._fold(data)

    def _fold(self, data: Payload) -> None:
        """Apply the next event to the histories."""
        run = self.runs.get(data.run)
        match data:
            case RunStarted():
                # The new run continues the run that produced its base model, if there is one.
                parent, number = self._makers.get(data.base_model.sha256, (None, 0))
                self.runs[data.run] = RunHistory(data, parent, number)
            case ModelPublished() if run:
                run.newest = data.round
                # A round can leave the model unchanged or return to the base model, and is then not its origin.
                if data.model.sha256 not in (data.parent.sha256, run.started.base_model.sha256):
                    self._makers.setdefault(data.model.sha256, (run, data.round))
            case UpdateSubmitted() if run:
                # All models from this round on contain the site.
                run.first_rounds.setdefault(data.user, data.round)
            case SiteWithdrawn():
                # A site can be invited again. Only the runs up to now have the data that it has withdrawn.
                for earlier in self.runs.values():
                    earlier.withdrawn.add(data.user)
                # A withdrawal erases the site's updates, so this event preserves the round of the first one.
                if run and data.first_round:
                    run.first_rounds[data.user] = data.first_round
            case RunDeleted():
                # The deleted run's history is gone. Its heirs, the runs that continued it, take over its sites.
                for heir in self.runs.keys() & data.continued_by:
                    self.runs[heir].inherited |= dict.fromkeys(data.sites, data.run)
                    self.runs[heir].withdrawn.update(data.withdrawn)

    def containing(self, site: str) -> list[RunHistory]:
        """Return the runs with a model that contains the site, oldest first."""
        return [run for run in self.runs.values() if site in run.sites_in(run.newest)]

    def record_of_deletion(self, name: str) -> RunDeleted:
        """Return the event that deletes a run. It keeps the sites that other runs have inherited from it."""
        successors = [(run.parent, run) for run in self.runs.values() if run.parent]
        heirs = [run for parent, run in successors if parent.started.run == name]
        sites = {site for heir in heirs for site in heir.sites_in(0)}
        withdrawn = {site for heir in heirs for site in heir.withdrawn_in(0)}
        return RunDeleted(
            run=name,
            continued_by=tuple(heir.started.run for heir in heirs),
            sites=tuple(sorted(sites)),
            withdrawn=tuple(sorted(withdrawn)),
        )


async def read_lineage(bus: EventBus) -> Lineage:
    """Read the histories of all runs at sites."""
    events = list(await events_so_far(bus, "*", SiteWithdrawn, RunDeleted))
    for stored in await events_so_far(bus, "*", RunStarted):
        started = stored.event.data
        if isinstance(started, RunStarted) and started.config.sites:
            events += [stored, *await events_so_far(bus, started.run, UpdateSubmitted, ModelPublished)]
    events.sort(key=lambda stored: stored.sequence)
    return Lineage(stored.event.data for stored in events)


async def withdrawn_sites_in(bus: EventBus, started: RunStarted, number: int) -> set[str]:
    """Return the withdrawn sites that the model of a round contains."""
    if not started.config.sites or not await events_so_far(bus, "*", SiteWithdrawn):
        return set()
    run = (await read_lineage(bus)).runs.get(started.run)
    return run.withdrawn_in(number) if run else set()
