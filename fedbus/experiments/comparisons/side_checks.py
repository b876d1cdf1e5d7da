"""Check before a comparison starts that its two methods, the sides A and B, can be compared fairly.

The runs of a side differ only in their seeds, so the first one stands for all. A central run is meant to differ from a
federated run in many settings, so it gets no note about them.
"""

from __future__ import annotations

from fedbus.agents.core.schemas.setting_tables import flat
from fedbus.agents.core.schemas.written_settings import file_names
from fedbus.agents.core.strategies.registry import create_strategy
from fedbus.data.dataset import load_dataset
from fedbus.data.wording import number_of
from fedbus.experiments.comparisons.sides import Side
from fedbus.experiments.experiment_run import ExperimentRun, same_evaluation
from fedbus.experiments.scores.run_scores import size_of
from fedbus.experiments.sweeps.dimensions import label_of
from fedbus.preparing.checks.scored_rows import scored_rows
from fedbus.requests.inheritance import without_derived
from fedbus.requests.parsing import RunFileError

OTHER_EXAMPLES = "A and B are evaluated on different examples, so their results cannot be compared"


def check_sides(first: Side, second: Side) -> str:
    """Check that both methods are evaluated on the same examples, as far as it is known before the start.

    Return a sentence for the user if the methods differ in more than one setting, or else an empty text.

    Raises:
        RunFileError: they are evaluated on different examples.
    """
    if not _have_same_evaluation(first, second):
        raise RunFileError(OTHER_EXAMPLES, hint="use the same held_out under [sources]")
    if first.runs and second.runs:
        return _note_on_settings(first.runs[0], second.runs[0])
    # At least one side was simulated earlier. Only its scores are at hand, and not all its settings.
    return _note_on_sizes(first, second)


def _have_same_evaluation(first: Side, second: Side) -> bool:
    """Return whether both sides have the same test set. For a finished side, compare only task type and size."""
    if first.runs and second.runs:
        return same_evaluation(first.runs[0], second.runs[0])
    task_type, size = _evaluation(first)
    other_task_type, other_size = _evaluation(second)
    # A size of 0 is unknown, and so fits any other.
    sizes_fit = size == other_size or 0 in (size, other_size)
    return task_type == other_task_type and sizes_fit


def _note_on_sizes(first: Side, second: Side) -> str:
    """Name the numbers of users, examples and rounds if they differ. Scores of finished runs show no more than that."""
    if any(run.is_central for side in (first, second) for run in side.finished.values()):
        return ""
    size_of_a = _size(first)
    size_of_b = _size(second)
    return "" if size_of_a == size_of_b else f"A has {size_of_a}, and B has {size_of_b}."


def _note_on_settings(first: ExperimentRun, second: ExperimentRun) -> str:
    """Name the settings that differ, if there are several, because no single one then explains the result."""
    if first.is_central or second.is_central:
        return ""
    if first.config.learning.converges or second.config.learning.converges:
        # A model that has converged hardly varies between seeds. The comparison's confidence interval could then look
        # more certain than the result is.
        return "The interval covers the seeds, and not the choice of the test examples."
    a = _flat_settings(first)
    b = _flat_settings(second)
    differing = [name for name in a | b if a.get(name) != b.get(name)]
    if len(differing) < 2:
        return ""
    texts = [f"{name} ({_value_text(a.get(name))} and {_value_text(b.get(name))})" for name in differing]
    return f"A and B differ in {', '.join(texts)}."


def _flat_settings(run: ExperimentRun) -> dict[str, object]:
    settings = file_names(without_derived(run.config, run.config.model_dump(mode="json")))
    # The defaults of a strategy follow from its name.
    strategy = create_strategy(run.config.strategy, run.config.strategy_settings)
    settings["strategy_settings"] = strategy.model_dump(exclude_defaults=True)
    return dict(flat({**settings, "sources.partition": run.sources.partition}))


def _value_text(value: object) -> str:
    return "none" if value is None else label_of(value)


def _evaluation(side: Side) -> tuple[str, int]:
    """Return a side's task type and its number of held-out examples, which is 0 if custom code reads the data."""
    if side.runs:
        run = side.runs[0]
        return run.config.kind, _scored_examples(run)
    scores = next(iter(side.finished.values()))
    return scores.task_type, scores.held_out


def _scored_examples(run: ExperimentRun) -> int:
    if not run.sources.datasets:
        return 0
    held_out = load_dataset(run.sources.evaluated_on, verify=False)
    scored = scored_rows(run.config, run.sources, held_out)
    return len(held_out if scored is None else scored)


def _size(side: Side) -> str:
    """Return how much the runs of a side train, such as "10 users with 50 examples each and 20 rounds"."""
    if side.runs:
        users, examples, rounds = size_of(side.runs[0].config)
    else:
        users, examples, rounds = next(iter(side.finished.values())).size
    text = number_of(users, "users")
    if examples:
        text += f" with {number_of(examples, 'examples', commas=False)} each"
    return f"{text} and {number_of(rounds, 'rounds')}"
