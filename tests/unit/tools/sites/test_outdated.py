"""A site that cannot read a run of a later version says that it has to upgrade, also to the coordinator."""

from __future__ import annotations

import pytest
from pydantic import ValidationError

from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.tools.sites.outdated import unreadable_error


@pytest.mark.parametrize(
    ("document", "problem"),
    [('{"later_setting": 1}', "outdated"), ('{"fit": "later"}', "outdated"), ('{"rounds": ', "failed")],
)
def test_unknown_fields_and_choices_ask_for_an_upgrade_but_damage_does_not(document: str, problem: str) -> None:
    with pytest.raises(ValidationError) as invalid:
        RunConfig.model_validate_json(document)
    error = unreadable_error("this site cannot read the run", invalid.value)
    assert error.problem == problem
    assert ("this site has to upgrade" in error.hint) == (problem == "outdated")
