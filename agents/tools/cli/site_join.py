"""``fedbus site join``: run a site, which trains on its own data for a coordinator's runs, until Ctrl-C.

This module checks the options and collects them in a ``SiteSetup``. ``agents/tools/sites`` does the work. The site's
*summary* describes its data to the coordinator. Its *budget* is an ε for all runs (*studies*), which a *ledger* in its
folder tracks. *Helpers* are the parties of secure aggregation whose masks hide each update from the coordinator. To
*pin* one with ``--helper`` is to take part only in runs that use it.
"""

from __future__ import annotations

import asyncio
import logging
import re
import tomllib
from collections.abc import Coroutine, Iterable
from dataclasses import replace
from pathlib import Path
from typing import Annotated, Any
from urllib.parse import urlsplit

import typer

from fedbus.agents.client.settings import ClientSettings, read_demands
from fedbus.agents.core.privacy.client_rules import ClientPolicy
from fedbus.agents.core.schemas.fits import MAX_ROW_EPSILON, MIN_ROW_EPSILON
from fedbus.agents.core.schemas.real_users import MAX_SITES
from fedbus.agents.runtime.address import Address
from fedbus.agents.runtime.crash_points import check_crash_points
from fedbus.agents.runtime.own_code.source import FLOWER
from fedbus.agents.runtime.settings import SiteSettings, variable
from fedbus.agents.tools.cli.bus_commands import keeps_secrets
from fedbus.agents.tools.cli.console import errors
from fedbus.agents.tools.sites.budget import Budget, Ledger
from fedbus.agents.tools.sites.learner import MIN_COUNT, SiteSetup
from fedbus.bus.process.logs import escaped
from fedbus.bus.process.tasks import EXIT_TIMEOUT_S, run_until, set_by_signals
from fedbus.bus.schemas.subjects import valid_token
from fedbus.bus.schemas.tokens import id_of


def join(
    data: Annotated[
        Path, typer.Option("--data", exists=True, help="The site's table, photos or texts, which stay here.")
    ],
    gateway: Annotated[str, typer.Argument(metavar="URL", help="HTTPS address of the coordinator.")] = "",
    token: Annotated[
        str, typer.Option("--token", envvar=variable(SiteSettings, "token"), help="Token of the invitation.")
    ] = "",
    show: Annotated[
        bool, typer.Option("--show", help="Print the summary of the data that it would send, and end.")
    ] = False,
    ask: Annotated[
        bool | None,
        typer.Option(
            "--ask/--no-ask",
            help="Send nothing about the data before fedbus site approve. The site's folder remembers this.",
            show_default=False,
        ),
    ] = None,
    epsilon: Annotated[
        float | None,
        typer.Option(
            "--epsilon",
            help="Privacy budget of each row for all studies together, such as 3. The site then adds noise to all that "
            "it sends. Its folder remembers this.",
        ),
    ] = None,
    share_noise: Annotated[
        int,
        typer.Option(
            "--share-noise",
            min=1,
            max=MAX_SITES,
            metavar="SITES",
            help="Trust up to so many sites to add that noise together, under the masks of --helper.",
        ),
    ] = 1,
    held_out: Annotated[
        Path | None, typer.Option("--held-out", exists=True, help="Data for evaluation. Default: a fifth of --data.")
    ] = None,
    without: Annotated[
        list[str] | None, typer.Option("--without", metavar="COLUMN", help="Neither describe nor train on this column.")
    ] = None,
    allow: Annotated[
        list[str] | None,
        typer.Option("--allow", metavar="COLUMN", help="Use this column although it looks like ids or free text."),
    ] = None,
    mapping: Annotated[
        list[str] | None,
        typer.Option("--map", metavar="OWN=NEW", help='Rename a column ("Alter=age") or a value ("disease:1=yes").'),
    ] = None,
    code: Annotated[
        str | None, typer.Option("--code", help="Train only with this Python file, or flower:FOLDER.")
    ] = None,
    python: Annotated[
        Path | None, typer.Option("--python", help="Interpreter for --code. It needs only numpy.")
    ] = None,
    node_config: Annotated[
        list[str] | None,
        typer.Option("--node-config", metavar="NAME=VALUE", help="A value of context.node_config in a Flower app."),
    ] = None,
    run: Annotated[str | None, typer.Option("--run", help="Take part only in this run, and end after it.")] = None,
    min_count: Annotated[
        int,
        typer.Option(
            "--min-count",
            min=1,
            help="Fewest examples behind a sum, or a value or class in training. Scores need twice as many.",
        ),
    ] = MIN_COUNT,
    keep_scores: Annotated[bool, typer.Option("--keep-scores", help="Send no scores, and only print them.")] = False,
    helpers: Annotated[
        list[str] | None,
        typer.Option("--helper", metavar="NAME:KEY", help="Take part only in runs that this helper masks."),
    ] = None,
    out: Annotated[
        Path, typer.Option("--out", "-o", file_okay=False, help="Folder for models and sent.jsonl.")
    ] = Path(),
) -> None:
    """Take part in a coordinator's runs until Ctrl-C. The site sends sums, updates and scores, and keeps its rows."""
    # Imported here, because the other commands of sites need no engine and no reader of files.
    from fedbus.agents.tools.sites.data_watch import DataWatch
    from fedbus.agents.tools.sites.opening import first_summary, open_learner
    from fedbus.agents.tools.sites.service import serve_site

    if python and not code:
        raise typer.BadParameter("--python is the interpreter of --code")
    if node_config and not (code or "").startswith(FLOWER):
        raise typer.BadParameter("--node-config is for --code flower:FOLDER")
    address = None if show else _address(gateway, token.strip())
    demands = read_demands(helpers=helpers)
    policy = ClientPolicy(
        demands.require_protection, demands.pins, demands.min_noise, demands.min_users, demands.max_epsilon
    )
    budget = _budget(out, epsilon, share_noise)
    if budget and code:
        raise typer.BadParameter("noise cannot protect what --code sends, and this site has a privacy budget")
    # With shared noise, this site's part is too small to protect its rows. So masks must hide all but the total.
    if share_noise > 1 and not (budget and policy.pins):
        raise typer.BadParameter("--share-noise needs --epsilon, and --helper NAME:KEY with a helper whom you trust")
    _print_logs()
    # Tests can make the site crash at named points. This rejects a misspelt name.
    check_crash_points()
    setup = SiteSetup(
        data,
        held_out,
        without=tuple(without or ()),
        code=code,
        python=python,
        min_count=min_count,
        keeps_scores=keep_scores,
        node_config=read_node_config(node_config or ()),
        allowed=tuple(allow or ()),
        budget=budget,
    )
    if mapping:
        setup = _with_mapping(setup, tuple(mapping))
    if address is None:
        # This is ``--show``, which does not connect.
        typer.echo(first_summary(setup) or "Your own code reads the data, so the site sends no summary of them.")
        errors.print(_what_runs_send(setup), soft_wrap=True)
        return
    only_run = valid_token(run) if run else run
    watch = DataWatch(setup, out, first_summary)
    site = serve_site(address, setup, out, open_learner, data=watch, asks=ask, policy=policy, only_run=only_run)
    asyncio.run(_until_signal(site))


def _what_runs_send(setup: SiteSetup) -> str:
    """Return the note of ``--show`` on what the site would send besides its summary."""
    if setup.budget:
        return "Nothing was sent or spent. All that the site sends in a run has noise too."
    scores = "no scores" if setup.keeps_scores else "sums of its scores"
    return (
        "Nothing was sent. In a run, the site also sends its numbers of examples, an update of the model in each "
        f"round, and {scores} (docs/guides/sites.md)."
    )


def _budget(folder: Path, epsilon: float | None, share_noise: int) -> Budget | None:
    """Return the site's budget, or None. Without ``--epsilon``, the budget stored in the folder still applies."""
    if epsilon is None:
        ledger = Ledger.of_site(folder)
        return Budget(folder, ledger.epsilon, share_noise) if ledger else None
    if not MIN_ROW_EPSILON <= epsilon <= MAX_ROW_EPSILON:
        raise typer.BadParameter(f"--epsilon takes {MIN_ROW_EPSILON:g} to {MAX_ROW_EPSILON:g}; usual values are 1 to 8")
    return Budget(folder, epsilon, share_noise)


def _with_mapping(setup: SiteSetup, rules: tuple[str, ...]) -> SiteSetup:
    """Return the setup with the rules of ``--map``, which must fit the data."""
    from fedbus.agents.tools.sites.data_files import check_mapping
    from fedbus.data.sites.mapping import new_names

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


def _address(url: str, token: str) -> Address:
    """Return the coordinator's address with the token. Refuse an unencrypted remote URL, and a malformed token."""
    if not keeps_secrets(url):
        raise typer.BadParameter(
            "name the coordinator as in https://fl.example; plain HTTP works only on this machine, because others on "
            "the network could read the token and the updates"
        )
    if not (id_of(token) and token.isascii() and token.isprintable()):
        raise typer.BadParameter("--token takes the token of your invitation, which begins with fb_")
    bare_url = urlsplit(url)._replace(query="", fragment="").geturl()
    return Address(bare_url.rstrip("/"), token, ClientSettings().ca)


class _Lines(logging.Formatter):
    """Writes the time and the message. It escapes control characters, because messages can quote the coordinator."""

    def format(self, record: logging.LogRecord) -> str:
        return "\n".join(map(escaped, super().format(record).splitlines()))


def _print_logs() -> None:
    handler = logging.StreamHandler()
    handler.setFormatter(_Lines("%(asctime)s  %(message)s", "%H:%M:%S"))
    logging.basicConfig(level=logging.WARNING, handlers=[handler], force=True)
    logging.getLogger("fedbus.agents.tools.sites").setLevel(logging.INFO)


async def _until_signal(work: Coroutine[Any, Any, None]) -> None:
    stop = asyncio.Event()
    with set_by_signals(stop, gone_s=EXIT_TIMEOUT_S):
        await run_until(stop, work)
