"""``fedbus token``: create, list and revoke tokens, which give clients and browsers access to the gateway."""

from __future__ import annotations

import os
import re
from datetime import UTC, datetime, timedelta
from typing import Annotated, get_args
from urllib.parse import urlsplit

import typer

from fedbus.agents.core.schemas.events import RunStarted
from fedbus.agents.gateway.origins import page_origin
from fedbus.agents.runtime.connection import DEFAULT_GATEWAY_URL, read_connection
from fedbus.agents.runtime.errors import WrongUsageError
from fedbus.agents.runtime.network import is_loopback
from fedbus.bus.schemas.subjects import valid_token
from fedbus.bus.schemas.tokens import MAX_ORIGINS, ROLES_FOR_ONE_RUN, TokenLimits, TokenRecord, TokenRole, new_token
from fedbus.cli.shared.async_commands import asynchronous
from fedbus.cli.shared.bus_commands import connected, warn_of_restore
from fedbus.cli.shared.console import console, errors
from fedbus.coordinator.accountability import revoke_token, store_token
from fedbus.result_tables.terminal import plain_table
from fedbus.runs.lookup import find_run, first_event
from fedbus.visitors.embed_code import PAGE_CLIENTS, embed_code

app = typer.Typer(
    no_args_is_help=True,
    help="Create, list and revoke tokens for viewers, clients, administrators, helpers and researchers.",
)
ROLES: tuple[TokenRole, ...] = tuple(role for role in get_args(TokenRole) if role != "site")
Expires = Annotated[str, typer.Option("--expires", help="Lifetime, such as 90s, 30m, 12h or 7d. Default: no limit.")]
_DURATION = re.compile(r"(\d{1,6})([smhd])")
_SECONDS = {"s": 1, "m": 60, "h": 3_600, "d": 86_400}


def parse_duration(text: str) -> timedelta:
    """Parse a duration such as ``90s``, ``30m``, ``12h`` or ``7d``.

    Raises:
        typer.BadParameter: the text is not a duration, or it is zero.
    """
    match = _DURATION.fullmatch(text)
    if match is None or int(match[1]) == 0:
        raise typer.BadParameter(f"{text!r} is not like 90s, 30m, 12h or 7d")
    return timedelta(seconds=int(match[1]) * _SECONDS[match[2]])


def end_after(lifetime: str) -> datetime | None:
    """Return when a token with this value of ``--expires`` ends, or None if it is empty."""
    return datetime.now(UTC) + parse_duration(lifetime) if lifetime else None


def public_url() -> str:
    """Return the address of the gateway that goes with a new token."""
    stored = read_connection()
    stored_url = stored.gateway_url if stored else ""
    return (os.environ.get("FEDBUS_GATEWAY_URL") or stored_url or DEFAULT_GATEWAY_URL).rstrip("/")


def parse_role(text: str) -> TokenRole:
    """Return the role of this name.

    Raises:
        typer.BadParameter: the role does not exist.
    """
    for role in ROLES:
        if role == text:
            return role
    if text == "site":
        raise typer.BadParameter("fedbus site invite NAME creates the token of a site")
    raise typer.BadParameter(f"{text!r} is not one of {', '.join(ROLES)}")


def parse_origins(addresses: list[str]) -> tuple[str, ...]:
    """Return the different origins of these pages.

    Raises:
        typer.BadParameter: a text is not the address of a page, or there are too many origins.
    """
    try:
        origins = tuple(dict.fromkeys(map(page_origin, addresses)))
    except ValueError as error:
        raise typer.BadParameter(str(error), param_hint="--origin") from None
    if len(origins) > MAX_ORIGINS:
        raise typer.BadParameter(f"a token names at most {MAX_ORIGINS} origins; create another one for the rest")
    return origins


@app.command()
@asynchronous
async def create(
    role: Annotated[
        str,
        typer.Option(
            "--role",
            help="Role: watch, train or admin. Each includes the ones before it. Or help, for fedbus helper. "
            "Or research, for a person who starts runs at sites.",
        ),
    ],
    name: Annotated[
        str, typer.Option("--name", help="With the role help or research: the name of the helper or the person.")
    ] = "",
    run: Annotated[
        str | None,
        typer.Option(
            "--run",
            help="With the role watch or train: the only run that the token opens, as needed in a public page. "
            "The run may start later. Default: all runs.",
        ),
    ] = None,
    origin: Annotated[
        list[str] | None,
        typer.Option(
            "--origin",
            metavar="ADDRESS",
            help="With --run: a site whose pages may use the token, such as https://shop.example or localhost:8000. "
            "Repeat it for several sites.",
        ),
    ] = None,
    pooled: Annotated[
        bool,
        typer.Option(
            "--pooled",
            help="With --role watch and --run: show the pooled results of this run at sites, and no figure of a "
            "single site.",
        ),
    ] = False,
    note: Annotated[
        str, typer.Option("--note", help="Note about the token's purpose, shown by fedbus token list.")
    ] = "",
    clients: Annotated[
        int | None,
        typer.Option(
            "--clients",
            min=1,
            help=f"Most clients connected at once. Default: {PAGE_CLIENTS} with --origin, else any.",
        ),
    ] = None,
    rate: Annotated[
        float | None,
        typer.Option(
            "--rate", min=1, help="Maximum upload rate of its clients together, in bytes per second. Default: no limit."
        ),
    ] = None,
    expires: Expires = "",
) -> None:
    """Create a token and print it. It cannot be shown again, because only its hash is stored."""
    if role == "research" and not name:
        raise typer.BadParameter("--role research needs --name: sites and the audit show who starts a run")
    # Among the other roles, help needs a name, and the rest must not have one.
    if role != "research" and (parse_role(role) == "help") != bool(name):
        raise typer.BadParameter("--role help and --name go together: such a token belongs to one helper")
    if run is not None and role not in ROLES_FOR_ONE_RUN:
        raise typer.BadParameter(f"--run needs --role watch or --role train: the role {role} is not for one run")
    if origin and run is None:
        raise typer.BadParameter("--origin needs --run: everybody can read a token in a page")
    if pooled and (role != "watch" or run is None or origin):
        raise typer.BadParameter("--pooled needs --role watch and --run, and takes no --origin")
    origins = parse_origins(origin or [])
    run = None if run is None else valid_token(run)
    helper = valid_token(name) if role == "help" else None
    researcher = valid_token(name) if role == "research" else None
    until = end_after(expires)
    limits = TokenLimits(clients=clients or (PAGE_CLIENTS if origins else None), bytes_per_s=rate)
    token, record = new_token(
        parse_role(role),
        helper=helper,
        researcher=researcher,
        run=run,
        origins=origins,
        only="pooled results" if pooled else None,
        note=note[:100],
        limits=limits,
        expires=until,
    )
    async with connected("token", writes=True) as bus:
        first = None if run is None else await first_event(bus, run)
        if first is not None and isinstance(first.event.data, RunStarted):
            _check_run(first.event.data, is_pooled=pooled)
        elif pooled and run is not None:
            # After a typo, the token would open any later study of that name. This raises, and suggests names.
            await find_run(bus, run)
        await store_token(bus, record)
    typer.echo(token)
    _explain(token, record, first.event.data if first else None)


def _check_run(started: RunStarted, *, is_pooled: bool) -> None:
    """Raise WrongUsageError if the gateway would not open this run to a token for one run."""
    # Imported here, because it needs numpy, which loads slowly.
    from fedbus.agents.core.client_protocol.rights import FEWEST_POOLED, RunScope

    run = started.run
    sites = RunScope.of(started).sites
    if sites and not is_pooled:
        raise WrongUsageError(
            f"{run} is a run at sites, and a token for one run may be public",
            hint=f"to show somebody its pooled results: fedbus token create --role watch --run {run} --pooled",
        )
    if is_pooled and not sites:
        raise WrongUsageError(f"{run} is not a run at sites", hint="omit --pooled")
    if is_pooled and len(sites) < FEWEST_POOLED:
        raise WrongUsageError(
            f"{run} has only one site, so its results are that site's figures",
            hint=f"if the site agrees, pass on the files of: fedbus report {run}",
        )


def _explain(token: str, record: TokenRecord, first_of_run: object) -> None:
    """Print how to use a new token, and its risks. ``first_of_run`` is the first event of its run, or None."""
    # Imported here, because they need numpy, which loads slowly.
    from fedbus.agents.core.rounds.defences import is_defended, outlier_rule
    from fedbus.agents.core.views.contents import contents_of

    run = record.run
    started = first_of_run if isinstance(first_of_run, RunStarted) else None
    errors.print(f"token {record.id}, role {record.role}{_limits(record)}. It cannot be shown again.", style="dim")
    if researcher := record.researcher:
        errors.print(f"{researcher} sets these variables, and then begins with fedbus site list:", soft_wrap=True)
        errors.print(f"export FEDBUS_GATEWAY_URL={public_url()} FEDBUS_GATEWAY_JOIN_TOKEN=TOKEN", soft_wrap=True)
    if run is not None:
        # Visitors keep their examples, so the token cannot read any.
        visible = "events" if started and contents_of(started).places else "examples"
        for line in _how_to_use(token, record, visible):
            errors.print(line, soft_wrap=True)
    if record.role == "train" and started and not (is_defended(started.config) or outlier_rule(started.config)):
        errors.print(f"One client can ruin the model of {run}, which has no limit for its updates.", soft_wrap=True)
    if run is not None and first_of_run is None:
        errors.print(
            f"There is no run {run} yet. Its clients wait until `fedbus run start --name {run}`.", soft_wrap=True
        )


@app.command("list")
@asynchronous
async def list_tokens(
    ended_too: Annotated[bool, typer.Option("--all", help="Include revoked and expired tokens.")] = False,
) -> None:
    """List valid tokens with their roles and limits."""
    now = datetime.now(UTC)
    async with connected("token") as bus:
        records = await bus.tokens.all()
        await warn_of_restore(bus)
    if not ended_too:
        records = [record for record in records if not record.ended(now)]
    table = plain_table(("id", "role", "state", "created", "limits and note"), padding=(0, 1, 0, 0))
    for column in table.columns[:-1]:
        column.no_wrap = True
        column.overflow = "ellipsis"
    for record in records:
        about = ", ".join(filter(None, (_limits(record).removeprefix(", "), record.note)))
        table.add_row(record.id, record.role, record.state(now), f"{record.created.astimezone():%m-%d}", about)
    console.print(table if records else "no tokens; create one with: fedbus token create --role train")


@app.command()
@asynchronous
async def revoke(
    name: Annotated[str, typer.Argument(metavar="ID", help="Id of the token, as fedbus token list shows it.")],
) -> None:
    """Revoke a token. Its clients are disconnected within two seconds, and their tasks are reassigned."""
    async with connected("token", writes=True) as bus:
        record = await revoke_token(bus, name)
    console.print(f"{record.id} is revoked")


def _how_to_use(token: str, record: TokenRecord, visible: str) -> list[str]:
    """Return a link for a token for one run, and if it may train, the lines for a web page.

    ``visible`` names what the token can read besides the models: "events" or "examples".
    """
    gateway = public_url()
    if record.role == "watch":
        return [f"link: {gateway}/#/runs/{record.run}?token={token}"]
    if record.origins:
        where = f"in a page of {' or '.join(record.origins)}"
        owner = urlsplit(record.origins[0]).hostname or ""
        if is_loopback(urlsplit(gateway).hostname or "") and not is_loopback(owner):
            where += f", with the gateway's public HTTPS address in place of {gateway}"
    else:
        where = "in a web page, if you add --origin with its address"
        owner = ""
    return [
        f"link: {gateway}/#/train?token={token}",
        f"{where} (docs/browsers/publish.md):",
        *(f"  {line}" for line in embed_code(gateway, token, owner=owner)),
        "Set owner to the name that visitors know you by, and policy to the address of your privacy policy.",
        f"Everybody who has it can read the models and {visible} of {record.run}, and send updates "
        "(docs/browsers/publish.md).",
    ]


def _limits(record: TokenRecord) -> str:
    """Return what a token is limited to, as clauses that each begin with a comma."""
    limits = record.limits
    text = f", helper {record.helper}" if record.helper else ""
    if record.site is not None:
        text += f", site {record.site}"
    if record.researcher is not None:
        text += f", researcher {record.researcher}"
    if record.run is not None:
        text += f", only run {record.run}"
    if record.only is not None:
        text += f", only {record.only}"
    if record.origins:
        text += f", for {' and '.join(record.origins)}"
    if limits.clients is not None:
        text += f", {limits.clients} clients at once"
    if limits.bytes_per_s is not None:
        text += f", {limits.bytes_per_s:g} bytes/s"
    if record.expires is not None:
        text += f", until {record.expires.astimezone():%Y-%m-%d %H:%M:%S}"
    return text
