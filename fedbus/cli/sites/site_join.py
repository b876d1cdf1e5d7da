"""``fedbus site join``: check the options of a site, and then run it until Ctrl-C."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated

import typer

from fedbus.agents.core.schemas.site_limits import MAX_SITES, MIN_COUNT


def join(
    data: Annotated[
        Path, typer.Option("--data", exists=True, help="The site's table, photos or texts, which stay here.")
    ],
    gateway: Annotated[str, typer.Argument(metavar="URL", help="HTTPS address of the coordinator.")] = "",
    token: Annotated[str, typer.Option("--token", envvar="FEDBUS_SITE_TOKEN", help="Token of the invitation.")] = "",
    show: Annotated[
        bool, typer.Option("--show", help="Print the summary of the data that it would send, and end.")
    ] = False,
    ask: Annotated[
        bool,
        typer.Option(
            "--ask/--no-ask",
            help="Send nothing about the data before fedbus site approve. --no-ask answers at once, for this start.",
        ),
    ] = True,
    epsilon: Annotated[
        float | None,
        typer.Option(
            "--epsilon",
            help="Differential privacy: the budget of each row for all studies together, such as 3. The site then adds "
            "noise to all that it sends. Its folder remembers this.",
        ),
    ] = None,
    share_noise: Annotated[
        int,
        typer.Option(
            "--share-noise",
            min=1,
            max=MAX_SITES,
            metavar="SITES",
            help="Trust up to this many sites to add that noise together, in secure aggregation with --helper.",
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
        typer.Option(
            "--allow", metavar="COLUMN", help="Use this column although it looks like ids, personal data or free text."
        ),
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
        int | None,
        typer.Option(
            "--min-count",
            min=1,
            help="Fewest persons behind a sum, or a value or class in training. Scores need twice as many. "
            f"Default: {MIN_COUNT}.",
        ),
    ] = None,
    share_min_count: Annotated[
        bool,
        typer.Option(
            "--share-min-count",
            help="In a linear or additive model, let --min-count apply to all sites' total. Needs --helper.",
        ),
    ] = False,
    keep_scores: Annotated[bool, typer.Option("--keep-scores", help="Send no scores, and only print them.")] = False,
    helpers: Annotated[
        list[str] | None,
        typer.Option("--helper", metavar="NAME:KEY", help="Take part only in secure aggregation with this helper."),
    ] = None,
    forget: Annotated[
        list[str] | None,
        typer.Option(
            "--forget",
            metavar="OPTION",
            help="End a protection that the site's folder remembers from earlier starts, such as without:COLUMN, "
            "helper:NAME or keep-scores.",
        ),
    ] = None,
    out: Annotated[
        Path, typer.Option("--out", "-o", file_okay=False, help="Folder for models and sent.jsonl.")
    ] = Path(),
) -> None:
    """Take part in a coordinator's runs until Ctrl-C. The site sends sums, updates and scores, and keeps its rows."""
    # Imported here, because ``--help`` would take several times as long with them.
    from fedbus.bus.schemas.subjects import valid_token
    from fedbus.cli.sites import join_options
    from fedbus.cli.sites.join_preview import print_preview
    from fedbus.own_code.source import FLOWER
    from fedbus.sites.learner import SiteSetup
    from fedbus.sites.process.folder import open_to_join
    from fedbus.sites.process.start import prepare_site, run_site, with_remembered
    from fedbus.sites.process.terminal_log import print_logs
    from fedbus.sites.records.protections import Protections

    if python and not code:
        raise typer.BadParameter("--python is the interpreter of --code")
    if node_config and not (code or "").startswith(FLOWER):
        raise typer.BadParameter("--node-config is for --code flower:FOLDER")
    address = None if show else join_options.checked_address(gateway, token.strip())
    print_logs()
    given = Protections.of_options(
        without=without or (),
        mapping=mapping or (),
        keeps_scores=keep_scores,
        min_count=min_count,
        run=run and valid_token(run),
        has_code=bool(code),
        policy=join_options.policy_with(helpers),
    )
    open_to_join(out, is_preview=show)
    protections = with_remembered(given, out, data, forget or ())
    budget = join_options.budget_of(out, epsilon, share_noise)
    if budget and code:
        raise typer.BadParameter("this site has a privacy budget, but --code has no differential privacy")
    # With shared noise, this site's part is too small to protect its rows. So masks must hide all but the total.
    if share_noise > 1 and not (budget and protections.policy.pins):
        raise typer.BadParameter("--share-noise needs --epsilon, and --helper NAME:KEY with a helper whom you trust")
    if share_min_count and (budget or not protections.policy.pins):
        raise typer.BadParameter("--share-min-count needs --helper NAME:KEY with a trusted helper, and no --epsilon")
    setup = SiteSetup(
        data,
        held_out,
        without=protections.values("without"),
        code=code,
        python=python,
        min_count=protections.min_count,
        keeps_scores=protections.keeps_scores,
        node_config=join_options.read_node_config(node_config or ()),
        allowed=tuple(allow or ()),
        budget=budget,
        shares_min_count=share_min_count,
    )
    setup = prepare_site(setup, protections)
    if address is None:
        print_preview(setup)
    else:
        run_site(setup, address, out, protections, ask)
