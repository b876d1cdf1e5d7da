"""Write the pages of docs/reference from the code: events, commands, settings, variables, HTTP and Python.

With ``--check``, ``python generators/write_reference.py`` writes nothing and exits with 1 if a page is out of date.
"""

from __future__ import annotations

import inspect
import json
import re
import sys
import tomllib
from collections import Counter
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import typer
from gateway_routes import routes  # beside this script
from pydantic import BaseModel
from pydantic.json_schema import models_json_schema
from pydantic_settings import BaseSettings
from tables import cell, table, type_of  # beside this script
from written_page import keep

import fedbus
import fedbus.events
from fedbus.agents.core.learning.evaluation import EvaluationDetails
from fedbus.agents.core.schemas.__main__ import DESCRIPTION
from fedbus.agents.core.schemas.real_users import UserSums
from fedbus.agents.core.schemas.run_dataset import RunDataset
from fedbus.agents.core.schemas.setting_list import GROUPS, Setting, all_settings, settings_with_options
from fedbus.agents.runtime.environment_checks import settings_classes
from fedbus.agents.runtime.settings import variable
from fedbus.bus.schemas.asyncapi import document
from fedbus.bus.schemas.payload import EVERY_ROLE, live_messages, payloads
from fedbus.bus.schemas.values import MAX_USERS
from fedbus.cli.main import app
from fedbus.cli.shared.options import option_of

FOLDER = Path(__file__).resolve().parents[1] / "docs" / "reference"
ROOT = FOLDER.parents[1]
HTTP_PATHS: dict[str, str] = tomllib.loads((ROOT / "docs" / "http_paths.toml").read_text())
WRITTEN = "Generated from the code by `make generate`."


def prose(text: str | None) -> str:
    """Convert a docstring to Markdown."""
    paragraphs = inspect.cleandoc(text or "").replace("``", "`").split("\n\n")
    return "\n\n".join(text if text.startswith(" ") else " ".join(text.split()) for text in paragraphs)


# Events

DURABLE = """## Durable events

[CloudEvents](https://cloudevents.io) in JSON. The fields below are those of their `data`. Each event has its own
subject in the stream `EVENTS`, and the broker rejects a second write."""
LIVE = "## Live events\n\nPublished to current subscribers and not stored."
OBJECTS = """## Objects

A [Ref](#ref) gives the `name` of an object in the JetStream object store `bucket`, which
[only some logins may read](../operate/security.md#what-each-login-reads).
Compare the SHA-256 of what you read with the reference.

Two kinds of reference name `objects` although their object is elsewhere: a dataset's `held_out` and `trusted`, which
are in the bucket `held_out`, and those of objects that an upgrade has moved.

| reference | content |
| --- | --- |
| `dataset` of `run.started` | JSON: [RunDataset](#rundataset) |
| `shard` of a user | [safetensors with one tensor](protocol.md#examples): `images`, `vectors` or `tokens` |
| `held_out` of the dataset | the same, with the second tensor `labels`: `I64`, `[n]` |
| `truth` of the dataset | JSON: a list of class indices for each user's name |
| `artifacts` of `run.started` | JSON: the [manifest](protocol.md#model). Each file is the object `sha256-DIGEST` |
| `base_model`, `model` | the trainable parameters, little-endian float32, in the manifest's order |
| `sums` of `user.evaluated` | JSON: [UserSums](#usersums) |
| `details` of `model.evaluated` | JSON: [EvaluationDetails](#evaluationdetails). An evaluator may leave it out |

## Private fields

On a broker with a login for each role, `user.joined`, `user.evaluated` and the `update.submitted` of sites and visitors
are stored without their figures. The attribute `privatedata` has them, in base64: a nonce of 12 bytes, and then the
output of AES-256-GCM, with the event's subject as associated data. The key is the message on `$O.sites.K.events` in the
stream `OBJ_sites`. The plaintext is JSON that zlib has compressed, and its fields replace those of `data`.

Recordings and the gateway's feeds have the decrypted events."""
NAMES = """A *name* is a text of up to 64 ASCII letters, digits, `_` and `-`, which begins with a letter or a digit. A
*SHA-256* has 64 hexadecimal digits in lower case. A `round` counts from 1, and 0 stands for the base model. An event
with `{run}` in its subject also has that name in the required field `run`."""
_OF_ROUND = "number of the round, from 1; 0 stands for the base model"
DOCUMENTS = (RunDataset, UserSums, EvaluationDetails)
VALUES = """## Values

Types in events and objects. `RunConfig` has the [settings of a run](run_settings.md), a few of them under other
names than run files have."""


def events() -> str:
    """Return every event with its subject, publishers and fields, and the types of its values."""
    described = document(DESCRIPTION)
    _, documents = models_json_schema([(model, "validation") for model in DOCUMENTS])
    schemas = documents["$defs"] | described["components"]["schemas"]
    parts = ["# Events", f"{WRITTEN} Programs can read the same as a schema: [asyncapi.json](../asyncapi.json)."]
    parts.append(NAMES)
    channels = described["channels"].values()
    addresses = {name: channel["address"] for channel in channels for name in channel["messages"]}
    for title, events_of_kind in (DURABLE, payloads()), (LIVE, live_messages()):
        parts.append(title)
        for event in events_of_kind:
            publishers = (
                "every role" if event.PUBLISHERS == EVERY_ROLE else ", ".join(f"`{role}`" for role in event.PUBLISHERS)
            )
            parts += [f"### {event.TYPE}", prose(event.__doc__)]
            is_public = event.__name__ in fedbus.events.__all__
            python_class = f" Python class: `fedbus.events.{event.__name__}`." if is_public else ""
            parts += [
                f"Subject `{addresses[event.__name__]}`, published by {publishers}.{python_class}",
                fields(schemas[event.__name__], schemas, addresses[event.__name__]),
            ]
    parts += [OBJECTS, VALUES]
    for name, schema in sorted(schemas.items()):
        if name not in addresses and "properties" in schema:
            parts += [f"### {name}", prose(schema.get("description")), fields(schema, schemas)]
    return "\n\n".join(part for part in parts if part)


def fields(schema: dict[str, Any], schemas: dict[str, Any], subject: str = "") -> str:
    """Return a table of an object's fields."""
    rows = []
    sections = {name for name, item in schemas.items() if "properties" in item}
    for name, field in schema["properties"].items():
        if name == "run" and "{run}" in subject:
            continue
        kind = field | {"$ref": field["allOf"][0]["$ref"]} if "allOf" in field else field
        default = "required" if name in schema.get("required", ()) else code(field.get("default"))
        meaning = field.get("description", "").removeprefix(_OF_ROUND)
        rows.append((f"`{name}`", cell(type_of(kind, sections)), default, cell(meaning)))
    return table(("field", "type", "default", "meaning"), rows) if rows else ""


def code(value: object) -> str:
    """Format a value as code. Return an empty string for empty values."""
    return "" if value in (None, "", [], {}, ()) else f"`{cell(value)}`"


# Settings of a run

ABOUT_RUN_SETTINGS = f"""A run has the same settings and defaults in all commands, in the dashboard and in Python.

- The **key** names a setting in run files, in sweep files and for `fedbus fork --set`. A dot separates a table from its
  setting: `training.epochs` is `epochs` under `[training]`, and `training={{"epochs": 2}}` in Python.
- The **option** belongs to the [commands](commands.md) that start runs. The quorum can also be a count of updates.
  Repeat an option for each entry of a list.
- A run has at most {MAX_USERS:,} users, unless `fedbus.simulate` trains them with `own_data`."""


def run_settings() -> str:
    """Return each setting of a run with its key, option, limits and default, in one table for each group."""
    parts = ["# Settings of a run", f"{WRITTEN} {ABOUT_RUN_SETTINGS}"]
    single_settings = [setting for setting in all_settings().values() if not setting.is_table]
    without_option = [setting for setting in single_settings if not setting.option]
    listed = [*settings_with_options(), *without_option]
    for group in GROUPS:
        rows = [_run_setting(setting) for setting in listed if setting.group == group]
        parts += [f"## {group}", table(("key", "option", "type and limits", "default", "meaning"), rows)]
    return "\n\n".join(parts)


def _run_setting(setting: Setting) -> tuple[str, ...]:
    if setting.choices:
        words = "one of " + ", ".join(map(code, setting.choices))
    elif setting.is_table:
        words = f"{code(setting.metavar)}, or a table with the keys below"
    elif setting.value_type is str and setting.metavar:
        words = code(setting.metavar)
    else:
        words = "path" if setting.value_type is Path else type_of(setting.adapter().json_schema()["anyOf"][0])
    default = setting.fixed_default
    shown = setting.default_text or code(json.dumps(default) if isinstance(default, bool) else default)
    return code(setting.key), code(setting.option), words, shown, cell(setting.help)


# Commands

_OPTIONS_HEAD = ("option", "value", "default", "meaning")
_SHARED_BY = 10
"""Commands from which an option with the same words is described only once."""


def commands() -> str:
    """Return every command with its arguments and options."""
    intro = "`fedbus COMMAND --help-all` prints the same. `fedbus --install-completion` installs shell completion."
    root = typer.main.get_command(app)
    uses = Counter(
        _option(option, context) for _, command, context in _leaves("fedbus", root) for option in _own(command)
    )
    shared = [row for row, count in uses.items() if count >= _SHARED_BY and row[0].startswith("`--")]
    parts = ["# Commands", f"{WRITTEN} {intro}", "Many commands have these options:", table(_OPTIONS_HEAD, shared)]
    for name, command, context in _leaves("fedbus", root):
        parts += [f"## {name}", prose(command.help), *_options(command, context, shared)]
    return "\n\n".join(parts)


def _leaves(name: str, command: Any) -> Iterator[tuple[str, Any, Any]]:
    """Yield a command with its name and context, or all commands of a group."""
    context = typer.Context(command)
    if getattr(command, "commands", None) is None:
        yield name, command, context
        return
    for subcommand_name in command.list_commands(context):
        subcommand = command.get_command(context, subcommand_name)
        if not subcommand.hidden:
            yield from _leaves(f"{name} {subcommand_name}", subcommand)


def _own(command: Any) -> list[Any]:
    return [option for option in command.params if not option.hidden and option.name != "help"]


def _options(command: Any, context: Any, shared: list[tuple[str, ...]]) -> Iterator[str]:
    """Yield links for the settings of a run and for the shared options, and a table of the others."""
    options = _own(command)
    run_options = {option.opts[0] for option in options if option.rich_help_panel in GROUPS}
    if run_options:
        lacking = [code(setting.option) for setting in settings_with_options() if setting.option not in run_options]
        exceptions = f", except {', '.join(lacking)}" if lacking else ""
        yield f"It also has the options for the [settings of a run](run_settings.md){exceptions}."
    rows = [_option(option, context) for option in options if not _is_usual_setting(option)]
    if names := [row[0] for row in rows if row in shared]:
        yield f"It has [the shared](#commands) {', '.join(names)}."
    if own := [row for row in rows if row not in shared]:
        yield table(_OPTIONS_HEAD, own)


def _is_usual_setting(option: Any) -> bool:
    """Return whether the page of a run's settings says all about an option of a command."""
    setting = next((setting for setting in settings_with_options() if setting.option == option.opts[0]), None)
    return option.rich_help_panel in GROUPS and setting is not None and option.help == option_of(setting.path).help


KINDS = {"int": "integer", "float": "number", "str": "text", "bool": "true or false"}


def _option(option: Any, context: Any) -> tuple[str, ...]:
    is_argument = option.param_type_name == "argument"
    names = option.name.upper() if is_argument else ", ".join([*option.opts, *option.secondary_opts])
    kind = option.display_type(context).strip("<>").removesuffix(" range")
    bounds = [sign + f" {bound:,}" for sign, bound in (("≥", option.min), ("≤", option.max)) if bound is not None]
    words = ", ".join([KINDS.get(kind, kind), *bounds])
    if not is_argument and option.is_flag:
        words = ""
    return f"`{names}`", cell(code(option.metavar) or words), shown_default(option), cell(option.help or "")


def shown_default(option: Any) -> str:
    """Return the default of an option in a form that does not depend on the machine."""
    if isinstance(option.show_default, str):
        return option.show_default
    if option.required or callable(option.default) or option.default is False or option.default in (None, (), []):
        return ""
    if isinstance(option.default, Path) and option.default.is_absolute():
        return "bundled"
    return code(getattr(option.default, "value", option.default))


# Environment variables

TITLES = {
    "broker": "Connection to the broker",
    "runtime": "All agents",
    "system": "`fedbus up`, `broker` and `demo`",
    "cli": "Command line",
    "labels": "Review",
    "client": "Clients and `fedbus clients`",
}
"""Titles for the packages that declare settings. Others are titled by their name."""
FOR_TESTS = {"FEDBUS_CRASH_AT", "FEDBUS_CRASH_ONCE"}
"""Variables that only fedbus's own tests set. The page leaves them out."""


def settings() -> str:
    """Return the environment variables that fedbus reads, in one table for each package."""
    intro = (
        "fedbus warns of variables that begin with `FEDBUS_` or `NATS_` and are nearly one of these. An invalid value "
        "ends the process."
    )
    tables: dict[str, list[tuple[str, ...]]] = {}
    for owner_settings in settings_classes():
        owner = owner_settings.__module__.split(".")[-2]
        tables.setdefault(TITLES.get(owner, owner.capitalize()), []).extend(_variables(owner_settings))
    head = ("variable", "type and bounds", "default", "meaning")
    return "\n\n".join(
        [
            "# Environment variables",
            f"{WRITTEN} {intro}",
            *(f"## {title}\n\n{table(head, rows)}" for title, rows in tables.items()),
        ]
    )


def _variables(settings_class: type[BaseSettings]) -> Iterator[tuple[str, ...]]:
    schema = settings_class.model_json_schema(by_alias=False)
    for name, field in settings_class.model_fields.items():
        variable_name = variable(settings_class, name)
        if variable_name in FOR_TESTS:
            continue
        # Every variable may be unset, so the table does not list null as a type.
        kinds = [kind for kind in _alternatives(schema["properties"][name]) if kind.get("type") != "null"]
        words = " or ".join("path" if kind.get("format") == "path" else type_of(kind) for kind in kinds)
        default = "" if field.default_factory or field.is_required() else field.default
        if isinstance(default, Path) and default.is_absolute():
            default = "bundled"
        yield (
            f"`{variable_name}`",
            cell(words),
            code(default),
            cell(field.description or ""),
        )


def _alternatives(schema: dict[str, Any]) -> list[dict[str, Any]]:
    return list(schema.get("anyOf", [schema]))


# HTTP

ABOUT_HTTP = """[Tokens](../operate/tokens.md#what-each-token-gets) says who gets each kind. A helper's
message gets the status 201, a repeated one 200, and a different one for the same round 409. Send the token as
`Authorization: Bearer TOKEN`. Request bodies are JSON of up to 64 KiB, unless the table says otherwise. An error is one
line that ends with its [code](errors.md) in brackets."""


def http() -> str:
    """Return every path of the gateway, with the kind of thing that it serves.

    Raises:
        AssertionError: a path has no description, or a description no path.
    """
    kinds = dict(routes())
    texts = HTTP_PATHS
    assert kinds.keys() == texts.keys(), f"http_paths.toml: {kinds.keys() ^ texts.keys()}"
    rows = ((f"`{path}`", kinds[path], text) for path, text in texts.items())
    return "\n\n".join(
        [
            "# HTTP",
            f"{WRITTEN} These are the paths of the gateway, which also serves the dashboard. Those of sites and "
            "helpers need [`?protocol=`](protocol.md#versions).",
            table(("request", "kind", "response or effect"), rows),
            ABOUT_HTTP,
        ]
    )


# Python

VERSION = "The installed version as text. Between releases, it includes the commit's time and hash."
PROMISE = (
    "This page lists the names in `fedbus.__all__`, which "
    "[stay compatible](../operate/upgrading.md#what-stays-compatible). "
    "[Python](../use/python.md) shows examples."
)
MEMBERS_FOR_USERS: dict[str, tuple[str, ...]] = {
    "Images": (),
    "Model": (),
    "Replay": ("final_model",),
    "RunConfig": (),
    "Text": (),
    "Vectors": (),
}
"""The methods and properties to list for classes whose other members only fedbus itself calls."""


def python() -> str:
    """Return everything that ``fedbus`` exports."""
    parts = ["# Python", f"{WRITTEN} {PROMISE}"]
    for name in fedbus.__all__:
        if name == "__version__":
            parts += [f"## fedbus.{name}", VERSION]
            continue
        exported = getattr(fedbus, name)
        if not callable(exported):
            names = ", ".join(f"`{inner}`" for inner in getattr(exported, "__all__", ()))
            text = prose(exported.__doc__) if inspect.ismodule(exported) else f"`{exported}`"
            parts += [f"## fedbus.{name}", text, names]
            continue
        if inspect.isclass(exported) and issubclass(exported, Warning):
            parts += [f"## fedbus.{name}", *_docstring(exported)]
            continue
        parts += [f"## fedbus.{name}", signature(exported), *_docstring(exported)]
        if inspect.isclass(exported):
            for method, method_signature, function in _methods(exported):
                parts += [f"### {name}.{method}", method_signature, *_docstring(function)]
    return "\n\n".join(part for part in parts if part)


def signature(function: Callable[..., object]) -> str:
    """Return the signature of a function or class as a code block."""
    name = function.__name__
    parameters = str(inspect.signature(function))
    if inspect.isclass(function) and issubclass(function, BaseModel):
        # The signature that pydantic writes has its own classes for limits, and whole models as defaults.
        parameters = f"(*, {', '.join(function.model_fields)})"
    parameters = re.sub(r"(: |-> )'([^']*)'", r"\1\2", parameters).replace("(self, ", "(").replace("(self)", "()")
    # Remove the modules in front of class names.
    parameters = re.sub(r"(?<![\w.])(?:\w+\.)+(?=[A-Z])", "", parameters)
    return f"```text\n{name}{parameters}\n```"


def _methods(kind: type) -> Iterator[tuple[str, str, Any]]:
    """Yield the name, signature and function of each method and property for users. Properties have no signature."""
    members = dict(vars(kind))
    for base in kind.__bases__:
        # Private and abstract base classes have no section of their own, so their members are listed here.
        if base.__name__.startswith("_") or inspect.isabstract(base):
            for name, member in vars(base).items():
                members.setdefault(name, member)
    public_names = [name for name in members if not name.startswith("_")]
    for name in MEMBERS_FOR_USERS.get(kind.__name__, public_names):
        member = members[name]
        is_property = isinstance(member, property)
        function = member.fget if is_property else getattr(member, "__func__", member)
        if inspect.isfunction(function):
            yield name, "" if is_property else signature(function), function


def _docstring(documented: object) -> Iterator[str]:
    """Yield the paragraphs of a docstring, with its sections as lists."""
    for part in inspect.cleandoc(getattr(documented, "__doc__", None) or "").replace("``", "`").split("\n\n"):
        head, _, rest = part.partition("\n")
        if head in ("Attributes:", "Raises:", "Args:"):
            items = re.split(r"\n(?=\S)", inspect.cleandoc("\n" + rest))
            yield f"{head}\n\n" + "\n".join(f"- {' '.join(item.split())}" for item in items)
        else:
            yield " ".join(part.split())


PAGES = {
    "events": events,
    "commands": commands,
    "run_settings": run_settings,
    "settings": settings,
    "http": http,
    "python": python,
}


def main(arguments: list[str]) -> int:
    """Write the pages, or return 1 if one is out of date and ``--check`` is given."""
    FOLDER.mkdir(exist_ok=True)
    return max([keep(FOLDER / f"{name}.md", render() + "\n", arguments) for name, render in PAGES.items()])


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
