"""The option --attack, and how fedbus watch shows an attack."""

from __future__ import annotations

import pytest
import typer

from fedbus.agents.core.schemas.attacks import AttackSpec
from fedbus.agents.core.schemas.events import RoundStarted
from fedbus.cli.shared.options import option_of
from fedbus.cli.watching.event_lines import detailed_line, log_line
from fedbus.cli.watching.run_phrases import attack_text
from fedbus.runs.views.run import RunView
from tests.support.builders import RUN, Stream, assigned, config, planned, run_started, submitted
from tests.support.run_options import config_of_options


def test_the_option_takes_a_kind_and_settings() -> None:
    assert config_of_options(attack="noise,users=0.3").attack == AttackSpec(kind="noise", users=0.3)
    assert config_of_options(attack="none").attack is None
    with pytest.raises(typer.BadParameter, match="no setting power"):
        option_of("attack").callback("noise,power=3")


def test_hostile_users_are_marked() -> None:
    attacked = config(users=9).model_copy(update={"attack": AttackSpec(kind="sign-flip")})
    started = run_started(attacked).model_copy(update={"attackers": tuple(f"u{index}" for index in range(6))})
    assert attack_text(started) == "sign-flip by 6 Byzantine users: u0, u1, u2, u3, u4, …"
    assert attack_text(run_started(config())) == ""
    stream, view = Stream(), RunView(RUN)
    lines = []
    for data in (started, RoundStarted(run=RUN, round=1), planned(2, 2), assigned("u0"), assigned("u8")):
        stored = stream.add(data)
        view.fold(stored)
        lines.append(log_line(stored, view))
    assert lines[0] == "run run: 9 users, 1 round, seed 0; sign-flip by 6 Byzantine users: u0, u1, u2, u3, u4, …"
    for user, name in (("u0", "u0 (Byzantine)"), ("u8", "u8")):
        stored = stream.add(submitted(user))
        view.fold(stored)
        assert f": {name} by " in (detailed_line(stored, view) or "")
