"""Complete the settings of a site from its folder, and keep the site running."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

from fedbus.agents.runtime.address import Address
from fedbus.agents.runtime.crash_points import check_crash_points
from fedbus.bus.process.disks import lacks_space
from fedbus.bus.process.garbage import keep_freed_memory
from fedbus.bus.process.tasks import until_signal
from fedbus.sites.examples.data_watch import DataWatch
from fedbus.sites.learner import SiteSetup
from fedbus.sites.learners.opening import first_summary, open_learner
from fedbus.sites.process.migration import complete_formats, complete_protections
from fedbus.sites.process.service import serve_site
from fedbus.sites.records.file_versions import ParsedTables
from fedbus.sites.records.full_disk import DiskFullError, wait_for_space
from fedbus.sites.records.protections import Protections


def with_remembered(given: Protections, folder: Path, data: Path, forget: Sequence[str]) -> Protections:
    """Return the protections of this start: those of its options, and those that the site's folder remembers."""
    remembered = complete_protections(Protections.of_site(folder) or Protections(), given, data)
    return given.added_to(remembered, forget)


def prepare_site(setup: SiteSetup, protections: Protections) -> SiteSetup:
    """Prepare this process and the site's folder, and return the setup with which the site reads its data."""
    # Tests can make the site crash at named points. This rejects a misspelt name.
    check_crash_points()
    keep_freed_memory()
    complete_formats(setup)
    setup = replace(setup, parsed=ParsedTables())
    if mapping := protections.values("map"):
        setup = _with_mapping(setup, mapping)
    if setup.budget and setup.held_out:
        from fedbus.sites.statistics.private.sides import check_held_out

        check_held_out(setup)
    return setup


def _with_mapping(setup: SiteSetup, rules: tuple[str, ...]) -> SiteSetup:
    """Return the setup with the rules of ``--map``, which must fit the data."""
    from fedbus.data.sites.mapping import new_names
    from fedbus.sites.examples.data_files import check_mapping

    setup = replace(setup, mapping=rules, allowed=new_names(setup.allowed, rules))
    check_mapping(setup)
    return setup


def run_site(setup: SiteSetup, address: Address, out: Path, protections: Protections, ask: bool) -> None:
    """Run the site until a signal stops it. After a full disk, start it again as soon as there is space."""
    while True:
        try:
            watch = DataWatch(setup, out, first_summary)
            site = serve_site(address, setup, out, open_learner, data=watch, protections=protections, asks=ask)
            asyncio.run(until_signal(site))
            return
        except Exception as error:
            if not (isinstance(error, DiskFullError) or lacks_space(error)):
                raise
        is_stopped = asyncio.run(until_signal(wait_for_space(out)))
        if is_stopped:
            return
