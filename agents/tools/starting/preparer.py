"""Turn a request into a run that ``begin_run`` can start or ``simulate`` can carry out.

The steps are: build the model, prepare the data, fit the partition, add the defaults, and label the held-out examples.
A request with prepared data and artifacts skips those that it does not need.
"""

from __future__ import annotations

import atexit
import math
from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import replace
from numbers import Real
from pathlib import Path
from typing import Any

from fedbus.agents.core.rounds.visitor_settings import with_places
from fedbus.agents.core.schemas.class_sums import CLASS_SUMS
from fedbus.agents.core.schemas.counting import number_of
from fedbus.agents.core.schemas.setting_list import SITE_SOURCES, Settings, all_settings, nested, tables_merged
from fedbus.agents.core.strategies.registry import create_strategy
from fedbus.agents.labeller.providers import check_provider
from fedbus.agents.labeller.settings import LabellerSettings
from fedbus.agents.runtime.bundled_files import DEFAULT_ARTIFACTS
from fedbus.agents.runtime.errors import WrongUsageError
from fedbus.agents.runtime.location import read_edge
from fedbus.agents.runtime.run_control.data_defaults import (
    BY_USER,
    DEFAULT_EXAMPLES,
    DEFAULT_USERS,
    check_before_data,
    ensure_artifacts,
    manifest_in,
    partition_for,
    users_in,
    without_held_out,
)
from fedbus.agents.runtime.run_control.data_notices import unused_in
from fedbus.agents.runtime.run_control.run_file import (
    PreparedRun,
    resolve_choices,
    resolve_settings,
    sources_in,
)
from fedbus.agents.runtime.run_control.run_sources import RunSources
from fedbus.agents.tools.starting.code_run import read_code, with_code
from fedbus.agents.tools.starting.fit_run import names_fit, read_fit, with_task_type
from fedbus.agents.tools.starting.raw_sources import check_labels, is_raw, label_held_out, prepare_raw
from fedbus.agents.tools.starting.recommended import recommended_settings
from fedbus.agents.tools.starting.request import PreparationListener, RunRequest
from fedbus.agents.tools.starting.site_run import prepare_at_sites
from fedbus.agents.tools.starting.visitor_run import prepare_for_visitors
from fedbus.artifacts.task_type_names import OWN_CODE
from fedbus.bus.process.files import temporary_folder
from fedbus.data.dataset import MANIFEST_NAME, load_dataset
from fedbus.data.errors import PreparationError
from fedbus.data.preparing.options import Preparation
from fedbus.data.splits import note_common_users


class RunPreparer:
    """Prepares requests. Those of one experiment share a preparer, which then does each piece of work once.

    Args:
        data_folder: where the datasets of a single request are kept. By default, they are deleted by ``close``, or
            when the program ends.
    """

    def __init__(self, listener: PreparationListener | None = None, data_folder: Path | None = None) -> None:
        self._listener, self._data_folder = listener or PreparationListener(), data_folder
        self._temporary = ExitStack()
        self._converted: dict[object, dict[str, Path]] = {}
        self._artifacts: dict[Path, Path] = {}
        self._unlabelled: set[Path] = set()
        self._said: set[str] = set()

    def close(self) -> None:
        """Delete the temporary datasets."""
        self._temporary.close()

    def prepare(
        self, request: RunRequest, before_labels: Callable[[PreparedRun], object] = lambda run: None
    ) -> PreparedRun:
        """Return the config of the requested run, and the folders of its data and model.

        Args:
            before_labels: called with the result before held-out examples are labelled, which can take minutes.

        Raises:
            RunFileError: a setting is unknown or has an invalid value.
            FedbusError: settings contradict each other, or data, model or labeller cannot be used.
        """
        request = read_fit(request, lambda line: self._once(self._listener.note, line))
        has_visitors = request.is_live and "visitors" in request.settings
        if "classes" in request.settings.get("sources", {}) and "visitors" not in request.settings:
            raise WrongUsageError("`sources.classes` needs `visitors.places`; the data of other runs name the classes")
        if request.source("trusted") and not (has_visitors and request.settings.get("strategy") == CLASS_SUMS):
            raise WrongUsageError(f"`sources.trusted` needs `visitors.places` and `strategy={CLASS_SUMS}`")
        if request.knows_sites or has_visitors:
            request = replace(request, settings=convert_counts(with_places(request.settings)))
            if "objects" in request.settings:
                return resolve_settings(request.settings, request.folder, request.origin)
            prepare = prepare_for_visitors if has_visitors else prepare_at_sites
            before_labels(run := prepare(request, self._new_folder(), self._listener))
            return run
        request, code = read_code(request)
        check_sources(request)
        # Code that reads the data needs no datasets.
        settings = convert_counts(request.settings) if code and code.data else self.fit(request)
        conventions = request.conventions
        if settings.get("fit"):
            data = sources_in(settings.get("sources", {}), request.folder).users
            settings = with_task_type(settings, manifest_in(data))
        elif conventions.always_recommends or request.source("model"):
            settings = self._recommend(replace(request, settings=settings))
        resolve = resolve_choices if conventions.stores_defaults else resolve_settings
        run = resolve(settings, request.folder, request.origin)
        run = with_code(run, code) if code else run
        before_labels(run)
        config, sources = run.config, run.sources
        if isinstance(sources, RunSources) and sources.evaluated_on in self._unlabelled:
            label_held_out(sources.evaluated_on, config.labelling, self._listener)
            self._unlabelled.remove(sources.evaluated_on)
        return run

    def fit(self, request: RunRequest) -> dict[str, Any]:
        """Return the settings with prepared data, artifacts and a partition that fit each other."""
        check_sources(request)
        if is_raw(request.source("data")):
            request = self._convert(request)
        settings, data = dict(request.settings), request.source("data")
        if data is not None:
            settings = tables_merged(settings, nested(self._fitting(request, data)))
        return convert_counts(settings) if request.conventions.converts_counts else settings

    def fit_shared(self, request: RunRequest, *, needs_artifacts: bool = True) -> dict[str, Any]:
        """Fit the settings that the runs of an experiment share. Raw data stay, because runs can label differently."""
        settings = dict(request.settings)
        needs_artifacts &= request.source("code") is None and not names_fit(request)
        if needs_artifacts and not is_raw(request.source("data")):
            return self.fit(request)
        if not request.conventions.converts_counts:
            return settings
        if settings.get("quorum", {}).get("fraction", 1) > 1 and "users" not in settings:
            raise WrongUsageError("with data that are not prepared, a count for `quorum.fraction` needs `users`")
        return convert_counts(settings)

    def _convert(self, request: RunRequest) -> RunRequest:
        """Return the request with datasets and artifacts in place of raw data and a pretrained model."""
        # Find wrong settings before the slow work. Counts of users and updates depend on the data.
        own = {name: value for name, value in request.settings.items() if name not in ("users", "quorum")}
        config = resolve_settings(own, request.folder, request.origin).config
        create_strategy(config.strategy, config.strategy_settings)
        check_before_data(own)
        sources, data, labelling = dict(request.settings["sources"]), request.source("data"), config.labelling
        assert data is not None
        model, model_folder = sources.pop("model", None), request.source("model")
        model = str(model_folder) if model_folder and model_folder.exists() else model and str(model)
        if (evaluated := request.source("held_out")) and not evaluated.exists():
            raise PreparationError(
                f"`sources.held_out={evaluated}` does not exist", hint="fedbus data prepare takes a fraction too"
            )
        held_out = request.folder / sources.pop("held_out") if is_raw(request.source("held_out")) else None
        has_labels = labelling.provider == "truth"
        key = (data.resolve(), held_out and held_out.resolve(), model, config.seed, has_labels or labelling)
        if key not in self._converted:
            check_provider(labelling.provider, LabellerSettings(), model=labelling.model)
            preparation = Preparation(data, self._new_folder(), held_out=held_out, seed=config.seed)
            prepared, artifacts = prepare_raw(preparation, model, self._listener, has_labels=has_labels)
            check_labels(prepared.manifests[0], labelling)
            self._converted[key] = {"data": prepared.folders[0], **({"artifacts": artifacts} if artifacts else {})}
            if not has_labels:
                self._unlabelled.add(prepared.folders[1])
        return replace(
            request,
            settings={**request.settings, "sources": sources | self._converted[key]},
            conventions=replace(request.conventions, prefers_default_partition=False),
        )

    def _new_folder(self) -> Path:
        if self._data_folder:
            return self._data_folder
        atexit.register(self._temporary.close)
        return self._temporary.enter_context(temporary_folder("data"))

    def _fitting(self, request: RunRequest, data: Path) -> dict[str, Any]:
        """Return the artifacts and the partition that a prepared dataset needs and the request lacks, by path."""
        settings, is_reluctant = request.settings, request.conventions.prefers_default_partition
        has_artifacts = "artifacts" in settings["sources"]
        has_own_model = settings.get("kind") == OWN_CODE or "fit" in settings
        is_reluctant &= request.source("code") is None and "fit" not in settings
        if is_reluctant and (has_artifacts or not (data / MANIFEST_NAME).is_file()):
            return {}
        if not (data / MANIFEST_NAME).is_file():
            # This raises an error that explains what the folder has instead.
            load_dataset(data)
        partition = {} if is_reluctant else self._partition(request, data)
        if has_artifacts or has_own_model:
            return partition
        if data not in self._artifacts:
            check_before_data(settings)
            is_temporary = self._is_converted(data) and not self._data_folder
            with self._listener.building() as stage:
                self._artifacts[data] = ensure_artifacts(
                    data, report=self._listener.note, stage=stage, is_temporary=is_temporary
                )
        artifacts, (users, examples) = self._artifacts[data], _counts(settings)
        needed = (users or DEFAULT_USERS) * (examples or DEFAULT_EXAMPLES)
        if is_reluctant and (artifacts != DEFAULT_ARTIFACTS or needed > len(manifest_in(data).images)):
            partition = self._partition(request, data)
        # Relative paths in the settings start at the request's folder.
        return partition | {"sources.artifacts": artifacts if request.folder == Path() else artifacts.absolute()}

    def _is_converted(self, data: Path) -> bool:
        return any(sources["data"] == data for sources in self._converted.values())

    def _partition(self, request: RunRequest, data: Path) -> dict[str, Any]:
        settings, dataset = request.settings, manifest_in(data)
        if (held_out := request.source("held_out")) and (owners := users_in(dataset)):
            evaluated = users_in(load_dataset(held_out, verify=False).manifest)
            note_common_users(owners, evaluated, lambda line: self._once(self._listener.warn, line))
        (users, examples), scheme = _counts(settings), settings["sources"].get("partition")
        if (users, examples) != (settings.get("users"), settings.get("images_per_user")):
            # Only edge sites train, or a value is invalid and is refused later.
            return {}
        chosen = partition_for(dataset, users=users, examples=examples, partition=scheme)
        if request.conventions.converts_counts and chosen.partition in (BY_USER, "by-folder"):
            chosen = chosen._replace(users=without_held_out(asked := chosen.users, dataset, data))
            if chosen.users < asked:
                self._listener.warn(
                    f"{chosen.users} users train instead of {asked}, because the others are held out; to train all, "
                    "prepare the data with --split within-users"
                )
        if self._is_converted(data):
            # Refuse an impossible partition before a model or labels cost time and money.
            unused_in(data, chosen, int(settings.get("seed", 0)))
        if chosen != (users or DEFAULT_USERS, examples or DEFAULT_EXAMPLES, scheme or RunSources.partition):
            self._once(self._listener.note, f"{data} has {number_of(len(dataset.images), 'examples')}: {chosen}")
        return chosen.by_path()

    def _recommend(self, request: RunRequest) -> dict[str, Any]:
        sources = sources_in(request.settings.get("sources", {}), request.folder)
        chosen = recommended_settings(request.settings, sources.users, sources.artifacts)
        subject = "the demo" if request.conventions.always_recommends else "this model"
        for path, value, benefit in chosen:
            self._once(self._listener.note, f"{subject} uses `{all_settings()[path].key}={value}`, which {benefit}")
        return tables_merged(request.settings, nested({each.path: each.value for each in chosen}))

    def _once(self, say: Callable[[str], None], line: str) -> None:
        if line not in self._said:
            self._said.add(line)
            say(line)


def check_sources(request: RunRequest) -> None:
    """Check that a pretrained model comes with raw data, and without artifacts. Raise FedbusError if not."""
    if request.settings.get("sites"):
        raise WrongUsageError(
            "only a live run can have `sites`", hint="use fedbus run start, or fedbus.simulate(sites={NAME: FILE})"
        )
    if request.settings.get("visitors"):
        raise WrongUsageError("only a live run can have visitors", hint="use fedbus run start")
    for name in filter(request.source, SITE_SOURCES):
        if request.is_live or name == "like":
            raise WrongUsageError(f"`sources.{name}` is only for runs at sites", hint="name them with `sites`")
        if request.source("code") is None:
            raise WrongUsageError(f"`sources.{name}` is for own code", hint="add `sources.code`")
    if request.source("model") is None or names_fit(request):
        return
    if request.source("artifacts"):
        raise WrongUsageError(
            "`sources.model` builds a model, and `sources.artifacts` names one; leave out one of them"
        )
    if (data := request.source("data")) is not None and not data.exists():
        raise PreparationError(f"{data} does not exist", hint="name a folder of photos, or a file with texts")
    if not is_raw(data):
        raise WrongUsageError(
            "`sources.model` needs photos or texts (`sources.data=PATH`); for a prepared dataset, build the model "
            "with fedbus artifacts build",
            hint="for a table, the model is linear or additive",
        )


def convert_counts(settings: Settings, users: int = DEFAULT_USERS) -> dict[str, Any]:
    """Return the settings with the users of edge sites among ``users``, and with a count of updates as a fraction.

    Args:
        users: number of users if the settings have none.

    Raises:
        WrongUsageError: the run has no users, or the count is impossible.
    """
    users = settings.get("users", users)
    if edges := settings.get("sources", {}).get("sites"):
        users += sum(len(read_edge(Path(edge)).users) for edge in edges)
        settings = {**settings, "users": users}
    if not users and settings.get("sites"):
        raise WrongUsageError("a run at sites cannot have `users`: each site is one user", hint="leave it out")
    if not users:
        raise WrongUsageError("`users=0` needs a `sources.sites`")
    if (quorum := settings.get("quorum", {}).get("fraction", 1)) <= 1:
        return dict(settings)
    if quorum != int(quorum):
        raise WrongUsageError("`quorum.fraction` is a fraction up to 1, or a whole number of updates")
    if quorum > users:
        raise WrongUsageError(f"`quorum.fraction={quorum:g}` is more than the run's {users} users")
    return tables_merged(settings, {"quorum": {"fraction": quorum / users}})


def _counts(settings: Settings) -> tuple[int | None, int | None]:
    """Return the given numbers of users and of examples, if they are positive whole numbers."""
    values = (settings.get(name) for name in ("users", "images_per_user"))
    users, examples = (int(float(it)) if isinstance(it, Real) and 0 < float(it) < math.inf else None for it in values)
    return users, examples
