"""Read the values of the options of ``fedbus site join``, and run the site."""

from __future__ import annotations

import asyncio
import json
import logging
import re
import tomllib
from collections.abc import Iterable, Sequence
from dataclasses import replace
from pathlib import Path
from urllib.parse import urlsplit

import typer

from fedbus.agents.client.settings import ClientSettings, read_demands
from fedbus.agents.core.privacy.client_rules import ClientPolicy
from fedbus.agents.core.schemas.fits import MAX_ROW_EPSILON, MIN_ROW_EPSILON
from fedbus.agents.runtime.address import Address
from fedbus.agents.runtime.crash_points import check_crash_points
from fedbus.agents.runtime.network import keeps_secrets
from fedbus.bus.manual import with_local_pages
from fedbus.bus.process.disks import lacks_space
from fedbus.bus.process.garbage import keep_freed_memory
from fedbus.bus.process.logs import escaped, escaped_json
from fedbus.bus.process.tasks import until_signal
from fedbus.bus.schemas.tokens import id_of
from fedbus.cli.shared.console import errors
from fedbus.sites.approvals.study_request import reading_lines
from fedbus.sites.examples.data_watch import DataWatch
from fedbus.sites.learner import SiteSetup
from fedbus.sites.learners.opening import first_summary, open_learner
from fedbus.sites.process.migration import complete_formats, complete_protections
from fedbus.sites.process.service import serve_site
from fedbus.sites.records.budget import Ledger, RowBudget
from fedbus.sites.records.file_versions import ParsedTables
from fedbus.sites.records.full_disk import DiskFullError, wait_for_space
from fedbus.sites.records.protections import Protections


def run_site(setup: SiteSetup, address: Address | None, out: Path, protections: Protections, ask: bool) -> None:
    """Run the site until a signal stops it. Without an address, only print what it would send."""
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
    if address is None:
        _show(setup)
        return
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


def _show(setup: SiteSetup) -> None:
    """Print what the site has found and what it would send, for ``--show``."""
    summary = first_summary(setup)
    if summary:
        typer.echo(escaped_json(summary.decode()).encode())
    elif setup.code:
        typer.echo("Your own code reads the data, so the site sends no summary of them.")
    for line in reading_lines(setup):
        typer.echo(escaped(line), err=True)
    allows_teacher = not (setup.code or setup.budget)
    if allows_teacher and (summary is None or json.loads(summary)["data"] == "images"):
        # Imported here, because only sites with photos install Pillow.
        from fedbus.sites.photos.overview import found_lines

        for line in found_lines(setup):
            typer.echo(escaped(line), err=bool(summary))
    errors.print(_what_runs_send(setup, has_only_photos=not (summary or setup.code)), soft_wrap=True)


def with_remembered(given: Protections, folder: Path, data: Path, forget: Sequence[str]) -> Protections:
    """Return the protections of this start: those of its options, and those that the site's folder remembers."""
    remembered = complete_protections(Protections.of_site(folder) or Protections(), given, data)
    return given.added_to(remembered, forget)


def policy_with(helpers: list[str] | None) -> ClientPolicy:
    """Return the protection that the site demands of runs, from ``--helper`` and the environment."""
    demands = read_demands(helpers=helpers)
    return ClientPolicy(
        demands.require_protection, demands.pins, demands.min_noise, demands.min_users, demands.max_epsilon
    )


def _what_runs_send(setup: SiteSetup, *, has_only_photos: bool) -> str:
    """Return the note of ``--show`` on what the site would send besides its summary."""
    if setup.budget:
        return "Nothing was sent or spent. All that the site sends in a run has differential privacy too."
    scores = "no scores" if setup.keeps_scores else "sums of its scores"
    if has_only_photos:
        return (
            f"Nothing was sent. In a run, the site sends sums over groups of at least {setup.min_count} photos, and "
            f"{scores}. Photos and the names of their files stay here (docs/sites/data_protection.md)."
        )
    return (
        "Nothing was sent. In a run, the site also sends its numbers of examples, an update of the model in each "
        f"round, and {scores} (docs/sites/data_protection.md)."
    )


def budget_of(folder: Path, epsilon: float | None, share_noise: int) -> RowBudget | None:
    """Return the site's budget, or None. Without ``--epsilon``, the budget stored in the folder still applies."""
    if epsilon is None:
        ledger = Ledger.of_site(folder)
        return RowBudget(folder, ledger.epsilon, share_noise) if ledger else None
    if not MIN_ROW_EPSILON <= epsilon <= MAX_ROW_EPSILON:
        raise typer.BadParameter(f"--epsilon takes {MIN_ROW_EPSILON:g} to {MAX_ROW_EPSILON:g}; usual values are 1 to 8")
    return RowBudget(folder, epsilon, share_noise)


def _with_mapping(setup: SiteSetup, rules: tuple[str, ...]) -> SiteSetup:
    """Return the setup with the rules of ``--map``, which must fit the data."""
    from fedbus.data.sites.mapping import new_names
    from fedbus.sites.examples.data_files import check_mapping

    setup = replace(setup, mapping=rules, allowed=new_names(setup.allowed, rules))
    check_mapping(setup)
    return setup


def read_node_config(options: Iterable[str]) -> dict[str, bool | int | float | str]:
    """Read the values of ``--node-config``. As in flower-supernode, one option can have several, between spaces."""
    config: dict[str, bool | int | float | str] = {}
    for option in options:
        for pair in re.split(r"\s+(?=[\w.-]+=)", option.strip()):
            name, equals, text = pair.partition("=")
            if not (name and equals):
                raise typer.BadParameter(f"--node-config takes NAME=VALUE, and not {pair!r}")
            config[name] = _plain_value(text)
    return config


def _plain_value(text: str) -> bool | int | float | str:
    """Read a number, a truth value or a quoted text as TOML does. Anything else is a text."""
    try:
        value = tomllib.loads(f"value = {text}")["value"]
    except tomllib.TOMLDecodeError:
        return text
    return value if isinstance(value, bool | int | float | str) else text


def checked_address(url: str, token: str) -> Address:
    """Return the coordinator's address with the token. Refuse an unencrypted remote URL, and a malformed token."""
    if not keeps_secrets(url):
        raise typer.BadParameter(
            "name the coordinator as in https://fl.example; plain HTTP works only on this machine, because others on "
            "the network could read the token and the updates"
        )
    if not (id_of(token) and token.isascii() and token.isprintable()):
        raise typer.BadParameter(
            "--token takes the token of your invitation, which begins with fb_; for a file, use --token-file"
        )
    bare_url = urlsplit(url)._replace(query="", fragment="").geturl()
    return Address(bare_url.rstrip("/"), token, ClientSettings().ca)


class _Lines(logging.Formatter):
    """Writes the time and the message. It escapes control characters, because messages can quote the coordinator."""

    def format(self, record: logging.LogRecord) -> str:
        text = with_local_pages(super().format(record))
        # A traceback has several lines. With the indent, a line break in a cell cannot forge a line of the log.
        return "\n    ".join(map(escaped, text.split("\n")))


def print_logs() -> None:
    """Send the site's log to the terminal."""
    handler = logging.StreamHandler()
    handler.setFormatter(_Lines("%(asctime)s  %(message)s", "%H:%M:%S"))
    logging.basicConfig(level=logging.WARNING, handlers=[handler], force=True)
    logging.getLogger("fedbus.sites").setLevel(logging.INFO)
