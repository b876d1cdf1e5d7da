"""Check a comparison with runs that have finished before any other run is simulated for it."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence

from fedbus.agents.runtime.run_control.run_file import RunFileError
from fedbus.agents.tools.experiments.grid import Settings, flat
from fedbus.agents.tools.experiments.scores import RunScores

_SHOWN_SEEDS = 5
"""Seeds that a message lists."""
DEFAULT_SEEDS = 10
"""Seeds of a comparison. With fewer, the interval is much wider."""
Finished = Mapping[int, RunScores]


def seeds_to_compare(
    finished: tuple[Finished | None, Finished | None], wanted: Sequence[int] | None, options: Settings
) -> Sequence[int]:
    """Return the seeds of a comparison.

    Args:
        finished: the scores of A and of B by seed, or None for a method that is simulated.
        wanted: the seeds that the user asks for, if any.
        options: the settings that the user gives for both methods.

    Raises:
        RunFileError: A and B would have no seed in common, or the seeds or options would have no effect.
    """
    first, second = finished
    if first is None and second is None:
        return range(DEFAULT_SEEDS) if wanted is None else wanted
    if first is not None and second is not None:
        if useless := [*(name for name, _ in flat(options)), *(["seeds"] if wanted is not None else [])]:
            raise RunFileError(
                f"A and B have finished, so these settings have no effect: {', '.join(useless)}", hint="leave them out"
            )
        if not first.keys() & second.keys():
            raise RunFileError(
                f"A has {_listed(first)}, B has {_listed(second)}", hint="compare runs with the same seed"
            )
        return sorted(first.keys() & second.keys())
    letter, known = ("A", first) if first is not None else ("B", second)
    assert known is not None
    if missing := set(wanted or ()) - known.keys():
        raise RunFileError(
            f"{letter} has finished with {_listed(known)}, so there is nothing to compare with {_listed(missing)}",
            hint="leave out the seeds, and those of the finished runs are used",
        )
    return sorted(known) if wanted is None else wanted


def _listed(seeds: Collection[int]) -> str:
    """Return seeds as text, such as "seed 0" or "seeds 0, 1, 2"."""
    shown = ", ".join(map(str, sorted(seeds)[:_SHOWN_SEEDS])) + (", …" if len(seeds) > _SHOWN_SEEDS else "")
    return f"seed{'s' if len(seeds) > 1 else ''} {shown}"
