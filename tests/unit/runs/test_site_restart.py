"""Say what the sites do not take over from an earlier run."""

from types import SimpleNamespace

from fedbus.runs.site_restart import how_to_go_on, what_begins_anew
from fedbus.starting.from_run import Successor
from tests.support.builders import config
from tests.unit.class_sums.taught_run import taught_config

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


def test_a_run_that_starts_from_its_teacher_is_not_said_to_continue_a_model() -> None:
    assert how_to_go_on("parts", config()) == "continue with its model: fedbus run start --from parts"
    successor = Successor("parts", 2, None, "", SimpleNamespace(config=taught_config()))
    assert str(successor) == "the classes and the teacher of parts"
    advice = how_to_go_on("parts", taught_config())
    assert "model" not in advice
    assert advice.endswith("keep their labels and features: fedbus run start --from parts --name NAME --start-round")
