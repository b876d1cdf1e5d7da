"""A message names a setting as its reader writes it."""

from __future__ import annotations

import ast
from pathlib import Path

import pytest
from typer.testing import CliRunner

import fedbus
from fedbus.agents.core.schemas.setting_list import settings_with_options
from fedbus.agents.core.schemas.spelling import MENTION, as_labels, as_options
from fedbus.agents.runtime.bundled_files import PACKAGES
from fedbus.cli.main import app


def test_only_known_keys_are_respelled() -> None:
    text = "use `training.train_on=all` or `protection.force=true`, omit `users` and `age`"
    assert as_options(text) == "use --train-on all or --force, omit --users and `age`"
    assert as_options(text, {"--users"}) == text.replace("`users`", "--users")
    assert as_options("`strategy_settings.classes=10`") == "--strategy-set classes=10"
    assert as_labels("use `training.train_on=all`") == "use “Train on” all"


def test_one_conflict_has_an_option_in_a_command_and_a_key_elsewhere(tmp_path: Path) -> None:
    (tmp_path / "run.toml").write_text("stop_at = 80")
    with pytest.raises(fedbus.FedbusError) as raised:
        fedbus.simulate(stop_at=80)
    of_option = CliRunner().invoke(app, ["simulate", "--stop-at", "80"]).exception
    of_file = CliRunner().invoke(app, ["simulate", "--config", str(tmp_path / "run.toml")]).exception
    assert of_option.hint.endswith("write --stop-at 0.8")
    assert of_file.hint == raised.value.hint == "for 80 %, write `stop_at=0.8`"


@pytest.mark.parametrize("package", ["agents/core/rounds", "fedbus/requests", "fedbus/preparing", "fedbus/starting"])
def test_messages_name_only_settings_that_exist(package: str) -> None:
    keys = set()
    for path in (PACKAGES / package).rglob("*.py"):
        nodes = list(ast.walk(ast.parse(path.read_text())))
        docstrings = {node.value for node in nodes if isinstance(node, ast.Expr)}
        texts = [node for node in nodes if isinstance(node, ast.Constant | ast.JoinedStr) and node not in docstrings]
        keys |= {key for node in texts for key, _ in MENTION.findall(ast.unparse(node))}
    assert keys
    assert keys - {"strategy_settings.classes"} <= {setting.key for setting in settings_with_options()}
