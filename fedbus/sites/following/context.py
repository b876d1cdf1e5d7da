"""Hold what all runs of a live site share."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from fedbus.agents.client.objects import ClientObjects
from fedbus.agents.core.privacy.client_rules import ClientPolicy
from fedbus.sites.approvals.study_request import SiteTerms
from fedbus.sites.connection import SiteGateway
from fedbus.sites.examples.data_watch import DataWatch
from fedbus.sites.learner import SiteLearner, SiteRun, SiteSetup
from fedbus.sites.records.study_book import StudyBook


@dataclass(frozen=True, kw_only=True)
class SiteContext:
    """The settings, connections and data of a running site.

    Attributes:
        coordinator: the address of the gateway, without any login.
        setup: the options that the site's operator has chosen.
        folder: contains the site's log, its records, and a folder for each run.
        policy: the secure aggregation and the noise that the site demands from each run.
        only_run: the only run to which it consents, if it names one.
        gateway: sends the site's messages to the coordinator.
        objects: downloads and caches models and other objects.
        open_learner: reads the data for a run, and returns the object that trains on them.
        data: watches the site's files, and has the version of them that runs may use now.
    """

    name: str
    coordinator: str
    setup: SiteSetup
    folder: Path
    policy: ClientPolicy
    only_run: str | None
    gateway: SiteGateway
    objects: ClientObjects
    open_learner: Callable[[SiteSetup, SiteRun], SiteLearner[Any]]
    data: DataWatch

    @property
    def book(self) -> StudyBook:
        """The record of what the coordinator has asked for, and of the operator's approvals and refusals."""
        return StudyBook(self.folder)

    @property
    def terms(self) -> SiteTerms:
        """The site's own conditions. They are part of each request, so changing them ends an approval."""
        return SiteTerms(self.coordinator, self.setup, self.policy)
