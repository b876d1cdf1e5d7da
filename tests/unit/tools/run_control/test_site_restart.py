"""Say what the sites do not take over from an earlier run."""

from fedbus.tools.run_control.site_restart import what_begins_anew
from tests.support.builders import config

EARLIER = config().model_copy(update={"sites": ("lyon", "oslo"), "code_digest": "0" * 64})


def test_a_late_site_is_said_to_change_the_ids_of_others():
    new = EARLIER.model_copy(update={"sites": ("lyon", "madrid", "oslo")})
    sentences = " ".join(what_begins_anew(EARLIER, new))
    assert "Rounds count from 1 again" in sentences
    assert "partition-id of a Flower app changes: oslo from 1 to 2." in sentences
    assert "changes from 2 to 3" in sentences


def test_the_same_sites_keep_their_ids_and_other_runs_get_no_note():
    assert len(what_begins_anew(EARLIER, EARLIER)) == 1
    assert what_begins_anew(config(), config()) == []
