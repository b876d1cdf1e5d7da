"""Build a folder of training artifacts and its manifest from a torch model, and check the result against torch."""

from __future__ import annotations

import os
import shutil
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import replace
from importlib.metadata import PackageNotFoundError, version
from pathlib import Path
from typing import Any, Protocol

import numpy as np
import torch
from numpy.typing import NDArray

from fedbus.artifacts.building.diagnosis import forward_error
from fedbus.artifacts.building.folder import FILES, describe_files, path_of, staging
from fedbus.artifacts.building.outputs import Loss, cross_entropy, prepare_loss, takes_logits
from fedbus.artifacts.building.step.files import SplitModel, describe_norms, estimate_memory, split_model, write_step
from fedbus.artifacts.building.step.float16 import write_float16
from fedbus.artifacts.building.step.parity_check import (
    FLOAT16_TOLERANCE,
    MaskedGradientError,
    TorchSteps,
    check_first_step,
    check_parity,
    compare_reduced,
    find_weak_spots,
)
from fedbus.artifacts.building.step.vit import write_vit
from fedbus.artifacts.building.trainable_model import TrainableModel, count_dropouts, count_fixed_norms
from fedbus.artifacts.engines.step import StepEngine
from fedbus.artifacts.errors import EngineError, ExportError, SelfCheckError
from fedbus.artifacts.graph_names import LABELS, LEARNING_RATE_INITIALIZER, LOGITS, LOSS, PIXELS
from fedbus.artifacts.manifest import (
    MANIFEST_NAME,
    MAX_NAME_LENGTH,
    ORT_TRAINING,
    STEP,
    STEP_HALF,
    STEP_VIT,
    TOKENIZER,
    TRAINABLE,
    VIT_PREFIX,
    ArtifactManifest,
    BuildInfo,
    OptimizerFacts,
    TrainableTensor,
    artifact_paths,
    training_roles,
)
from fedbus.artifacts.model_specs import ModelFacts, TextClassifierSpec, TextSpec, quantity_in
from fedbus.artifacts.options import BuildOptions, check_options, options_for, parse_mode
from fedbus.artifacts.ort_training.building.files import wants_training_files, write_training_files
from fedbus.artifacts.ort_training.building.self_check import check_training_files
from fedbus.artifacts.progress import Stage, repeating
from fedbus.artifacts.quantities import standardised_levels

# Packages whose versions the manifest records, because they affect the result of a build.
_RECORDED_PACKAGES = ("torch", "transformers", "peft", "onnx", "onnxruntime", "onnxruntime-training-cpu")
# Number of random examples for the comparison with torch. The largest batch in `TorchSteps` has this size.
_PARITY_EXAMPLES = 5
# Number of random examples on which a float16 or int8 backbone is compared with the float32 one.
_COMPARED_EXAMPLES = 32
# Number of trained operators from which on a build announces that it takes minutes.
_MANY_OPERATORS = 1000


class Buildable(Protocol):
    """A model that artifacts can be built from, such as ``fedbus.Model`` and the others in ``sources``."""

    @property
    def name(self) -> str:
        """Name of the model, which begins the name of the artifacts."""

    @property
    def kind(self) -> str:
        """Task type, such as "image-classification"."""

    @property
    def module(self) -> torch.nn.Module:
        """The torch module. It returns its outputs as a tensor, or as an object with the tensor in ``logits``."""

    @property
    def loss(self) -> Loss | None:
        """Loss function of outputs and targets. None means the mean cross-entropy."""

    @property
    def tokenizer(self) -> Path | None:
        """File of the tokenizer, which becomes part of the artifacts."""

    @property
    def about(self) -> Mapping[str, Any]:
        """Origin of the model, for the manifest."""

    def describe(self, parameters: int) -> ModelFacts:
        """Return the manifest's description of the model; `parameters` is the number of all its parameters."""


def build_artifacts(
    base: Buildable, options: BuildOptions, directory: Path, *, command: str, stage: Stage = lambda _: None
) -> ArtifactManifest:
    """Write the artifacts of a model into a folder and return their manifest. The model itself is not changed.

    The files are built and checked in a temporary folder inside the target, then moved into place. The manifest is
    written last, so a folder with a manifest is complete.

    Args:
        base: the model.
        options: the parameters to train and the optimizer settings.
        directory: the target folder, which is created if necessary.
        command: the command line that the manifest records.
        stage: called with a short text before each slow part of the build, and then every few seconds from another
            thread, to show progress.

    Raises:
        TrainModeError: the training mode is unknown or does not fit the model.
        ExportError: an option is out of range, the model cannot be exported, or the target is unsuitable.
        OutputTakenError: the target contains a file that no build wrote, with the name of an artifact file.
        ClassNamesError: a class name is too long.
        SelfCheckError: the exported files compute other results than torch, or results are not finite.
    """
    with repeating(stage) as progress:
        try:
            return _build(base, options, directory, command, progress)
        except MaskedGradientError:
            return _build(base, replace(options, exact_masks=True), directory, command, progress)


def _build(base: Buildable, options: BuildOptions, directory: Path, command: str, stage: Stage) -> ArtifactManifest:
    mode = parse_mode(options.mode)
    check_options(options)
    _check_module(base.module)
    # The 1 is a placeholder. The number of parameters is known only below, because LoRA adds some.
    declared = base.describe(1)
    inputs = _random_examples(declared, options.seed, _PARITY_EXAMPLES)
    example = torch.from_numpy(inputs[:2])
    takes_tokens = isinstance(declared, TextSpec | TextClassifierSpec)
    model = TrainableModel(base.module, mode, seed=options.seed, tokens=takes_tokens, example=example).eval()
    spec = base.describe(sum(parameter.numel() for _, parameter in model.plain_parameters()))
    if (quantity := quantity_in(spec)) is None:
        model.read_form(example, len(spec.classes))
    check_outputs(model, example, spec)
    options = options_for(spec, options)
    if quantity is not None:
        model.compare_with(torch.from_numpy(standardised_levels(spec.classes, quantity)))
    with staging(directory) as folder:
        # onnxruntime's training build decides in which order the trained parameters are stored. So its files are
        # written first, and the files of the other engines use the same order.
        trained = {name: value.detach().numpy() for name, value in model.plain_parameters() if value.requires_grad}
        backbone = None
        if wants_training_files(base.module, options, base.loss):
            stage("deriving the gradient for onnxruntime's training build")
            paths = {role: path_of(folder, role) for role in FILES}
            trained, backbone = write_training_files(paths, model, dict(model.plain_parameters()), example, options)
        stage("exporting the model's graph")
        parts = split_model(model, list(trained), example)
        if parts.statistics:
            trained |= {name: value.numpy() for name, value in parts.statistics.items()}
            spec = base.describe(spec.parameters_total + sum(value.numel() for value in parts.statistics.values()))
        loss: Loss = cross_entropy
        if base.loss is not None:
            loss = prepare_loss(base.loss, parts.outputs, smoothing=options.label_smoothing, form=model.form)
        stage(f"writing the graphs of the frozen layers and of one training step{_size_note(parts)}")
        step = write_step(folder, parts, loss, options) if STEP in options.engines else None
        if options.reduced == "int8":
            write_vit(folder, base.about.get("config") or {}, example, parts.features)
        # Float16 is for GPUs, and onnxruntime-web runs loops on the CPU.
        if step and STEP_HALF in options.engines and not parts.has_loops:
            # A backbone that is already stored as float16 or int8 is used as it is.
            for role in ("predict", "step", *(() if options.reduced or not parts.prefix else ("prefix",))):
                write_float16(path_of(folder, role), path_of(folder, f"half_{role}"))
        initial = np.concatenate([values.reshape(-1) for values in trained.values()])
        path_of(folder, TRAINABLE).write_bytes(initial.astype("<f4").tobytes())
        if base.tokenizer is not None:
            shutil.copyfile(base.tokenizer, path_of(folder, TOKENIZER))
        files = describe_files(folder)
        probabilities = {"activation": model.form.activation, "loss_of_logits": takes_logits(base.loss)}
        draft = ArtifactManifest(
            version=1,
            name=f"{base.name} {options.mode}"[:MAX_NAME_LENGTH],
            kind=base.kind,
            mode=options.mode,
            model=spec.model_copy(update={"licence": options.licence or spec.licence}),
            inputs=(PIXELS, LABELS),
            outputs=(LOSS, LOGITS),
            label_smoothing=options.label_smoothing,
            optimizer=_optimizer_spec(options),
            trainable=_layout(trained),
            trainable_count=len(initial),
            files=files,
            engines=_engine_roles(files),
            prefix=backbone,
            step=step,
            memory=estimate_memory(parts),
            base={
                "name": base.name,
                **describe_norms(parts),
                **(probabilities if model.form.activation else {}),
                **{name: value for name, value in base.about.items() if value not in (None, {})},
            },
            build=BuildInfo(
                command=command,
                seed=options.seed,
                versions=_versions(),
                max_gradient_error=0.0,
                max_logit_error=0.0,
                fixed_norms=max(0, count_fixed_norms(model) - len(parts.statistics) // 2) or None,
                dropouts=count_dropouts(base.module) or None,
            ),
        )
        stage("comparing with torch")
        errors, weak_spots = _check_against_torch(draft, folder, model, inputs, loss, options)
        about = {**draft.base, "weak_spots": weak_spots} if weak_spots else draft.base
        manifest = draft.model_copy(update={"build": draft.build.model_copy(update=errors), "base": about})
        if STEP_HALF in manifest.engines and "half_update_error" not in errors:
            manifest = _remove_float16(manifest, folder)
        if step and options.reduced:
            stage(f"comparing {options.reduced} with float32")
            exact, small = _open_engine(manifest, folder, STEP), _open_engine(manifest, folder, STEP, exact=False)
            for engine in (exact, small):
                engine.begin(initial, None)
            examples = _random_examples(spec, options.seed, _COMPARED_EXAMPLES)
            difference = compare_reduced(exact, small, options.reduced, examples)
            manifest = manifest.model_copy(update={"step": step.model_copy(update={"reduced": difference})})
        (folder / MANIFEST_NAME).write_text(manifest.model_dump_json(indent=1) + "\n", encoding="utf-8")
    return manifest


def _size_note(parts: SplitModel) -> str:
    """Return a warning for a model whose step takes long to write, such as one with a Python loop over time steps."""
    count = sum(node.op == "call_function" for node in parts.trained.graph.nodes)
    cells = any(isinstance(module, torch.nn.RNNCellBase) for module in parts.model.modules())
    if count < _MANY_OPERATORS and not cells:
        return ""
    advice = "; nn.LSTM, nn.GRU and nn.RNN are faster to build than a loop over cells" if cells else ""
    return f": {count:,} operators, which can take minutes{advice}"


def _random_examples(spec: ModelFacts, seed: int, count: int) -> NDArray[np.float32]:
    """Return random inputs for the model: token ids for text, otherwise normally distributed values."""
    generator, shape = np.random.default_rng(seed), (count, *spec.input_shape)
    if isinstance(spec, TextClassifierSpec):
        ids = generator.integers(0, spec.vocabulary, shape)
        lengths = generator.integers(1, spec.tokens + 1, (count, 1))
        return np.where(np.arange(spec.tokens) < lengths, ids, spec.padding).astype(np.float32)
    if isinstance(spec, TextSpec):
        return generator.integers(0, len(spec.classes), shape).astype(np.float32)
    return generator.standard_normal(shape, dtype=np.float32)


def _check_against_torch(
    manifest: ArtifactManifest,
    folder: Path,
    model: TrainableModel,
    inputs: NDArray[np.float32],
    loss: Loss,
    options: BuildOptions,
) -> tuple[dict[str, float], list[str]]:
    """Run each engine's files and compare the results with torch.

    Return the largest differences, by the names of the fields in ``BuildInfo``, and the result of `find_weak_spots`.
    `half_update_error` is missing if there are no files for float16, or they fail the comparison. Raises SelfCheckError
    when the files for float32 fail it.
    """
    errors: dict[str, float] = {}
    weak_spots: list[str] = []
    if ORT_TRAINING in manifest.engines:
        named = dict(model.plain_parameters())
        errors = check_training_files(manifest, artifact_paths(manifest, folder), model, named, options)
    if STEP in manifest.engines:
        order = [tensor.name for tensor in manifest.trainable]
        steps = TorchSteps(model, order, loss, options, inputs)
        engine = _open_engine(manifest, folder, STEP)
        features = engine.features(inputs)
        check_first_step(engine, steps, features)
        step = check_parity(engine, steps, features)
        weak_spots = find_weak_spots(engine, steps, inputs)
        errors["max_logit_error"] = max(errors.get("max_logit_error", 0.0), step.outputs)
        errors |= {"max_loss_error": step.loss, "max_update_error": step.update}
        # Values of some models exceed the range of float16. Their artifacts have no files for float16.
        with suppress(SelfCheckError, EngineError):
            if STEP_HALF in manifest.engines:
                engine = _open_engine(manifest, folder, STEP_HALF)
                if "half_prefix" in manifest.files:
                    features = engine.features(inputs)
                check_first_step(engine, steps, features)
                errors["half_update_error"] = check_parity(engine, steps, features, tolerance=FLOAT16_TOLERANCE).update
    return errors, weak_spots


def _open_engine(manifest: ArtifactManifest, folder: Path, engine: str, *, exact: bool = True) -> StepEngine:
    """Open the files of an engine. With `exact`, use the float32 backbone if its own is stored as float16 or int8."""
    files = {role.removeprefix("half_"): path_of(folder, role) for role in manifest.engines[engine]}
    if exact and "exact_prefix" in manifest.files:
        files["prefix"] = path_of(folder, "exact_prefix")
    # Use all cores, because the frozen layers of large models take seconds.
    return StepEngine(manifest, files, threads=os.cpu_count() or 1)


def _remove_float16(manifest: ArtifactManifest, folder: Path) -> ArtifactManifest:
    """Delete the files for float16 and return the manifest without them."""
    removed = [role for role in manifest.files if role.startswith("half_")]
    for role in removed:
        path_of(folder, role).unlink()
    files = {role: file for role, file in manifest.files.items() if role not in removed}
    return manifest.model_copy(update={"files": files, "engines": _engine_roles(files)})


def _engine_roles(files: Mapping[str, Any]) -> dict[str, tuple[str, ...]]:
    """Return the keys in `files` of the files that each engine opens. Engines with a missing file are left out."""
    step = tuple(role for role in ("prefix", "predict", "step", "weights") if role in files)
    half = tuple(f"half_{role}" if f"half_{role}" in files else role for role in step) if "half_step" in files else ()
    vit = (VIT_PREFIX, *(role for role in step if role != "prefix"))
    engines = {ORT_TRAINING: training_roles(split="prefix_model" in files), STEP: step, STEP_HALF: half, STEP_VIT: vit}
    return {engine: roles for engine, roles in engines.items() if roles and files.keys() >= set(roles)}


def _optimizer_spec(options: BuildOptions) -> OptimizerFacts:
    return OptimizerFacts(
        kind=options.optimizer,
        stateless=options.optimizer == "sgd",
        learning_rate=options.learning_rate,
        learning_rate_initializer=LEARNING_RATE_INITIALIZER,
        weight_decay=options.weight_decay,
        clip_norm=options.clip_norm,
        proximal=options.proximal,
    )


def _versions() -> dict[str, str]:
    versions = {}
    for name in _RECORDED_PACKAGES:
        # Only one of the two onnxruntime packages is installed.
        with suppress(PackageNotFoundError):
            versions[name] = version(name)
    return versions


def _layout(tensors: Mapping[str, NDArray[np.float32]]) -> tuple[TrainableTensor, ...]:
    layout, offset = [], 0
    for name, values in tensors.items():
        layout.append(TrainableTensor(name=name, shape=values.shape, offset=offset))
        offset += values.size
    return tuple(layout)


def _check_module(module: torch.nn.Module) -> None:
    """Raise ExportError unless the module has initialised parameters."""
    parameters = dict(module.named_parameters())
    if not parameters:
        raise ExportError(f"{type(module).__name__} has no parameters, so there is nothing to train")
    lazy = [name for name, parameter in parameters.items() if torch.nn.parameter.is_lazy(parameter)]
    if lazy:
        raise ExportError(
            f"{lazy[0]} is a lazy parameter, which has no shape before the first forward pass",
            hint="call the module on an example before you return it, or use layers with fixed sizes",
        )


def check_outputs(model: torch.nn.Module, example: torch.Tensor, spec: ModelFacts) -> None:
    """Raise ExportError unless the model returns logits [n, classes], or [n, tokens, classes] for text.

    A model that estimates a quantity must return one value for each example, [n, 1] or [n].
    """
    call = f"{spec.architecture}, called with a batch of shape {list(example.shape)},"
    outputs, returned = _run_forward(model, example, call)
    if not isinstance(outputs, torch.Tensor):
        keys = f" with the keys {', '.join(map(str, outputs))}" if isinstance(outputs, Mapping) else ""
        raise ExportError(
            f"{call} returns a {returned}{keys}, and no logits",
            hint="return the logits as one tensor, as the first entry of a tuple, or under the name logits",
        )
    tensor = f"a {returned} that starts with a tensor" if returned in ("tuple", "list") else "a tensor"
    if quantity_in(spec):
        if outputs.shape not in ((len(example), 1), (len(example),)):
            raise ExportError(
                f"{call} returns {tensor} of shape {list(outputs.shape)}, but the labels are quantities, for which a "
                f"model returns one value: {[len(example), 1]}",
                hint="end the model with a layer of one output, such as torch.nn.Linear(64, 1)",
            )
        return
    classes = len(spec.classes)
    positions = [spec.tokens] if isinstance(spec, TextSpec) else []
    expected = [len(example), *positions, classes]
    if positions and list(outputs.shape) == [len(example), classes]:
        raise ExportError(
            f"{call} returns {list(outputs.shape)}, the logits of one position only; "
            f"a text model returns logits for every position, {expected}",
            hint="return the logits of all positions, without selecting the last one, as [:, -1] does",
        )
    if list(outputs.shape) != expected:
        raise ExportError(
            f"{call} returns {tensor} of shape {list(outputs.shape)}, but {classes} classes need {expected}",
            hint="return one value for each class of the model, or of --labels",
        )


def _run_forward(model: torch.nn.Module, example: torch.Tensor, call: str) -> tuple[object, str]:
    """Return the model's outputs, and the name of the type that the user's module returns.

    `TrainableModel` selects the logits among them. Raises ExportError when the model fails.
    """
    types: list[str] = []
    module = model.wrapped if isinstance(model, TrainableModel) else model
    hook = module.register_forward_hook(lambda module, inputs, outputs: types.append(type(outputs).__name__))
    try:
        with torch.no_grad():
            return model(example), types[-1]
    except Exception as error:
        raise forward_error(f"{call} fails", error) from error
    finally:
        hook.remove()
