"""Hold what all runs of a live site share. ``service.py`` creates it once the gateway has answered."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from fedbus.agents.client.objects import ClientObjects
from fedbus.agents.core.privacy.client_rules import ClientPolicy
from fedbus.agents.tools.sites.connection import SiteGateway
from fedbus.agents.tools.sites.data_watch import DataWatch
from fedbus.agents.tools.sites.learner import SiteLearner, SiteRun, SiteSetup
from fedbus.agents.tools.sites.study_book import StudyBook
from fedbus.agents.tools.sites.study_request import SiteTerms


@dataclass(frozen=True, kw_only=True)
class SiteContext:
    """A live site.

    Attributes:
        coordinator: the address of the gateway, without any login.
        folder: contains the site's log, its records, and a folder for each run.
        policy: the protection of updates that the site demands from each run.
        only_run: the only run to which it consents, if it names one.
        objects: downloads and caches models and other objects.
        open_learner: reads the data for a run, and returns the object that trains on them.
    """

    name: str
    coordinator: str
    setup: SiteSetup
    folder: Path
    policy: ClientPolicy
    only_run: str | None
    gateway: SiteGateway
    objects: ClientObjects
    open_learner: Callable[[SiteSetup, SiteRun], SiteLearner]
    data: DataWatch

    @property
    def book(self) -> StudyBook:
        """The requests to the site, and the decisions on them."""
        return StudyBook(self.folder)

    @property
    def terms(self) -> SiteTerms:
        """The site's side of each request."""
        return SiteTerms(self.coordinator, self.setup, self.policy)
