"""A researcher gets a site's summary only while the site offers it."""

import pytest

from fedbus.agents.core.schemas.real_users import SiteState
from fedbus.agents.gateway.routes.object_visibility import offered_summaries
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
def test_a_summary_is_hidden_after_a_refusal_or_a_revocation(state, withheld, is_shown):
    site = SiteState(site="bern", state=state, summary=ANY_REF, withheld=withheld)
    assert (ANY_REF.sha256 in offered_summaries([site])) == is_shown
