"""The settings of attacks, as a text and as fields."""

from __future__ import annotations

import pytest
from pydantic import ValidationError

from fedbus.agents.core.schemas.attacks import AttackSpec
from fedbus.agents.core.schemas.run_config import RunConfig
from tests.support.builders import config


def test_an_attack_can_be_written_as_a_text() -> None:
    assert AttackSpec.model_validate("sign-flip") == AttackSpec(kind="sign-flip")
    assert AttackSpec.model_validate("backdoor, users=30%, strength=0.5, target=3, seed=7") == AttackSpec(
        kind="backdoor", users=0.3, strength=0.5, target=3, seed=7
    )


def test_none_is_no_attack() -> None:
    settings = config().model_dump()
    assert RunConfig.model_validate({**settings, "attack": "none"}).attack is None
    assert RunConfig.model_validate({**settings, "attack": "noise"}).attack == AttackSpec(kind="noise")


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("sign", r"no attack 'sign'.*label-flip"),
        ("noise,power=2", r"no setting power.*users"),
        ("noise,strength", "'strength' is not a setting"),
        ("noise,users=many", "valid number"),
        ("noise,kind=min-max", "no setting kind"),
        ("min-max,strength=2", "min-max has no strength"),
        ("noise,target=2", "noise has no target"),
        ("backdoor,strength=2", "at most 1"),
    ],
)
def test_a_wrong_text_is_rejected_with_the_reason(text: str, reason: str) -> None:
    with pytest.raises(ValidationError, match=reason):
        AttackSpec.model_validate(text)
