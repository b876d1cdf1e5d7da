"""Export a run's model from the bus to files in common formats, with its classes and its preprocessing."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Collection, Iterable, Mapping
from dataclasses import dataclass
from enum import StrEnum
from pathlib import Path, PurePath

import numpy as np
from numpy.typing import NDArray
from pydantic import ValidationError

from fedbus.agents.core.fits.model import read_model
from fedbus.agents.core.schemas.criterion import Criterion
from fedbus.agents.core.schemas.events import ModelPublished, RunStarted
from fedbus.agents.core.schemas.fits import FitResult
from fedbus.agents.core.schemas.measures import LOSS, MEAN_ERROR
from fedbus.agents.core.schemas.results import Score
from fedbus.agents.core.schemas.run_config import noun_for_examples
from fedbus.agents.core.schemas.run_dataset import RunDataset
from fedbus.agents.core.views.best import REPORT_HALF, ScoredRound
from fedbus.agents.core.views.metric import criterion_text, means_text, measures_text, metric_of
from fedbus.agents.core.views.privacy import model_privacy_in_words
from fedbus.agents.runtime.run_control.run_lookup import RoundChoice, events_so_far, find_models
from fedbus.agents.runtime.run_control.stored_doubts import find_doubts
from fedbus.agents.tools.analysis.fit_tables import read_result, write_coefficients
from fedbus.artifacts.code_manifest import AnyManifest, CodeManifest, parse_manifest
from fedbus.artifacts.errors import ManifestError, ModelExportError
from fedbus.artifacts.exported.code_model import ENCODED, USAGE, write_tensors
from fedbus.artifacts.exported.inference import inference_model
from fedbus.artifacts.exported.model_info import MODEL_INFO, MODEL_INFO_START, describe_info, model_info
from fedbus.artifacts.exported.pretrained import (
    CARD,
    find_config,
    is_own,
    whole_tensors,
    write_adapter,
    write_card,
    write_pretrained,
    write_state,
    write_tokenizer,
)
from fedbus.artifacts.exported.usage import usage_section
from fedbus.artifacts.fit_manifest import FitManifest
from fedbus.artifacts.manifest import ArtifactManifest, load_manifest
from fedbus.artifacts.weights import Weights, read_weights, whole_model_roles
from fedbus.bus.errors import FedbusError
from fedbus.bus.interface import EventBus
from fedbus.bus.process.files import check_output, sha256_of, temporary_folder, write_atomically
from fedbus.bus.schemas.problems import describe_error
from fedbus.data.dataset import SCHEMA_NAME
from fedbus.data.tables.schema import Scaling, TableSchema, schema_file
from fedbus.data.wording import first_of, markdown_text

INFERENCE, PARAMETERS = "inference.onnx", "parameters.f32"
EXPORT_MARK = "Trained by federated learning:"
"""Words in every README.md that ``write_model`` writes. They identify a folder as an earlier export."""


class ExportFormat(StrEnum):
    """File formats of an exported model.

    ``onnx`` is for inference, ``safetensors`` a complete Hugging Face model or the weights of a user-defined PyTorch
    module, ``adapter`` only the LoRA adapter, and ``raw`` the trained parameters as float32.
    """

    ONNX = "onnx"
    SAFETENSORS = "safetensors"
    ADAPTER = "adapter"
    RAW = "raw"


DEFAULT_FORMS = (ExportFormat.ONNX, ExportFormat.SAFETENSORS, ExportFormat.RAW)
CODE_FORMS = (ExportFormat.SAFETENSORS, ExportFormat.RAW)
"""The formats of a model that has no graph."""


class ExportFolderError(FedbusError):
    """`fedbus model export` writes only into an empty folder or one with an earlier export.

    Choose another folder with `-o`.
    """

    code = "export_folder"


@dataclass(frozen=True)
class RunModel:
    """A run's model after a round.

    Attributes:
        round: the round; 0 is the base model.
        sha256: digest of the trained parameters.
        manifest: description of the run's training artifacts.
        files: the artifacts' files that make up the whole model, by their key in the manifest's ``files``.
        weights: all weights of the model by name, trained and frozen. A model of own code has only ``trained``.
        trained: the trained parameters in the order of the manifest.
        scaling: how the run's data were standardised, if they were.
        table: schema of the table with the run's data, if they came from one.
        score: score of this model, if it was evaluated.
        best: the run's best round, if any was evaluated.
        warning: a sentence for the operator if this model is clearly worse than the best one.
        privacy: sentences on the protection of the run, if it had any.
        result: score of this model on the report half, if the run has a stop rule.
        labeller: name of the model that labelled the users' examples, if one did.
        scored_by: the real users who measured ``score``.
        has_visitors: whether the run learns from visitors.
        doubts: sentences on why its score may mean little.
        fitted: the result of a fit, if this is its last model.
    """

    run: str
    round: int
    sha256: str
    manifest: AnyManifest
    files: Mapping[str, Path]
    weights: Weights
    trained: NDArray[np.float32]
    scaling: Scaling | None = None
    table: TableSchema | None = None
    score: Score | None = None
    best: ScoredRound | None = None
    warning: str = ""
    privacy: str = ""
    result: Score | None = None
    labeller: str = ""
    scored_by: tuple[str, ...] = ()
    has_visitors: bool = False
    doubts: tuple[str, ...] = ()
    fitted: FitResult | None = None

    @property
    def main_format(self) -> ExportFormat:
        """The format of an export that has only one."""
        return ExportFormat.SAFETENSORS if isinstance(self.manifest, CodeManifest) else ExportFormat.ONNX


@contextlib.asynccontextmanager
async def fetched_model(
    bus: EventBus, started: RunStarted, choice: RoundChoice, *, artifacts: Iterable[Path] = ()
) -> AsyncIterator[RunModel]:
    """Yield the chosen model of a run, with its files in a temporary folder.

    Args:
        artifacts: folders of artifacts on this machine. Recordings lack the frozen weights, which one of them may have.

    Raises:
        ModelUnknownError: the run has no model of this round.
        ManifestError: another version of fedbus wrote the run's artifacts or dataset.
        ModelExportError: the run's artifacts do not contain the whole model.
        FedbusError: an object is missing or damaged.
    """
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
    graph = manifest if isinstance(manifest, ArtifactManifest) else None
    roles, labelling = whole_model_roles(graph) if graph else (), started.config.labelling
    trained = np.frombuffer(await bus.objects.get(model), "<f4").astype(np.float32)
    fitted = None
    if started.config.fit and number == candidates.pick(None):
        fitted = await read_result(bus.objects, await events_so_far(bus, started.run, ModelPublished))
    with temporary_folder("export") as folder:
        files = {role: folder / role for role in roles}
        known = _files_in(artifacts)
        for role in roles:
            file = manifest.files[role]
            if (local := known.get(file.sha256)) and await asyncio.to_thread(sha256_of, local) == file.sha256:
                files[role] = local
            else:
                await bus.objects.fetch_to(file.ref, files[role])
        weights = read_weights(graph, files, trained) if graph else {}
        yield RunModel(
            run=started.run,
            round=number,
            sha256=model.sha256,
            manifest=manifest,
            files=files,
            weights=weights,
            trained=trained,
            scaling=dataset.scaling,
            table=dataset.table,
            score=scored.score if (scored := candidates.scores.get(number)) else None,
            result=scored.reported if scored and scored.halves and started.config.has_stop_rule else None,
            best=candidates.best,
            warning=candidates.warning(number),
            privacy=model_privacy_in_words(started),
            labeller=PurePath(labelling.model).name if labelling.provider in ("model", "openai") else "",
            scored_by=scored.users if scored else (),
            has_visitors=started.config.visitors is not None,
            doubts=await find_doubts(bus, started, number),
            fitted=fitted,
        )


def _files_in(artifacts: Iterable[Path]) -> dict[str, Path]:
    """Return the files of artifact folders by SHA-256. Folders without a readable manifest are left out."""
    files: dict[str, Path] = {}
    for folder in artifacts:
        with contextlib.suppress(ManifestError):
            manifest = load_manifest(folder, verify=False)
            files |= {file.sha256: folder / file.path for file in manifest.files.values()}
    return {digest: path for digest, path in files.items() if path.is_file()}


def check_folder(out: Path) -> None:
    """Check that ``out`` does not exist, is an empty folder, or has an earlier export.

    Raises:
        ExportFolderError: ``out`` is a file, or a folder that has files but no earlier export.
    """
    if out.is_dir():
        is_export = any((out / name).is_file() for name in (INFERENCE, PARAMETERS)) or _is_ours(out / CARD)
        if is_export or not any(out.iterdir()):
            return
        raise ExportFolderError(f"{out} is not empty and has no earlier export", hint="choose a new folder with -o")
    if out.exists():
        raise ExportFolderError(f"{out} is not a folder", hint="choose a new folder with -o")


def check_model_outputs(out: Path) -> None:
    """Check that the ONNX file and those that describe it can be written into ``out``, which may have other files.

    Raises:
        OutputTakenError: a file of one of these names exists, and fedbus did not write it.
    """
    check_output(out / INFERENCE, r".{0,16}fedbus")
    check_output(out / SCHEMA_NAME, r'\{.*"columns":')
    check_output(out / MODEL_INFO, MODEL_INFO_START)
    check_output(out / CARD, f".*{EXPORT_MARK}")


def _is_ours(card: Path) -> bool:
    """Return whether ``write_model`` wrote this README.md."""
    try:
        return EXPORT_MARK in card.read_text(encoding="utf-8", errors="replace")
    except OSError:
        return False


def possible_formats(model: RunModel) -> tuple[tuple[ExportFormat, ...], str]:
    """Return the default formats that are possible for a model, and a message with the reason if one is not."""
    if isinstance(model.manifest, CodeManifest):
        return CODE_FORMS, ""
    if isinstance(model.manifest, FitManifest):
        return (ExportFormat.ONNX,), ""
    try:
        whole_tensors(model.manifest, model.weights)
    except ModelExportError as error:
        forms = tuple(form for form in DEFAULT_FORMS if form != ExportFormat.SAFETENSORS)
        return forms, f"not exported as {ExportFormat.SAFETENSORS}: {error.message}"
    return DEFAULT_FORMS, ""


def describe_best(model: RunModel) -> str:
    """Return a phrase with the round and the score of ``model``, which must be the best one of its run."""
    assert model.best is not None
    name = "the base model, since no round is better" if model.round == 0 else f"the model of round {model.round}"
    quality = criterion_text(model.best.criterion, model.best.score, is_named=True)
    return f"{name}, {quality} on held-out {noun_for_examples(model.manifest.kind)}"


def score_in_words(model: RunModel) -> str:
    """Return the README's sentences on the score of the model and of the run's best one, if it was evaluated."""
    if model.score is None:
        return ""
    users = first_of(model.scored_by, 10)
    pooled = f"Scores that {users} measured on their own held-out examples, pooled: {measures_text(model.score)}."
    if model.fitted:
        return pooled if model.scored_by else f"Scores on held-out examples: {measures_text(model.score)}."
    if model.best is None or model.best.users != model.scored_by:
        return pooled if model.scored_by else ""
    metric, criterion = metric_of(model.manifest.kind), model.best.criterion
    name = criterion.metric(metric).name

    def quality(of: Score) -> str:
        return f"{f'an {name} of ' * (criterion == Criterion())}{criterion_text(criterion, of)}"

    error = MEAN_ERROR.text(model.score.mean_absolute_error)
    in_unit = f"mean absolute error {error} in the unit of the label, " if error else ""
    heading = f"{metric.name[0].upper()}{metric.name[1:]} on held-out examples: {metric.text(model.score.value)}"
    score = f"{heading}, {in_unit}{LOSS.named(LOSS.of(model.score))}."
    if model.scored_by:
        score = pooled
    elif means := means_text(model.score):
        score += f" Means over the classes: {means}."
    if model.labeller:
        score += f" The training examples are model-labelled, so this model can repeat mistakes of {model.labeller}."
    if model.best.round != model.round:
        if model.result is not None:
            score += f" It has {quality(model.result)} on {REPORT_HALF}."
        best = "the base model" if model.best.round == 0 else f"the one after {model.best.name}"
        seems_better = criterion.merit(model.score) > criterion.merit(model.best.score)
        note = " It was selected on one half of these examples." * seems_better
        return f"{score} The best model of this run is {best}, with {quality(model.best.score)}.{note}"
    if model.best.halves:
        return (
            f"{score} This is the best model of its run. It was selected on one half of these examples, and has "
            f"{quality(model.best.reported)} on the other half. That estimates its {name} on new data, roughly if "
            "the examples are few."
        )
    return (
        f"{score} This is the best model of its run. It was selected by its {name} on the same examples, so "
        f"expect a slightly {'lower' if criterion.is_more_better else 'higher'} {name} on new data."
    )


def write_model(
    model: RunModel, out: Path, forms: Collection[ExportFormat] = DEFAULT_FORMS, *, bases: tuple[Path, ...] = ()
) -> list[Path]:
    """Write the model into ``out``, and return the paths.

    Every format gets a README.md, a file with the classes and the preprocessing, and the schema or tokenizer if any.

    Args:
        model: the model to export.
        out: folder for the files.
        forms: formats to write.
        bases: folders in which to look for the base model's Hugging Face configuration if the artifacts lack it.

    Raises:
        ModelExportError: the model cannot be written in one of the formats. No file of that format is left behind.
    """
    name = f"global model after round {model.round}" if model.round else "base model"
    about = "".join(f"**Warning:** {markdown_text(line)}\n\n" for line in model.doubts) + (
        f"{EXPORT_MARK} this is the {name} of the fedbus run {markdown_text(model.run)}. "
        f"The SHA-256 of its trained parameters is {model.sha256}."
    )
    if model.has_visitors and model.round:
        about += " Anonymous visitors trained it on their own examples, which nobody has checked."
        about += " It has no score on held-out examples." * (model.score is None)
    about = f"{about}\n\n{markdown_text(score_in_words(model))}".rstrip()
    about = f"{about}\n\n{model.privacy}".rstrip()
    if isinstance(model.manifest, CodeManifest):
        return _write_code_model(model, model.manifest, out, forms, about)
    if isinstance(model.manifest, FitManifest):
        return _write_fit(model, model.manifest, out, forms, about)
    onnx = INFERENCE if ExportFormat.ONNX in forms else ""
    # The weights of a ``fedbus.Model`` are for ``load_state_dict``, not for Hugging Face's ``from_pretrained``.
    is_torch_module = is_own(model.manifest)
    loadable = ExportFormat.SAFETENSORS in forms and not is_torch_module
    programs = usage_section(model.manifest, pretrained=loadable, onnx=onnx, scaling=model.scaling, table=model.table)
    about = f"{about}\n\n{programs}".rstrip()
    about = f"{about}\n\n{describe_info(model.manifest, model.scaling)}"
    config = find_config(model.manifest, model.weights, bases) if loadable else {}
    paths = []
    # Write this format first, because it is not possible for every model. An error then leaves no other files behind.
    if ExportFormat.SAFETENSORS in forms:
        if is_torch_module:
            paths += write_state(out, model.manifest, model.weights)
        else:
            paths += write_pretrained(out, model.manifest, model.weights, config)
    out.mkdir(parents=True, exist_ok=True)
    if ExportFormat.ONNX in forms:
        content = inference_model(
            model.manifest,
            model.files,
            model.weights,
            scaling=model.scaling,
            run=model.run,
            round=str(model.round),
            sha256=model.sha256,
        )
        write_atomically(out / INFERENCE, content)
        paths.append(out / INFERENCE)
    paths += write_tokenizer(out, model.files)
    if ExportFormat.ADAPTER in forms:
        paths += write_adapter(out, model.manifest, model.weights)
    paths += _write_raw_and_schema(model, out, forms)
    write_atomically(out / MODEL_INFO, model_info(model.manifest, model.scaling))
    return [*paths, out / MODEL_INFO, write_card(out, model.manifest, about)]


def _write_code_model(
    model: RunModel, manifest: CodeManifest, out: Path, forms: Collection[ExportFormat], about: str
) -> list[Path]:
    if others := sorted(set(forms) - set(CODE_FORMS)):
        raise ModelExportError(
            f"only the sites' own code knows this model, so it has no format {others[0]}",
            hint="use --format safetensors or raw",
        )
    out.mkdir(parents=True, exist_ok=True)
    paths = [write_tensors(out, manifest, model.trained)] if ExportFormat.SAFETENSORS in forms else []
    sections = [f"# {markdown_text(manifest.name)}", about, *[USAGE] * len(paths), *[ENCODED] * bool(model.table)]
    write_atomically(out / CARD, "\n\n".join(sections).encode() + b"\n")
    return [*paths, *_write_raw_and_schema(model, out, forms), out / CARD]


def _write_fit(
    model: RunModel, manifest: FitManifest, out: Path, forms: Collection[ExportFormat], about: str
) -> list[Path]:
    # Imported here, because onnx loads slowly.
    from fedbus.agents.tools.analysis.fit_export import readme_of, write_graph

    if model.fitted is None or model.table is None:
        raise ModelExportError(
            f"round {model.round} of {model.run} is only a step of a fit, and not its result",
            hint="export the last round, once the run has converged",
        )
    if others := sorted(set(forms) - {ExportFormat.ONNX}):
        raise ModelExportError(f"a model from sums has no format {others[0]}", hint="use --format onnx")
    out.mkdir(parents=True, exist_ok=True)
    coefficients = write_coefficients(model.fitted, out)
    properties = {"run": model.run, "round": str(model.round), "sha256": model.sha256}
    write_graph(read_model(model.trained.tobytes()), manifest, out / INFERENCE, properties)
    write_atomically(out / CARD, readme_of(model.fitted, model.table, about, INFERENCE).encode())
    return [out / INFERENCE, coefficients, *_write_raw_and_schema(model, out, forms), out / CARD]


def _write_raw_and_schema(model: RunModel, out: Path, forms: Collection[ExportFormat]) -> list[Path]:
    paths = []
    if ExportFormat.RAW in forms:
        write_atomically(out / PARAMETERS, model.trained.astype("<f4").tobytes())
        paths.append(out / PARAMETERS)
    if model.table is not None:
        write_atomically(out / SCHEMA_NAME, schema_file(model.table, model.scaling).to_json())
        paths.append(out / SCHEMA_NAME)
    return paths
