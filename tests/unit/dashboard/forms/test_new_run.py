"""The form's fields for asynchronous runs."""

from __future__ import annotations

from fedbus.agents.core.schemas.run_config import AsynchronousSpec, RunConfig
from fedbus.agents.core.schemas.spelling import as_labels
from fedbus.dashboard.forms.new_run import as_command, fields, read_form
from tests.support.builders import run_started

BUFFER, PERIOD, EXPONENT = "asynchronous.buffer", "asynchronous.period_s", "asynchronous.staleness_exponent"


def config_of(texts: dict[str, str]) -> RunConfig:
    run = read_form(texts).run
    assert run is not None
    return run.config


def test_a_buffer_makes_a_run_asynchronous() -> None:
    assert config_of({}).asynchronous is None
    # The exponent has no effect without a buffer or a period.
    assert config_of({EXPONENT: "1"}).asynchronous is None
    assert as_command("", {EXPONENT: "1"}) == as_command("", {})
    texts = {BUFFER: "5", EXPONENT: "1"}
    assert config_of(texts).asynchronous == AsynchronousSpec(buffer=5, staleness_exponent=1)
    assert as_command("", texts) == "fedbus run start --start-round --buffer 5 --staleness-exponent 1"


def test_a_run_like_an_asynchronous_one_can_be_synchronous() -> None:
    started = run_started(config_of({PERIOD: "2.5"}))
    filled = {field.name: field.value for field in fields(started)}
    assert (filled[BUFFER], filled[PERIOD]) == ("", "2.5")
    again = read_form(filled, started).run
    assert again is not None
    assert again.config == started.config
    without = read_form(filled | {PERIOD: ""}, started).run
    assert without is not None
    assert without.config.asynchronous is None


def test_a_buffer_that_never_fills_is_a_problem_of_the_form() -> None:
    (problem,) = read_form({BUFFER: "500"}).problems.values()
    assert problem.startswith("a buffer of 500 updates never fills: 100 users train at a time")


def test_a_problem_that_begins_with_a_setting_is_shown_at_its_field() -> None:
    assert read_form({"users": "10", "quorum.fraction": "20"}).problems.keys() == {"quorum.fraction"}


def test_a_general_problem_quotes_the_label_and_value_by_which_the_page_finds_its_field() -> None:
    (label,) = (field.label for field in fields() if field.name == "stop_at")
    assert f"“{label}” 80" in as_labels(read_form({"stop_at": "80"}).problems[""])


def test_the_labeller_model_needs_the_name_of_a_model() -> None:
    chosen = {"labelling.provider": "model"}
    assert "labelling.model" in read_form(chosen).problems
    run = read_form({**chosen, "labelling.model": "microsoft/resnet-50"}).run
    assert run is not None
    assert run.config.labelling.model == "microsoft/resnet-50"
