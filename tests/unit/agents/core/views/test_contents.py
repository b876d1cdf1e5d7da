"""What a run has decides what is shown of it, and the declarations agree with the stored formats."""

from dataclasses import replace

from fedbus.agents.core.learning.class_measures import ClassMeasures
from fedbus.agents.core.learning.task_types import TRAITS, task_types, traits_of
from fedbus.agents.core.schemas.criterion import CLASS_MEASURES
from fedbus.cli.watching.waiting_lines import waiting_line
from fedbus.reports.content import ClassReport
from fedbus.runs.views.run import RunView
from tests.support.builders import RUN, config, run_started
from tests.vectors.view_case import Case


def test_a_run_without_labels_does_not_wait_for_them() -> None:
    view = RunView(RUN)
    Case(view).add(run_started(config(users=3)))
    assert (view.status, view.unlabelled_users) == ("labelling", 3)
    view.has = replace(view.has, labels=False)
    assert (view.status, view.unlabelled_users) == ("waiting", 0)
    assert waiting_line(view).startswith("waiting for its first round")


def test_traits_belong_to_task_types_and_an_unknown_one_is_a_classifier() -> None:
    assert TRAITS.keys() <= {*task_types(), "code", "study", "survival"}
    assert traits_of("later") == traits_of("vectors")


def test_the_stored_formats_have_every_measure_of_a_class() -> None:
    assert tuple(CLASS_MEASURES) == ClassMeasures._fields
    assert CLASS_MEASURES.keys() <= ClassReport.model_fields.keys()
