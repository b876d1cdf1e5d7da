"""Fetch one of a run's models from a bus or a recording, with all that an export says about it.

A round's model has only the trained parameters. The frozen weights and the graph come from the run's artifacts.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Iterable, Mapping, Sequence
from dataclasses import dataclass
from enum import StrEnum
from pathlib import Path, PurePath

import numpy as np
from numpy.typing import NDArray
from pydantic import ValidationError

from fedbus.agents.core.rounds.learned_classes import FEWEST_CLASSES
from fedbus.agents.core.schemas.class_sums import HeadCounts
from fedbus.agents.core.schemas.events import ImagesLabelled, ModelEvaluated, ModelPublished, RunFinished, RunStarted
from fedbus.agents.core.schemas.fits import FitResult
from fedbus.agents.core.schemas.results import Score
from fedbus.agents.core.schemas.run_dataset import RunDataset
from fedbus.agents.core.schemas.side_by_side import PooledSideBySide
from fedbus.agents.core.views.best import ScoredRound
from fedbus.agents.core.views.contents import contents_of, scores_complete_rows
from fedbus.agents.core.views.result import is_chosen, result_of
from fedbus.agents.core.views.side_by_side import contents_text
from fedbus.agents.core.views.wording import wording_of
from fedbus.artifacts.code_manifest import CodeManifest, parse_manifest
from fedbus.artifacts.errors import ManifestError
from fedbus.artifacts.fit_manifest import FitManifest, StudyManifest
from fedbus.artifacts.manifest import ArtifactFile, ArtifactManifest, load_manifest
from fedbus.artifacts.model_input import as_trained
from fedbus.artifacts.weights import Weights, has_small_backbone, read_weights, small_model_roles, whole_model_roles
from fedbus.bus.errors import ObjectMissingError
from fedbus.bus.interface import EventBus, find_data
from fedbus.bus.process.digests import sha256_of
from fedbus.bus.process.temporary_folders import temporary_folder
from fedbus.bus.schemas.problems import describe_error
from fedbus.bus.schemas.subjects import filter_of
from fedbus.data.tables.schema import Scaling, TableSchema
from fedbus.runs.fit_result import read_result, refuse_study
from fedbus.runs.lookup import events_so_far
from fedbus.runs.models import RoundChoice, find_models
from fedbus.runs.stored_doubts import find_doubts
from fedbus.runs.views.own_labeller import own_labeller_of
from fedbus.runs.views.privacy import model_privacy_in_words


class ExportFormat(StrEnum):
    """File formats of an exported model.

    ``onnx`` is for inference, ``int8`` the same with 8-bit weights, ``safetensors`` a complete Hugging Face model or
    the weights of a user-defined PyTorch module, ``adapter`` only the LoRA adapter, and ``raw`` the trained parameters
    as float32.
    """

    ONNX = "onnx"
    INT8 = "int8"
    SAFETENSORS = "safetensors"
    ADAPTER = "adapter"
    RAW = "raw"


def export_for_sites(manifest: ArtifactManifest) -> tuple[ExportFormat, Sequence[str]]:
    """Return the format in which a site that labels its photos gets a model, and the roles of the files for it.

    The head is made for the features of the 8-bit encoder. The float32 encoder would be four times as large a download.
    """
    if has_small_backbone(manifest):
        return ExportFormat.INT8, small_model_roles(manifest)
    return ExportFormat.ONNX, whole_model_roles(manifest)


@dataclass(frozen=True)
class RunModel:
    """A run's model after a round.

    Attributes:
        round: the round that made the model.
        sha256: digest of the trained parameters.
        manifest: description of the run's training artifacts.
        files: the artifacts' files that make up the whole model, by role.
        weights: all weights of the model by name, trained and frozen. Empty for a fit, and for a model that the
            operator's own training code defines.
        content: the stored model: its trained parameters, or the JSON of a fit.
        scaling: how the run's data were standardised, if they were.
        table: schema of the table with the run's data, if they came from one.
        score: score of this model on all test examples, if it was evaluated.
        best: the run's best round, if any was evaluated.
        has_choice: whether the run has evaluated several trained models, among which it has selected the best.
        warning: a sentence for the operator if this model is clearly worse than the best one.
        privacy: sentences on the run's secure aggregation and noise, if it had any.
        result: the score on the report half, if the other half has chosen the round. Texts then state this one.
        labeller: name of the model that labelled the users' examples, if one did.
        true_classes: whether ``score`` was measured against true classes, despite a labeller.
        scored_by: the sites that measured ``score`` on their own data. Empty if the server measured it.
        run_shares_model: whether web pages use one of the run's models. That one is then the default of an export.
        caveat: a sentence on the examples that trained it, if they deserve a warning.
        doubts: sentences on why its score may mean little.
        own_agents: sentences on the own agents that have labelled its examples or scored it.
        fitted: the result of a fit, if this is its last model.
        has_prepared_rows: whether its data were a prepared dataset, in which the schema has imputed the missing values.
        uses_all_rows: whether it was also fitted to the rows that sites hold out.
        scores_complete_rows: whether its score leaves out the test rows with a missing value.
        unlearned: the indices of the classes of which it has seen no example.
        why_untrained: why it has learned nothing, or an empty text. Such a model cannot be exported.
        side_by_side: if a teacher labels the sites' photos, their pooled scores in place of ``score``.
        contents: in such a run, how many photos of how many sites it has learned from, in words.
        unconfirmed: in such a run, the classes that nobody has given to a photo.
        own_scores: in such a run, the lines on what the exporting site has measured itself.
    """

    run: str
    round: int
    sha256: str
    manifest: ArtifactManifest | CodeManifest | FitManifest
    files: Mapping[str, Path]
    weights: Weights
    content: bytes
    scaling: Scaling | None = None
    table: TableSchema | None = None
    score: Score | None = None
    best: ScoredRound | None = None
    has_choice: bool = True
    warning: str = ""
    privacy: str = ""
    result: Score | None = None
    labeller: str = ""
    true_classes: bool = False
    scored_by: tuple[str, ...] = ()
    run_shares_model: bool = False
    caveat: str = ""
    doubts: tuple[str, ...] = ()
    own_agents: tuple[str, ...] = ()
    fitted: FitResult | None = None
    has_prepared_rows: bool = False
    uses_all_rows: bool = False
    scores_complete_rows: bool = False
    unlearned: tuple[int, ...] = ()
    why_untrained: str = ""
    side_by_side: tuple[PooledSideBySide, ...] = ()
    unconfirmed: tuple[str, ...] = ()
    own_scores: tuple[str, ...] = ()
    contents: str = ""

    @property
    def outputs(self) -> tuple[int, ...]:
        """The indices of the classes that it has learned, or none if these are all."""
        if not (self.unlearned and isinstance(self.manifest, ArtifactManifest)):
            return ()
        return tuple(sorted(set(range(len(self.manifest.model.classes))) - set(self.unlearned)))

    @property
    def trained(self) -> NDArray[np.float32]:
        """The trained parameters in the order of the manifest. A fit has none."""
        return np.frombuffer(self.content, "<f4").astype(np.float32)

    @property
    def main_format(self) -> ExportFormat:
        """The format to export if only one is wanted. A model of the operator's own code has no graph for ONNX."""
        return ExportFormat.SAFETENSORS if isinstance(self.manifest, CodeManifest) else ExportFormat.ONNX


@contextlib.asynccontextmanager
async def fetched_model(
    bus: EventBus,
    started: RunStarted,
    choice: RoundChoice,
    *,
    artifacts: Iterable[Path] = (),
    for_eight_bits: bool = False,
    roles: Sequence[str] = (),
) -> AsyncIterator[RunModel]:
    """Yield the chosen model of a run, with its files in a temporary folder.

    Args:
        choice: the model's round: its number, ``best``, or None for the run's result.
        artifacts: folders of artifacts on this machine. Recordings lack the frozen weights, which one of them may have.
        for_eight_bits: whether to fetch the clients' 8-bit backbone too, if it is available.
        roles: the roles of the artifact files to fetch. By default, they suffice for every format.

    Raises:
        ModelUnknownError: the run has no model of this round.
        ManifestError: another version of fedbus wrote the run's artifacts or dataset.
        ModelExportError: the run's artifacts do not contain the whole model.
        FedbusError: an object is missing or damaged.
    """
    refuse_study(started, "model to export")
    candidates = await find_models(bus, started)
    number = candidates.pick(choice)
    model = candidates.models[number]
    try:
        manifest = parse_manifest(started.config.kind, await bus.objects.get(started.artifacts), started.config.fit)
        dataset = RunDataset.model_validate_json(await bus.objects.get(started.dataset))
    except ValidationError as error:
        raise ManifestError(
            f"another version of fedbus wrote the run's artifacts or dataset: {describe_error(error)}"
        ) from None
    assert not isinstance(manifest, StudyManifest)
    # Only a model with an ONNX graph has further files to fetch. Fits and own code have just their parameters.
    graph = manifest if isinstance(manifest, ArtifactManifest) else None
    if graph:
        manifest = graph = as_trained(graph, dataset.resizing, dataset.grey_range)
        roles = roles or whole_model_roles(graph)
    labelling = started.config.labelling
    has = contents_of(started)
    scored = candidates.scores.get(number)
    # Whoever takes an earlier round of an open run has chosen it by the scores too.
    is_settled = candidates.has_ended or number != candidates.newest
    has_stop_rule = started.config.has_stop_rule
    chosen = is_chosen(candidates.scores.values(), has, has_ended=is_settled, has_stop_rule=has_stop_rule)
    result = result_of(scored, None, has, is_chosen=chosen) if scored else None
    content = await bus.objects.get(model)
    fitted = None
    # Only a fit has coefficients, and they describe its last model.
    if has.coefficients and number == candidates.newest:
        fitted = await read_result(bus.objects, await events_so_far(bus, started.run, ModelPublished))
    unlearned, why_untrained = await _what_is_unlearned(bus, started.run, number, dataset.classes)
    evaluation = await find_data(bus, ModelEvaluated, run=started.run, round=number)
    published = await find_data(bus, ModelPublished, run=started.run, round=number)
    head = published.head if published else None
    with temporary_folder("export") as folder:
        local_files = _files_in(artifacts)
        files = {role: await _fetch(bus, manifest.files[role], local_files, folder / role) for role in roles}
        if for_eight_bits and graph and has_small_backbone(graph):
            with contextlib.suppress(ObjectMissingError):
                files["prefix"] = await _fetch(bus, graph.files["prefix"], local_files, folder / "prefix")
        weights = read_weights(graph, files, np.frombuffer(content, "<f4")) if graph else {}
        yield RunModel(
            run=started.run,
            round=number,
            sha256=model.sha256,
            manifest=manifest,
            files=files,
            weights=weights,
            content=content,
            scaling=dataset.scaling,
            table=dataset.table,
            score=scored.score if scored else None,
            result=result.score if result and result.is_independent else None,
            best=candidates.best,
            has_choice=len(candidates.scores.keys() - {0}) > 1,
            warning=candidates.warning(number),
            privacy=model_privacy_in_words(started),
            labeller=PurePath(labelling.model).name if labelling.provider in ("model", "openai") else "",
            true_classes=has.true_classes,
            scored_by=scored.users if scored else (),
            run_shares_model=has.shared_model,
            caveat=wording_of(started).training_caveat,
            doubts=await find_doubts(bus, started, number, is_independent=bool(result and result.is_independent)),
            own_agents=await _describe_own_agents(bus, started.run, number),
            fitted=fitted,
            has_prepared_rows=not started.config.population.keeps_examples,
            uses_all_rows=started.config.uses_all_rows,
            scores_complete_rows=scores_complete_rows(started),
            unlearned=unlearned,
            why_untrained=why_untrained,
            side_by_side=evaluation.side_by_side if evaluation else (),
            contents=contents_text(head),
            unconfirmed=tuple(dataset.classes[index] for index in head.unconfirmed) if head else (),
        )


async def _what_is_unlearned(
    bus: EventBus, run: str, number: int, classes: Sequence[str]
) -> tuple[tuple[int, ...], str]:
    """Return the unlearned classes of a round's model, and why it has learned nothing, if so."""
    if number == 0:
        return (), ""
    unlearned: tuple[int, ...] = ()
    for subjects in (filter_of(RunFinished, run=run), filter_of(ModelPublished, run=run, round=str(number))):
        stored = await bus.find(subjects)
        match stored.event.data if stored else None:
            case RunFinished(has_learned_nothing=True, reason=reason):
                return (), reason
            case RunFinished() as finished:
                unlearned = finished.unlearned
            case ModelPublished(head=HeadCounts() as head):
                # Class sums tell this for each round, also while the run is open.
                unlearned = head.unlearned
    if unlearned and len(classes) - len(unlearned) < FEWEST_CLASSES:
        return (), f"round {number} has examples of fewer than two classes; export a model once it has more"
    return unlearned, ""


async def _fetch(bus: EventBus, file: ArtifactFile, local_files: Mapping[str, Path], target: Path) -> Path:
    """Return an intact local copy of a file, or else download it to ``target``."""
    local = local_files.get(file.sha256)
    if local and await asyncio.to_thread(sha256_of, local) == file.sha256:
        return local
    await bus.objects.fetch_to(file.ref, target)
    return target


async def _describe_own_agents(bus: EventBus, run: str, number: int) -> tuple[str, ...]:
    sentences = []
    for subjects in (filter_of(ImagesLabelled, run=run), filter_of(ModelEvaluated, run=run, round=str(number))):
        stored = await bus.newest(subjects)
        data = stored.event.data if stored else None
        if isinstance(data, ImagesLabelled) and (name := own_labeller_of(data)):
            sentences.append(
                f"The program {name} labelled the training examples, so the model can repeat its mistakes."
            )
        if isinstance(data, ModelEvaluated) and data.evaluator:
            sentences.append(
                f"The program {data.evaluator} measured the scores, on {data.images:,} examples of its choice."
            )
    return tuple(sentences)


def _files_in(artifacts: Iterable[Path]) -> dict[str, Path]:
    """Return the files of artifact folders by SHA-256. Folders without a readable manifest are left out."""
    files: dict[str, Path] = {}
    for folder in artifacts:
        with contextlib.suppress(ManifestError):
            manifest = load_manifest(folder, verify=False)
            files |= {file.sha256: folder / file.path for file in manifest.files.values()}
    return {digest: path for digest, path in files.items() if path.is_file()}
