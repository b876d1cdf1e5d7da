"""The entry point of the ``fedbus`` command. It runs the command that is named, and turns errors into exit codes.

Commands are listed by their import paths, so that only the module of the one that runs is loaded.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Annotated

import typer

from fedbus.agents.runtime.errors import WrongUsageError
from fedbus.bus.errors import FedbusError
from fedbus.bus.process.garbage import collect_rarely
from fedbus.bus.process.installation import installed_version, missing_module_error
from fedbus.bus.process.server_features import has_server_features
from fedbus.bus.process.site_packages import extras_with, package_of
from fedbus.bus.process.systems import prepare_output
from fedbus.cli.shared.command_groups import lazy
from fedbus.cli.shared.console import errors, escape_unprintable, print_notice
from fedbus.cli.shared.file_problems import explaining_file_problems

_DATA = "data:app" if has_server_features() else "review:data_at_site"
COMMANDS = {
    "Main commands": {
        "demo": "fedbus.cli.demo.demo:demo",
        "up": "fedbus.cli.server.serve:up",
        "broker": "fedbus.cli.server.serve:broker",
        "agent": "fedbus.cli.server.local_instance:agent",
        "client": "fedbus.cli.server.client:client",
        "run": "fedbus.cli.main:run_app",
        "round": "fedbus.cli.runs.run_start:round_app",
        "watch": "fedbus.cli.watching.watch:watch",
        "replay": "fedbus.cli.results.replay:replay",
        "simulate": "fedbus.cli.experiments.simulate:simulate_command",
    },
    "Data and models": {
        "data": f"fedbus.cli.datasets.{_DATA}",
        "artifacts": "fedbus.cli.datasets.artifacts:app",
        "model": "fedbus.cli.results.model:app",
        "evaluate": "fedbus.cli.results.evaluate:evaluate",
    },
    "Results": {
        "report": "fedbus.cli.results.report:report",
        "users": "fedbus.cli.results.user_accuracy:users",
        "plot": "fedbus.cli.results.plot:plot",
        "export": "fedbus.cli.results.export:export",
        "record": "fedbus.cli.results.record:record",
    },
    "Experiments": {
        "compare": "fedbus.cli.experiments.compare:compare",
        "sweep": "fedbus.cli.experiments.sweep:sweep",
        "cross-validate": "fedbus.cli.experiments.cross_validate:cross_validate",
        "fork": "fedbus.cli.experiments.fork:fork",
    },
    "Participants": {
        "token": "fedbus.cli.server.token:app",
        "lesson": "fedbus.cli.demo.lesson:lesson",
        "site": "fedbus.cli.sites.site:app",
        "client-package": "fedbus.cli.server.client_package:client_package",
    },
    "Privacy": {
        "helper": "fedbus.cli.sites.helper:helper",
        "audit-privacy": "fedbus.cli.results.audit_privacy:audit_privacy",
    },
    "Monitoring": {
        "dashboard": "fedbus.cli.server.local_instance:dashboard",
        "top": "fedbus.cli.server.top:top",
        "clients": "fedbus.cli.server.client_list:list_clients",
        "profile": "fedbus.cli.results.profile:profile",
    },
    "Operation": {
        "doctor": "fedbus.cli.server.doctor:doctor",
        "env": "fedbus.cli.server.local_instance:env",
        "verify": "fedbus.cli.results.verify:verify",
        "dlq": "fedbus.cli.server.dlq:app",
        "gc": "fedbus.cli.server.gc:gc",
        "streams": "fedbus.cli.server.nats_config:streams",
        "nats-config": "fedbus.cli.server.nats_config:nats_config",
    },
}
"""Import paths of the commands, by their heading in the help."""
OVERVIEW = {
    "Main commands": {
        "demo": "Train once on this machine, and write a report. Start here.",
        "up": "Run broker, agents and dashboard together.",
        "broker": "Run only the broker.",
        "agent": "Run one agent, such as the labeller or the aggregator.",
        "client": "Run clients that train.",
        "run": "Start, list, show and cancel runs.",
        "round": "Start a round of a run.",
        "watch": "Follow the progress of a run.",
        "replay": "Repeat a recorded run, and compare its decisions.",
        "simulate": "Simulate a run in one process, without broker and clients.",
    },
    # The first heading of ``COMMANDS`` has its descriptions above. Each other one gets a line with only the names.
    "More commands": {topic: ", ".join(names) for topic, names in list(COMMANDS.items())[1:]},
    "Terms": {
        "user": "one participant's dataset, which FL papers usually call a client",
        "client": "a process or browser tab that trains for users",
        "site": "an organisation that keeps its data, and trains as one user",
        "run": "trains one model in rounds, with one task per selected user",
    },
    "Options": {"--version": "Print the version.", "--install-completion": "Install completion for the current shell."},
}
"""The rows of ``fedbus --help``, which has at most 40 lines."""
SITE_OVERVIEW = {
    "Commands": {
        "site": "Train on your own data, and decide about studies. Start with: fedbus site join",
        "data": "Label a site's photos on a page: fedbus data labels review",
        "model": "Apply a trained model to new photos, rows or texts: fedbus model predict",
        "helper": "Help to hide the updates of sites from their coordinator.",
    },
    "Options": OVERVIEW["Options"],
}
"""The rows of that help where only sites and helpers run."""
RUN_COMMANDS = {
    "start": "fedbus.cli.runs.run_start:run_start",
    "list": "fedbus.cli.runs.run_list:run_list",
    "show": "fedbus.cli.runs.run_show:run_show",
    "cancel": "fedbus.cli.runs.run_cancel:run_cancel",
    "delete": "fedbus.cli.sites.deletion:run_delete",
}


LOGIN_VARIABLES = frozenset(
    f"NATS_{name}" for name in ("URL", "USER", "PASSWORD", "TOKEN", "CREDS", "CA", "CERT", "KEY")
)
"""Variables that are often set. If no other variable of fedbus is set, the check for misspelt names is skipped.

This saves about a second."""

TyperError: type[Exception] = next(base for base in typer.BadParameter.__mro__ if base.__base__ is Exception)
"""The base of typer's errors. Older versions of typer take it from click, and do not export it."""
_WITH_LINES = ("own_code", "site_problem", "plan_invalid", "data_mismatch")
"""Codes of the errors that can quote a traceback of the user's code or list mistakes, and so keep their line breaks."""


run_app = typer.Typer(
    cls=lazy({"Commands": RUN_COMMANDS}), no_args_is_help=True, help="Start, list, show and cancel runs."
)
app = typer.Typer(
    cls=lazy(COMMANDS, OVERVIEW if has_server_features() else SITE_OVERVIEW),
    name="fedbus",
    no_args_is_help=True,
    pretty_exceptions_enable=False,
    context_settings={"help_option_names": ["-h", "--help"]},
)


def _print_version(wanted: bool) -> None:
    if wanted:
        typer.echo(f"fedbus {installed_version()}")
        raise typer.Exit


@app.callback()
def _fedbus(
    _: Annotated[
        bool, typer.Option("--version", callback=_print_version, is_eager=True, help="Print the version and exit.")
    ] = False,
) -> None:
    """Federated learning on an event bus (NATS), with training in browser tabs."""


def main() -> None:
    """Run the command line."""
    collect_rarely()
    prepare_output()
    escape_unprintable()
    with exiting_on_errors():
        _check_variables()
        sys.exit(app(prog_name="fedbus", standalone_mode=False))


@contextmanager
def exiting_on_errors() -> Iterator[None]:
    """Exit with 2 after a usage error in a block, 130 if Ctrl-C aborts a command, and 1 after other errors.

    Errors that an operator can correct are printed briefly: wrong usage, invalid settings, unusable files, and
    each ``FedbusError``. Others keep their traceback.
    """
    try:
        with explaining_file_problems():
            yield
    except typer.Abort:
        sys.exit(130)
    except TyperError as error:
        message = getattr(error, "format_message", lambda: "")()
        context = getattr(error, "ctx", None)
        if message:
            command = context.command_path if context else "fedbus"
            _print_error(WrongUsageError(message.removesuffix("."), hint=f"see {command} --help"))
        sys.exit(2)
    except FedbusError as error:
        _print_error(error)
        sys.exit(1)
    except ModuleNotFoundError as error:
        if not extras_with(package_of(error.name or "")):
            raise
        _print_error(missing_module_error(str(error.name)))
        sys.exit(1)
    except ValueError as error:
        # Import it here, because it loads pydantic, which some commands do not need.
        from fedbus.agents.runtime.environment_checks import wrong_setting

        invalid = wrong_setting(error)
        if invalid is None:
            raise
        _print_error(invalid)
        sys.exit(1)


def _check_variables() -> None:
    """Warn of environment variables that look like misspelt settings of fedbus."""
    # Loading the settings takes long. Skip it for shell completion, and if no variable can be misspelt.
    variables = {name for name in os.environ if name.upper().startswith(("FEDBUS_", "NATS_"))}
    if "_FEDBUS_COMPLETE" in os.environ or variables <= LOGIN_VARIABLES:
        return
    from fedbus.agents.runtime.environment_checks import warn_of_misspelled

    warn_of_misspelled(lambda line: print_notice(f"fedbus: {line}"))


def _print_error(error: FedbusError) -> None:
    text = f"fedbus: {error.message} [{error.code}]"
    lines = [text]
    if error.code in _WITH_LINES:
        # With the indent, quoted text cannot pose as another message.
        lines = text.replace("\n", "\n  ").split("\n")
    if error.hint:
        lines.append(f"  {error.hint}")
    for line in lines:
        errors.print(line, soft_wrap=True)


if __name__ == "__main__":
    main()
