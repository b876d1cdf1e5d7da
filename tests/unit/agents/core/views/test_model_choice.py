"""Which model the pages of a run get."""

from __future__ import annotations

import pytest

from fedbus.agents.core.schemas.class_sums import HeadCounts, Removal
from fedbus.agents.core.schemas.events import RoundStarted
from fedbus.agents.core.views.model_choice import ModelChoice
from tests.support.builders import RUN, planned
from tests.vectors.model_choices import CHOICES, DROPPED, EVE, EVE_AFTER_1, FAILED, REMOVABLE, Story
from tests.vectors.view_case import published
from tests.vectors.visitor_views import model_of


def choice_after(story: Story, repetitions: int = 1) -> ModelChoice:
    choice = ModelChoice(story.started)
    for event in story.events:
        for _ in range(repetitions):
            choice.fold(event)
    return choice


@pytest.mark.parametrize("repetitions", [1, 2])
@pytest.mark.parametrize("name", CHOICES)
def test_pages_get_no_clearly_worse_model_unless_the_operator_chooses_it(name, repetitions):
    story, shared, held_back = CHOICES[name]
    choice = choice_after(story, repetitions)
    assert (choice.round, choice.weights, choice.held_back) == (shared, model_of(shared), held_back)


@pytest.mark.parametrize("name", REMOVABLE)
def test_only_parts_of_the_newest_model_can_be_taken_out(name):
    story, rounds = REMOVABLE[name]
    assert choice_after(story).removable() == {number: set(visitors) for number, visitors in rounds.items()}


@pytest.mark.parametrize(
    ("story", "first", "rounds"),
    [
        (Story().rounds(0.7, 0.2, 0.8, 0.9), 4, [3, 1, 0]),
        (Story().rounds(0.7, 0.8).back_to(1).rounds(0.8, 0.8), 4, [3, 1, 0]),
        (Story().rounds(0.7, 0.7).rounds(0.7, without=Removal(rounds=(2,), fallback=1)), 1, [0]),
        # Round 2 has the labels that round 4 has taken out.
        (Story().rounds(0.7, 0.7, 0.7).rounds(0.7, without=EVE_AFTER_1), 3, [1, 0]),
        (Story().rounds(0.7, 0.7).rounds(0.7, without=EVE_AFTER_1).rounds(0.7), 4, [3, 1, 0]),
    ],
)
def test_a_fallback_has_no_labels_that_were_withheld_dropped_or_taken_out(story, first, rounds):
    assert list(choice_after(story).models_before(first)) == rounds


@pytest.mark.parametrize("name", CHOICES)
def test_reading_all_events_a_second_time_changes_no_choice(name):
    story, shared, _ = CHOICES[name]
    choice = choice_after(story)
    before = (choice.newest, choice.planned, dict(choice.models), dict(choice.went_back))
    for event in story.events:
        choice.fold(event)
    assert (choice.round, choice.newest, choice.planned, choice.models, choice.went_back) == (shared, *before)


@pytest.mark.parametrize(
    ("story", "shared", "held_back"),
    [
        (Story().rounds(0.7).then(FAILED), 1, {}),
        (Story().rounds(0.2).then(FAILED), 0, {1: "worse"}),
        (Story().rounds(0.7, 0.7).then(DROPPED).then(published(2)), 2, {}),
        # A plan that comes after its round has failed does not take the pages back.
        (Story().rounds(0.7).then(DROPPED, round=2).then(planned(1, 1, round=2), base_model=model_of(0)), 1, {}),
        # A request that names no model is no choice of the operator.
        (Story().rounds(0.2).then(RoundStarted(run=RUN, round=2)).rounds(None), 0, {1: "worse", 2: "unevaluated"}),
        # A removal that has no model yet takes nothing from the pages.
        (Story().rounds(None).then(planned(1, 1, round=2), base_model=model_of(1), without=EVE).scored(1, 0.7), 1, {}),
        # A late score of an older model does not raise the bar for later ones.
        (Story().rounds(None, 0.6).scored(1, 1).rounds(0.6), 3, {}),
        # The operator's model has no score, so the base model sets the bar.
        (Story().rounds(None).back_to(1).rounds(0.4), 1, {2: "worse"}),
        (Story().rounds(0.9, 0.9).back_to(1).rounds(0.6), 1, {3: "worse"}),
        # A removal's model replaces the best one, which may owe its score to the removed answers.
        (Story().rounds(0.95).rounds(0.6, without=EVE).rounds(0.6), 3, {}),
    ],
)
def test_late_events_change_nothing_and_the_bar_follows_the_operator(story, shared, held_back):
    choice = choice_after(story)
    assert (choice.round, choice.held_back) == (shared, held_back)


def test_a_trained_model_counts_the_examples_of_its_ancestors_only():
    story = Story(examples=0)
    for number, parent, examples in ((1, 0, 3), (2, 1, 5), (3, 1, 11)):
        story.then(planned(1, 1, round=number), base_model=model_of(parent))
        story.then(published(number), model=model_of(number), examples=examples)
    models = choice_after(story).models
    assert [(model.parent, model.answers) for model in models.values()] == [(0, 0), (0, 3), (1, 8), (1, 14)]


def test_a_solved_head_states_its_own_total_and_keeps_its_sums():
    head = HeadCounts(answers=7, trusted=0, doubted=0, first_removable=1)
    story = Story().rounds(None).then(published(2), head=head, server_state=model_of(9))
    solved = choice_after(story).models[2]
    assert (solved.answers, solved.sums) == (7, model_of(9))


def test_pages_get_a_model_from_elsewhere_if_a_round_starts_from_it():
    choice = choice_after(Story().rounds(0.7).then(planned(1, 1, round=2), base_model=model_of(9)))
    assert (choice.round, choice.weights) == (0, model_of(9))
