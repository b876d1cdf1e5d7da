"""Find the two sides of a comparison: settings to simulate, or finished runs.

Users name a method by a strategy, a file, a folder, or changes to the settings such as ``proximal=0.1 epochs=2``.
``central`` is the other method's baseline.
"""

from __future__ import annotations

import os
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace
from difflib import get_close_matches
from pathlib import Path

from fedbus.agents.core.schemas.fits import FITS
from fedbus.agents.core.schemas.run_dataset import CENTRAL
from fedbus.agents.core.schemas.setting_tables import Settings, flat, nested
from fedbus.agents.core.strategies.registry import built_in
from fedbus.bus.recording.files import is_recording_name
from fedbus.data.wording import first_of
from fedbus.experiments.central import central_run
from fedbus.experiments.comparisons.setting_changes import changes_of
from fedbus.experiments.experiment_run import ExperimentRun, on_complete_rows
from fedbus.experiments.running.recordings import EXPERIMENTS, RUNS
from fedbus.experiments.scores.reading import read_scores
from fedbus.experiments.scores.run_scores import RunScores
from fedbus.experiments.sweeps.dimensions import label_of
from fedbus.experiments.sweeps.state_file import read_state
from fedbus.experiments.sweeps.sweep_file import merged, resolve_runs, settings_in
from fedbus.preparing.preparer import RunPreparer
from fedbus.requests.parsing import RunFileError, config_names
from fedbus.requests.request import read_toml

FORMS = (
    'name a strategy (fedavgm), central, linear, additive, changes ("proximal=0.1 epochs=2"), a run file, an entry '
    "of a sweep (FILE.toml:NAME) or of its folder (DIR:NAME)"
)
_SHOWN_SEEDS = 5
"""Seeds that a message lists."""
DEFAULT_SEEDS = 10
"""Seeds of a comparison. With fewer, the interval is much wider."""
Finished = Mapping[int, RunScores]
"""The scores of a side's finished runs, by seed."""


@dataclass(frozen=True)
class Side:
    """One of the two methods that a comparison calls A and B.

    Attributes:
        name: how messages call it.
        runs: the runs to simulate, one for each seed.
        finished: the scores of runs that have finished, by seed.
        earlier: a folder that may have recordings of these runs.
    """

    name: str
    runs: tuple[ExperimentRun, ...] = ()
    finished: Mapping[int, RunScores] = field(default_factory=dict)
    earlier: Path | None = None

    @property
    def all_runs(self) -> list[ExperimentRun | RunScores]:
        """Each run to simulate, and the scores of each finished one."""
        return [*self.runs, *self.finished.values()]

    def central(self, name: str = CENTRAL) -> Side:
        """Return its central baseline. Raise RunFileError if it has finished, or the baseline would be too large."""
        if not self.runs:
            raise RunFileError(
                f"{self.name} has finished, and a central baseline needs the files with its data",
                hint="name the sweep file instead of its folder, as in paper.toml:FedAvg",
            )
        return Side(name, tuple(central_run(run, name) for run in self.runs), earlier=self.earlier)

    def scores_by_seed(self, simulated: Mapping[str, RunScores]) -> dict[int, RunScores]:
        """Return the scores of all finished runs. ``simulated`` has those of the runs to simulate, by digest."""
        return {
            **self.finished,
            **{run.config.seed: simulated[run.digest] for run in self.runs if run.digest in simulated},
        }


def both_sides(
    methods: tuple[str | Settings, str | Settings],
    seeds: Sequence[int] | None,
    *,
    folder: Path,
    options: Settings,
    preparer: RunPreparer | None = None,
) -> tuple[Side, Side]:
    """Return the sides of a comparison.

    Args:
        methods: the two texts on the command line, or changes to the settings. ``central`` is the other's baseline.
        seeds: the seeds to simulate. Default: those of a side that has finished, or else 0 to 9.
        folder: start of relative paths in ``options``.
        options: settings of both sides, which replace those in files.
        preparer: prepares data and models, and reports its choices to its listener.

    Raises:
        RunFileError: a text describes no side, a setting is unknown or invalid, or seeds or options have no effect.
        FedbusError: data or model are missing, or two settings contradict each other.
    """
    first, second = methods
    a = _finished_side(first)
    b = _finished_side(second)
    scores_of_a = a.finished if a else None
    scores_of_b = b.finished if b else None
    seeds = seeds_to_compare((scores_of_a, scores_of_b), seeds, options)
    # The paths of a run file start at its own folder. Absolute paths keep their meaning when they are merged into it.
    options = _with_absolute_paths(options, folder)
    resolver = _SideResolver(seeds, folder, options, preparer or RunPreparer())
    if first == CENTRAL and second == CENTRAL:
        raise RunFileError("central is the baseline of the other method", hint="compare fedavg with central")
    if first == CENTRAL:
        b = b or resolver.side(second)
        return b.central(), b
    a = a or resolver.side(first)
    if second == CENTRAL:
        return a, a.central()
    b = b or resolver.side(second)
    if any(run.needs_complete_rows for run in (*a.all_runs, *b.all_runs)):
        return replace(a, runs=on_complete_rows(a.runs)), replace(b, runs=on_complete_rows(b.runs))
    return a, b


def are_only_fits(methods: Sequence[str]) -> bool:
    """Return whether both methods are fits or their baseline, which need no ONNX training artifacts.

    A fit can be written as ``linear`` or as ``model=linear``.
    """
    return all(method.rpartition("model=")[2] in (*FITS, CENTRAL) for method in methods)


def _with_absolute_paths(settings: Settings, folder: Path) -> Settings:
    sources = settings.get("sources", {})
    if not isinstance(sources, Mapping):
        return settings
    paths: dict[str, object] = {
        name: (folder / value).absolute() for name, value in sources.items() if _is_path(name, value, folder)
    }
    if "model" in paths:
        # This setting is a text, because it can also be a name.
        paths["model"] = str(paths["model"])
    match sources.get("classes"):
        # A single entry is a file, or else names with commas.
        case [entry] | entry if isinstance(entry, str | Path) and os.path.isfile(folder / entry):
            paths["classes"] = [str((folder / entry).absolute())]
    return {**settings, "sources": {**sources, **paths}} if paths else settings


def _is_path(source: str, value: object, folder: Path) -> bool:
    """Return whether the value of the setting with this name under ``sources`` is a path."""
    if not isinstance(value, str | Path):
        return False
    if source in ("model", "code", "python"):
        # These can also be names, such as that of a model on the hub.
        return (folder / value).exists()
    return source in ("artifacts", "data", "held_out", "initial")


def _finished_side(text: str | Settings) -> Side | None:
    """Return the finished runs if the text names the folder of a sweep or a recording, and else None."""
    if not isinstance(text, str):
        return None
    if not text.strip():
        raise RunFileError("a method is empty", hint=FORMS)
    path_text, _, entry = text.partition(":")
    path = Path(path_text)
    if path_text and text != CENTRAL and path.is_dir():
        return _finished(path, entry)
    if is_recording_name(path) and path.is_file():
        scores = read_scores(path)
        return Side(path.name, finished={scores.seed: scores})
    return None


@dataclass(frozen=True)
class _SideResolver:
    """Resolves the runs of the sides that have not finished. ``both_sides`` explains its attributes."""

    seeds: Sequence[int]
    folder: Path
    options: Settings
    preparer: RunPreparer

    def side(self, method: str | Settings) -> Side:
        """Return the side that this text or these changes describe."""
        if not isinstance(method, str):
            return self._changed(label_of(method), method)
        path_text, _, entry = method.partition(":")
        # Names of files and entries can have an equals sign too, such as "paper.toml:mu=0.1".
        if path_text.endswith(".toml") and ("=" not in path_text or Path(path_text).is_file()):
            return self._in_file(Path(path_text), entry)
        if "=" in method:
            return self._changed(method, changes_of(method))
        if method in FITS:
            return self._changed(method, {"sources.model": method})
        # A colon marks the user's own strategy, which is named by its module and its class.
        if method in built_in() or ":" in method:
            return self._changed(method, {"strategy": method})
        if is_recording_name(Path(method)):
            raise RunFileError(f"the recording {method} does not exist")
        near = get_close_matches(method, [*built_in(), *FITS], n=1)
        suggestion = f"did you mean {near[0]}? Otherwise, " if near else ""
        raise RunFileError(f"{method!r} is not a strategy, a change or a file", hint=f"{suggestion}{FORMS}")

    def _changed(self, name: str, changes: Settings) -> Side:
        """Resolve a side whose settings are the shared options with these changes."""
        if "seed" in changes:
            raise RunFileError("a method has no seed, because both run with the same ones", hint="leave seed out")
        settings = merged(self.options, config_names(nested(changes)))
        return Side(name, resolve_runs(settings, self.seeds, self.folder, name, self.preparer))

    def _in_file(self, path: Path, entry: str) -> Side:
        """Return the side in a run file, or the one with this name in a sweep file."""
        # The file's own seeds are ignored, because both sides need those of the comparison.
        entries = settings_in(read_toml(path))
        names = [candidate.name for candidate in entries]
        found = entries[_named(names, entry, path)]
        name = f"{path.stem}: {found.name}" if entry else path.stem
        runs = resolve_runs(merged(found.settings, self.options), self.seeds, path.parent, name, self.preparer)
        return Side(name, runs, earlier=EXPERIMENTS / path.stem / RUNS)


def _finished(folder: Path, entry: str) -> Side:
    """Return the finished runs with this name in the folder of a sweep."""
    state = read_state(folder)
    names = [candidate.name for candidate in state.entries]
    found = state.entries[_named(names, entry, folder)]
    scores = {run.seed: read_scores(folder / run.recording) for run in found.runs if run.recording}
    if not scores:
        raise RunFileError(f"{found.name or folder} has no finished run yet", hint="wait for the sweep")
    return Side(f"{folder.name}: {found.name}" if found.name else folder.name, finished=scores)


def _named(names: Sequence[str], wanted: str, path: Path) -> int:
    """Return the position of the entry with this name. It can be left out if there is only one."""
    if len(names) == 1 and not wanted:
        return 0
    found = [index for index, name in enumerate(names) if name == wanted]
    if wanted and not found:
        # One label is enough, such as FedProx for "FedProx, fraction 0.5".
        found = [index for index, name in enumerate(names) if wanted in name.split(", ")]
    if len(found) == 1:
        return found[0]
    if wanted == CENTRAL and not found:
        raise RunFileError(
            f"{path} has no entry {CENTRAL}", hint=f"write only {CENTRAL}, for the other method's baseline"
        )
    shown = first_of(names, 10, "; ")
    problem = "has several entries" if not wanted else f"has {len(found) or 'no'} entries {wanted!r}"
    raise RunFileError(f"{path} {problem}", hint=f"write {path}:NAME with one of: {shown}")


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
        useless = [name for name, _ in flat(options)]
        if wanted is not None:
            useless.append("seeds")
        if useless:
            raise RunFileError(
                f"A and B have finished, so these settings have no effect: {', '.join(useless)}", hint="leave them out"
            )
        if not first.keys() & second.keys():
            raise RunFileError(
                f"A has {_listed(first)}, B has {_listed(second)}", hint="compare runs with the same seed"
            )
        return sorted(first.keys() & second.keys())
    letter, scores = ("A", first) if first is not None else ("B", second)
    assert scores is not None
    missing = set(wanted or ()) - scores.keys()
    if missing:
        raise RunFileError(
            f"{letter} has finished with {_listed(scores)}, so there is nothing to compare with {_listed(missing)}",
            hint="leave out the seeds, and those of the finished runs are used",
        )
    return sorted(scores) if wanted is None else wanted


def _listed(seeds: Collection[int]) -> str:
    """Return seeds as text, such as "seed 0" or "seeds 0, 1, 2"."""
    shown = first_of([str(seed) for seed in sorted(seeds)], _SHOWN_SEEDS)
    return f"seed{'s' if len(seeds) > 1 else ''} {shown}"
