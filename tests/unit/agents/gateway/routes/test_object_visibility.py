"""A researcher gets a site's summary only while the site offers it."""

from unittest.mock import AsyncMock, Mock

import pytest

from fedbus.agents.core.schemas.real_users import SiteState
from fedbus.agents.gateway.routes.object_visibility import ObjectVisibility
from tests.support.builders import ANY_REF


@pytest.mark.parametrize(
    ("state", "withheld", "is_shown"),
    [
        ("connected", None, True),
        ("away", "undecided", True),
        ("connected", "declined", False),
        ("revoked", None, False),
    ],
)
async def test_a_summary_is_hidden_after_a_refusal_or_a_revocation(state, withheld, is_shown):
    site = SiteState(site="bern", state=state, summary=ANY_REF, withheld=withheld)
    driver_without_runs = Mock(wait_for_recall=AsyncMock(), runs=Mock(of_researcher=lambda _: []))
    visibility = ObjectVisibility(driver_without_runs, Mock(states=lambda: [site]))
    assert await visibility._is_for_researcher(ANY_REF.sha256, "ada") == is_shown
