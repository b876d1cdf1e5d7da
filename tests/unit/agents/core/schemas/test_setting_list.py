"""One declaration gives a setting its option, its form field, its key in run files and its row in the reference."""

from __future__ import annotations

import importlib
import re
import tomllib
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import typer
from pydantic import BaseModel
from typer.testing import CliRunner

from fedbus.agents.core.schemas import setting_list
from fedbus.agents.core.schemas.name_value import parse_setting
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.agents.core.schemas.setting import setting
from fedbus.agents.core.schemas.setting_list import all_settings
from fedbus.agents.core.schemas.setting_tables import flat, nested
from fedbus.artifacts.manifest import HEAD_EPOCHS
from fedbus.cli.main import app
from fedbus.cli.shared.options import given_settings, with_settings
from fedbus.cli.shared.run_options import prepare_in_terminal, request_of
from fedbus.dashboard.forms.new_run import as_command, as_file, fields, read_form
from fedbus.requests.parsing import RunFileError, config_names
from tests.support.builders import run_started
from tests.support.resolving import resolve_settings

ROOT = Path(__file__).parents[5]
SETTINGS = [each for each in all_settings().values() if each.option or not each.is_table]
CHANGED = {
    "users": "9",
    "training.select": "all",
    "training.personal": "head 'a b'",
    "training.stragglers.fraction": "0.5",
    "training.stragglers.drop": "yes",
    "strategy": "fedadam",
    "strategy_settings": "tau=0.1 beta1=0.5",
    "over_norm": "clip",
    "clip_to_median": "0",
    "quorum.extensions": "0",
    "attack": "sign-flip,users=0.3",
    "sources.partition": "shards:2",
}
"""Texts of form fields, with a setting of each type."""


def paths_in(schema: type[BaseModel]) -> Iterator[str]:
    """Yield the path of each field, found through the JSON schema instead of the list under test."""
    described = schema.model_json_schema()

    def walk(part: dict[str, Any], prefix: str) -> Iterator[str]:
        for name, inner in part["properties"].items():
            yield prefix + name
            if ref := inner.get("anyOf", [inner])[0].get("$ref"):
                yield from walk(described["$defs"][ref.rpartition("/")[2]], f"{prefix}{name}.")

    return walk(described, "")


def test_each_field_of_a_run_is_listed_with_a_help_text() -> None:
    assert {path for path in all_settings() if not path.startswith(("sources", "masked"))} == set(paths_in(RunConfig))
    assert all(each.help for each in all_settings().values())
    assert not any(each.default is True for each in SETTINGS if each.option), "an option can only turn a flag on"
    assert str(HEAD_EPOCHS) in all_settings()["training.epochs"].default_text


@pytest.mark.parametrize(
    ("words", "lacks"),
    [
        ("run start", ""),
        ("demo", ""),
        ("simulate", ""),
        ("cross-validate", ""),
        ("compare", "--strategy --strategy-set"),
    ],
)
def test_each_setting_has_an_option_or_a_reason(words: str, lacks: str) -> None:
    command: Any = typer.main.get_command(app)
    for word in words.split():
        command = command.get_command(None, word)
    options = [name for option in command.params for name in option.opts]
    assert len(options) == len(set(options))
    lacks += " --code --initial --python --param" * (
        words not in ("run start", "simulate", "compare", "cross-validate")
    )
    lacks += " --sites --like --plan --skip-alone --row-epsilon --share-noise --share-min-count" * (
        words != "run start"
    )
    lacks += " --visitors --visitors-per-address --trusted" * (words != "run start")
    assert {each.option for each in SETTINGS if not each.why_no_option} - set(options) == set(lacks.split())


def test_each_setting_has_a_form_field_or_a_reason() -> None:
    expected = {each.path for each in SETTINGS if not (each.why_no_option or each.why_no_form)}
    assert {field.name for field in fields()} == expected
    assert len({field.label for field in fields()}) == len(expected)
    assert [field.label for field in fields() if not field.more] == [
        *("Users", "Examples", "Partition", "Rounds", "Strategy", "Quorum", "Deadline")
    ]


def test_each_setting_has_a_key_in_run_files() -> None:
    assert config_names({"masked": True})["protection"]["noise"] == 0
    for each in (it for it in SETTINGS if it.key != "masked"):
        assert dict(flat(config_names(nested({each.key: 1})))) == {each.path: 1}


def test_each_setting_has_one_row_in_the_reference(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.syspath_prepend(ROOT / "generators")
    page = importlib.import_module("write_reference").run_settings()
    rows = re.findall(r"(?m)^\| `(\S+)` \| `?([\w-]*)`? \|", page)
    assert sorted(rows) == sorted((each.key, each.option) for each in SETTINGS)


@pytest.fixture
def with_patience(monkeypatch: pytest.MonkeyPatch) -> Iterator[type[RunConfig]]:
    """Add a setting to those of a run."""

    class Extended(setting_list.RunWithSources):
        patience_s: float = setting(2.0, "Seconds to wait.", gt=0, le=9)

    monkeypatch.setattr(setting_list, "RunWithSources", Extended)
    all_settings.cache_clear()
    yield Extended
    all_settings.cache_clear()


def test_a_new_setting_needs_only_its_field(with_patience: type[RunConfig]) -> None:
    command, given = typer.Typer(), []
    command.command()(with_settings()(lambda **options: given.append(given_settings(options))))
    assert "Seconds to wait. Default: 2.0." in CliRunner(env={"COLUMNS": "200"}).invoke(command, ["--help"]).output
    assert CliRunner().invoke(command, ["--patience-s", "10"]).exit_code == 2
    assert CliRunner().invoke(command, ["--patience-s", "3"]).exit_code == 0
    assert given == [{"patience_s": 3.0}]
    assert {field.name: field.value for field in fields()}["patience_s"] == "2.0"
    # Runs that do not use it keep their digests.
    config = resolve_settings({}, Path()).config
    assert with_patience(**dict(config)).model_dump_json() == config.model_dump_json()


def test_form_command_and_run_file_give_the_same_run() -> None:
    run = read_form(CHANGED).run
    assert run is not None
    assert (run.config.training.personal, run.config.strategy_settings["tau"]) == (("head", "a b"), 0.1)
    assert resolve_settings(tomllib.loads(as_file(run)), Path()) == run
    command, runs = typer.Typer(), []
    command.command()(with_settings()(lambda **options: runs.append(prepare_in_terminal(request_of(options)))))
    options = as_command("", CHANGED).removeprefix("fedbus run start --start-round")
    assert CliRunner().invoke(command, options, catch_exceptions=False).exit_code == 0
    assert runs == [run]


def test_a_form_like_an_earlier_run_shows_and_clears_its_settings() -> None:
    run = read_form(CHANGED).run
    assert run is not None
    started = run_started(run.config)
    shown = {field.name: field.value for field in fields(started)}
    for texts, like in (shown, started), ({**shown, "users": "9"}, None):
        assert read_form(texts, like).run.config == run.config
    emptied = dict.fromkeys(("training.personal", "training.stragglers.fraction", "attack"), "")
    config = read_form({**emptied, "strategy_settings": "beta1=0.5"}, started).run.config
    assert (config.training.personal, config.training.stragglers, config.attack) == ((), None, None)
    assert config.strategy_settings == {**run.config.strategy_settings, "tau": 0.001}
    other = read_form({"strategy": "fedyogi", "strategy_settings": shown["strategy_settings"]}, started).run.config
    assert other.strategy_settings == run.config.strategy_settings


@pytest.mark.parametrize(
    ("name", "text", "problem"),
    [
        ("attack", "noise,users=2", "less than 1"),
        ("strategy_settings", "tau", "this field takes NAME=VALUE"),
        ("training.personal", "'head", "No closing quotation"),
    ],
)
def test_a_fault_within_a_field_is_a_problem_of_that_field(name: str, text: str, problem: str) -> None:
    assert problem in read_form({name: text}).problems[name]
    assert as_command("", {name: text}).startswith("fedbus run start")


@pytest.mark.parametrize(
    ("text", "plain", "as_json"),
    [
        ("2", 2, 2),
        ("5%", 0.05, "5%"),
        (".5", 0.5, ".5"),
        ("[1]", "[1]", [1]),
        ("null", "null", None),
        ('"1"', "1", "1"),
    ],
)
def test_values_after_an_equals_sign_are_converted(text: str, plain: object, as_json: object) -> None:
    assert (parse_setting(f"a={text}"), parse_setting(f"a={text}", as_json=True)) == (("a", plain), ("a", as_json))


@pytest.mark.parametrize(
    ("content", "message"),
    [
        ({"norm_action": "clipp"}, r"norm_action: .*reject or clip"),
        ({"training": {"train_on": "al"}}, r"training.train_on: .*misclassified or all"),
        ({"examples_per_user": 0}, r"examples_per_user: .*greater"),
        ({"quorum": 0.8}, r"quorum: .*table.*quorum.fraction"),
    ],
)
def test_an_invalid_value_is_reported_in_the_words_of_run_files(content: dict[str, Any], message: str) -> None:
    with pytest.raises(RunFileError, match=message):
        resolve_settings(content, Path())
