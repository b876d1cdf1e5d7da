"""Compare two models on the same labelled examples, for ``fedbus evaluate``.

A model is either an export that runs by itself, or it belongs to artifacts. Ranges of its target serve as the classes
of a regression model, so the same counts apply to it.
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from pathlib import Path

import numpy as np
from numpy.typing import NDArray
from pydantic import Field
from safetensors.numpy import load_file

from fedbus.agents.core.learning.evaluation import result_classes
from fedbus.agents.core.learning.interfaces import Tensor
from fedbus.agents.core.learning.scores import ClassScores
from fedbus.agents.core.learning.task_type import TaskType
from fedbus.agents.core.learning.task_types import open_task_type
from fedbus.agents.core.schemas.results import Score
from fedbus.agents.evaluator.scoring import HeldOutScorer
from fedbus.agents.runtime.engines import open_engine
from fedbus.artifacts.exported.code_model import USAGE
from fedbus.artifacts.exported.image_prediction import InferenceModel
from fedbus.artifacts.exported.inference import inference_model
from fedbus.artifacts.exported.pretrained import CARD, is_pretrained, read_pretrained
from fedbus.artifacts.manifest import MANIFEST_NAME, TRAINABLE, ArtifactManifest, artifact_paths, load_manifest
from fedbus.artifacts.model_specs import ImageSpec, ModelFacts
from fedbus.artifacts.weights import read_weights, whole_model_roles
from fedbus.bus.errors import FedbusError
from fedbus.bus.schemas.values import Frozen
from fedbus.data.dataset import UNLABELLED, load_dataset
from fedbus.data.user_dataset import TENSOR_ERRORS
from fedbus.models.file_score import with_all_classes


class ComparisonError(FedbusError):
    """`fedbus evaluate` cannot compare these models, because one is missing, or they have different classes or sizes.

    Pass each model's own `--artifacts`.
    """

    code = "comparison_impossible"


class ModelResult(Frozen):
    """Metrics of one model. ``measures`` has precision, recall, F1 and AUC of each class, except in a regression."""

    name: str
    score: Score
    by_class: ClassScores
    measures: dict[str, tuple[float | None, ...]] = Field(default_factory=dict)


class ModelComparison(Frozen):
    """Comparison of two models on the same examples. ``images`` and the last five fields are numbers of examples."""

    classes: tuple[str, ...]
    images: int
    a: ModelResult
    b: ModelResult
    both_right: int
    only_a_right: int
    only_b_right: int
    both_wrong: int
    same_prediction: int


def compare_models(a: Path, b: Path, data: Path, *, artifacts: Path) -> ModelComparison:
    """Compare two models on the labelled examples of ``data``.

    Args:
        a: an artifact folder, a file with trainable parameters for ``artifacts``, or an exported model.
        b: the same for the second model.
        data: a dataset folder, or a file with one user's examples and labels. Unlabelled examples are skipped.
        artifacts: the artifact folder to which files with parameters belong.

    Raises:
        FedbusError: a path is missing or malformed, or the models and the data do not match.
    """
    models = [_open(path, artifacts) for path in (a, b)]
    (task_type_a, facts_a), (task_type_b, facts_b) = map(_describe, models)
    task_type = open_task_type(task_type_a, facts_a)
    # An export lacks the classes that its run has not learned.
    classes = load_dataset(data, verify=False).classes if data.is_dir() else facts_a.classes
    if not _is_part(facts_a.classes, classes):
        raise ComparisonError(f"{data} and the models have different classes")
    examples, labels = _labelled(data, classes, task_type)
    if not _is_part(facts_b.classes, classes) or task_type_b != task_type_a:
        raise ComparisonError(
            "the two models have different classes or task types", hint="build them with the same labels"
        )
    for facts in (facts_a, facts_b):
        _check_size(facts, examples)
    outputs = [
        model.logits(examples) if isinstance(model, InferenceModel) else _outputs(path, model, examples, labels)
        for path, model in zip((a, b), models, strict=True)
    ]
    first, second = (
        with_all_classes(output, [index for index, name in enumerate(classes) if name not in facts.classes])
        for output, facts in zip(outputs, (facts_a, facts_b), strict=True)
    )
    return compare((str(a), str(b)), task_type, (first, second), labels, classes)


def _is_part(some: Sequence[str], classes: Sequence[str]) -> bool:
    """Return whether ``classes`` has these names in the same order."""
    wanted = set(some)
    return [name for name in classes if name in wanted] == list(some)


def compare(
    names: tuple[str, str],
    task_type: TaskType,
    outputs: tuple[NDArray[np.float32], NDArray[np.float32]],
    labels: NDArray[np.int64],
    classes: Sequence[str],
) -> ModelComparison:
    """Compare two models by their outputs [n, ...] for n >= 1 examples with class indices `labels` [n]."""
    first, second = (task_type.predictions(output) for output in outputs)
    right_a = first == labels
    right_b = second == labels
    scores = [task_type.scores(output, labels) for output in outputs]
    results = [
        ModelResult(
            name=name,
            score=score.score,
            by_class=score.by_class,
            # Only a regression has ``fit``. Precision and recall are not reported for its ranges.
            measures={} if score.fit else score.by_class.measures._asdict(),
        )
        for name, score in zip(names, scores, strict=True)
    ]
    return ModelComparison(
        classes=result_classes(tuple(classes), scores[0]),
        images=len(labels),
        a=results[0],
        b=results[1],
        both_right=int(np.sum(right_a & right_b)),
        only_a_right=int(np.sum(right_a & ~right_b)),
        only_b_right=int(np.sum(~right_a & right_b)),
        both_wrong=int(np.sum(~right_a & ~right_b)),
        same_prediction=int(np.sum(first == second)),
    )


def _open(path: Path, artifacts: Path) -> InferenceModel | Path:
    """Return the exported model at ``path``, or the artifact folder that ``path`` is or belongs to."""
    if not path.exists():
        raise ComparisonError(
            f"there is no file or folder {path}", hint=f"export a run's model with fedbus model export RUN -o {path}"
        )
    # The model card has the text ``USAGE`` if the user's own code trained the model. Such an export has only weights.
    if (path / CARD).is_file() and USAGE.encode() in (path / CARD).read_bytes():
        raise ComparisonError(f"only the sites' own code can run {path}", hint="fedbus report RUN shows its scores")
    if exported := open_exported(path, artifacts):
        return exported
    return path if path.is_dir() else artifacts


def open_exported(path: Path, artifacts: Path) -> InferenceModel | None:
    """Load an ONNX file or a Hugging Face model folder. Return ``None`` for other paths and for artifact folders.

    Args:
        path: file or folder from ``fedbus model export``, or folder from ``save_pretrained``.
        artifacts: artifact folder whose graph computes a Hugging Face model. An ONNX file has its own graph.

    Raises:
        FedbusError: the model is damaged, or does not match the artifacts.
    """
    if path.suffix == ".onnx" and path.is_file():
        return InferenceModel(path)
    if not is_pretrained(path) or (path / MANIFEST_NAME).is_file():
        return None
    manifest = load_manifest(artifacts)
    files = {role: artifacts / manifest.files[role].path for role in whole_model_roles(manifest)}
    # The artifacts provide the graph, and the folder's tensors replace their weights.
    base = read_weights(manifest, files, np.fromfile(artifacts / manifest.files[TRAINABLE].path, "<f4"))
    return InferenceModel(inference_model(manifest, files, read_pretrained(path, manifest, base)))


def _describe(model: InferenceModel | Path) -> tuple[str, ModelFacts]:
    """Return the name of the task type and the facts of an exported model, or of the one in an artifact folder."""
    if isinstance(model, InferenceModel):
        return model.kind, model.facts
    manifest = load_manifest(model)
    return manifest.kind, manifest.model


def _check_size(model: ModelFacts, examples: Tensor) -> None:
    if not isinstance(model, ImageSpec):
        if examples.shape[1:] != model.input_shape:
            raise ComparisonError(f"the examples are {examples.shape[1:]}, the model takes {model.input_shape}")
        return
    if examples.shape[1:] != (model.height, model.width, model.channels):
        raise ComparisonError(
            f"the images are {examples.shape[1:]} (height, width, channels), the model takes "
            f"{model.height} x {model.width}",
            hint="prepare the images for this model: fedbus data prepare FOLDER --artifacts DIR",
        )


def _outputs(path: Path, folder: Path, examples: Tensor, labels: NDArray[np.int64]) -> NDArray[np.float32]:
    """Run the artifacts in ``folder`` on the examples: with the parameters in ``path``, if that is a file."""
    manifest = load_manifest(folder, verify=False)
    parameters = _read_parameters(folder / manifest.files[TRAINABLE].path if path.is_dir() else path, manifest)
    engine = open_engine(manifest, artifact_paths(manifest, folder))
    task_type = open_task_type(manifest.kind, manifest.model)
    scorer = HeldOutScorer(engine, task_type, examples, labels, classes=manifest.model.classes)
    return asyncio.run(scorer.outputs(parameters))


def _read_parameters(path: Path, manifest: ArtifactManifest) -> NDArray[np.float32]:
    """Read the trainable parameters of a model from a file, as float32 [trainable_count].

    A ``.safetensors`` file has the manifest's trainable tensors by name. Any other file is a raw little-endian float32
    buffer in the order of the manifest.

    Raises:
        ComparisonError: the file is missing or malformed, or belongs to another model.
    """
    try:
        if path.suffix == ".safetensors":
            tensors = load_file(path)
            parameters = np.concatenate(
                [tensors[tensor.name].astype(np.float32).ravel() for tensor in manifest.trainable]
            )
        else:
            parameters = np.fromfile(path, "<f4").astype(np.float32)
            if path.stat().st_size != 4 * manifest.trainable_count:
                raise ValueError(f"{path.stat().st_size} bytes")
    except KeyError as error:
        raise ComparisonError(f"{path} has no tensor {error}", hint="pass its artifact folder as --artifacts") from None
    except (OSError, *TENSOR_ERRORS) as error:
        raise ComparisonError(
            f"{path} does not have {manifest.trainable_count} trainable parameters: {error}",
            hint="pass its artifact folder as --artifacts",
        ) from None
    if parameters.shape != (manifest.trainable_count,):
        raise ComparisonError(f"{path} has {parameters.size} parameters, the model {manifest.trainable_count}")
    return parameters


def _labelled(data: Path, classes: tuple[str, ...], task_type: TaskType) -> tuple[Tensor, NDArray[np.int64]]:
    """Return the examples of a dataset folder or a file that have a label, and their class indices."""
    if data.is_dir():
        dataset = load_dataset(data)
        examples = dataset.examples
        labels = dataset.labels
    else:
        try:
            examples, stored_labels = task_type.decode(data.read_bytes())
        except OSError as error:
            raise ComparisonError(f"{data} cannot be read: {error.strerror}") from None
        labels = np.full(len(examples), UNLABELLED, np.int64) if stored_labels is None else stored_labels
    has_label = labels != UNLABELLED
    if not has_label.any() or labels.max() >= len(classes):
        raise ComparisonError(f"{data} has no examples labelled with the models' classes")
    return examples[has_label], labels[has_label]
