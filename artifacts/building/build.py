"""Build training artifacts from a torch model: a folder of ONNX graphs, with which clients train without torch."""

from __future__ import annotations

import shutil
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any, Protocol

import numpy as np
import torch
from numpy.typing import NDArray

from fedbus.artifacts.building.facts import engine_roles, optimizer_facts, package_versions
from fedbus.artifacts.building.folder import FILES, describe_files, path_of, staging, write_manifest
from fedbus.artifacts.building.frozen_body import remembering_body
from fedbus.artifacts.building.losses import Loss, cross_entropy, prepare_loss
from fedbus.artifacts.building.model_checks import check_module, check_outputs
from fedbus.artifacts.building.outputs import takes_logits
from fedbus.artifacts.building.step.files import frozen_encoder, write_step
from fedbus.artifacts.building.step.float16 import write_float16
from fedbus.artifacts.building.step.memory import estimate_memory
from fedbus.artifacts.building.step.model_parts import SplitModel, describe_norms, split_model
from fedbus.artifacts.building.step.parity_check import MaskedGradientError
from fedbus.artifacts.building.trainable_model import TrainableModel, count_dropouts, count_fixed_norms
from fedbus.artifacts.building.verification import Verification, check_against_torch, check_reduced_backbone
from fedbus.artifacts.encoders.encoder import Encoder
from fedbus.artifacts.encoders.panels import describe_encoder, panel_tensors, role_of_panels
from fedbus.artifacts.graph_names import LABELS, LOGITS, LOSS, PIXELS
from fedbus.artifacts.manifest import (
    ENCODER_KEY,
    ENCODER_PREFIX,
    MAX_NAME_LENGTH,
    STEP,
    STEP_HALF,
    TOKENIZER,
    TRAINABLE,
    ArtifactManifest,
    BuildInfo,
    StepSpec,
    TrainableTensor,
)
from fedbus.artifacts.model_specs import ModelFacts, TextClassifierSpec, TextSpec, target_scale_in
from fedbus.artifacts.options import BuildOptions, check_options, options_for
from fedbus.artifacts.ort_training.building.files import wants_training_files, write_training_files
from fedbus.artifacts.progress import Stage, repeating
from fedbus.artifacts.regression_targets import standardised_levels
from fedbus.artifacts.tensor_files import write_tensors
from fedbus.artifacts.train_mode import parse_mode

# Number of random examples for the comparison with torch. The largest batch in `TorchSteps` has this size.
_PARITY_EXAMPLES = 5
# Number of random examples on which a float16 or int8 backbone is compared with the float32 one.
_COMPARED_EXAMPLES = 32
# Number of parameters from which on that comparison would take seconds. It then reuses the examples of the comparison
# with torch. Such a model has so many features that a few examples measure their error well.
_MANY_PARAMETERS = 20_000_000
_PROGRESS = "building the model"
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
        stage: called with a line of progress at the start, and then every few seconds from another thread.

    Raises:
        TrainModeError: the training mode is unknown or does not fit the model.
        ExportError: an option is out of range, the model cannot be exported, or the target is unsuitable.
        OutputTakenError: the target has a foreign or an edited file with the name of an artifact file.
        ClassNamesError: a class name is too long.
        SelfCheckError: the exported files compute other results than torch, or results are not finite.
    """
    with repeating(stage) as progress:
        progress(_PROGRESS)
        try:
            return _build(base, options, directory, command, progress)
        except MaskedGradientError:
            # The fast gradient of a ReLU has turned an infinity into NaN, so build again with the exact one.
            return _build(base, replace(options, exact_masks=True), directory, command, progress)


def _build(base: Buildable, options: BuildOptions, directory: Path, command: str, stage: Stage) -> ArtifactManifest:
    """Make one attempt at `build_artifacts`."""
    # 1. Copy the model, select its trained parameters, and check what it returns.
    mode = parse_mode(options.mode)
    check_options(options)
    check_module(base.module)
    # `declared` and `spec` both describe the model's inputs and classes. The inputs are needed first, to try the model.
    # Only `spec` has the true number of parameters, because LoRA adds some to the copy.
    placeholder_count = 1
    declared = base.describe(placeholder_count)
    inputs = _random_examples(declared, options.seed, _PARITY_EXAMPLES)
    example = torch.from_numpy(inputs[:2])
    takes_tokens = isinstance(declared, TextSpec | TextClassifierSpec)
    model = TrainableModel(base.module, mode, seed=options.seed, tokens=takes_tokens, example=example).eval()
    spec = base.describe(sum(parameter.numel() for _, parameter in model.plain_parameters()))
    target_scale = target_scale_in(spec)
    trained = {name: value.detach().numpy() for name, value in model.plain_parameters() if value.requires_grad}
    with remembering_body(model, trained):
        if target_scale is None:
            model.read_form(example, len(spec.classes))
        check_outputs(model, example, spec)
    options = options_for(spec, options)
    if target_scale is not None:
        # Engines expect one output for each class.
        model.compare_with(torch.from_numpy(standardised_levels(spec.classes, target_scale)))

    with staging(directory) as folder:
        # 2. Write the files for onnxruntime's training build. They come first, because that build decides in which
        # order the trained parameters are stored. The files of the other engines use the same order.
        # These files exist only for vision transformers. `backbone` describes the frozen layers in them.
        backbone = None
        if wants_training_files(base.module, options, base.loss):
            paths = {role: path_of(folder, role) for role in FILES}
            trained, backbone = write_training_files(paths, model, dict(model.plain_parameters()), example, options)

        # 3. Write the files of the other engines.
        parts = split_model(model, list(trained), example)
        if parts.statistics:
            # Running statistics are averaged like weights, so they count as trained parameters.
            trained |= {name: value.numpy() for name, value in parts.statistics.items()}
            spec = base.describe(spec.parameters_total + sum(value.numel() for value in parts.statistics.values()))
        loss: Loss = cross_entropy
        if base.loss is not None:
            loss = prepare_loss(base.loss, parts.outputs, smoothing=options.label_smoothing, form=model.form)
        if note := _size_note(parts):
            stage(_PROGRESS + note)
        encoder = frozen_encoder(parts, base.about.get("config") or {}) if options.reduced == "int8" else None
        step = _write_step_engines(folder, encoder, parts, loss, options)
        initial = np.concatenate([values.reshape(-1) for values in trained.values()])
        path_of(folder, TRAINABLE).write_bytes(initial.astype("<f4").tobytes())
        if base.tokenizer is not None:
            shutil.copyfile(base.tokenizer, path_of(folder, TOKENIZER))

        # 4. Describe the files.
        files = describe_files(folder)
        origin = _origin(base, parts)
        if encoder and ENCODER_PREFIX in files:
            origin[ENCODER_KEY] = describe_encoder(encoder)
        draft = ArtifactManifest(
            version=1,
            name=f"{base.name} {options.mode}"[:MAX_NAME_LENGTH],
            kind=base.kind,
            mode=options.mode,
            model=spec.model_copy(update={"licence": options.licence or spec.licence}),
            # These are the names of the graph's inputs and outputs, even if the examples are not images.
            inputs=(PIXELS, LABELS),
            outputs=(LOSS, LOGITS),
            label_smoothing=options.label_smoothing,
            optimizer=optimizer_facts(options),
            trainable=_layout(trained),
            trainable_count=len(initial),
            files=files,
            engines=engine_roles(files),
            prefix=backbone,
            step=step,
            memory=estimate_memory(parts),
            base=origin,
            build=_build_info(base, parts, options, command),
        )

        # 5. Compare the files with torch, and record the differences.
        verification = check_against_torch(draft, folder, model, inputs, loss, options)
        manifest = _with_verification(draft, verification)
        if STEP_HALF in manifest.engines and not verification.float16_works:
            manifest = _remove_float16(manifest, folder)
        if step and options.reduced:
            assert verification.exact is not None
            if spec.parameters_total < _MANY_PARAMETERS:
                inputs = _random_examples(spec, options.seed, _COMPARED_EXAMPLES)
            difference = check_reduced_backbone(verification.exact, folder, options.reduced, initial, inputs)
            step = step.model_copy(update={"reduced": difference})
            manifest = manifest.model_copy(update={"step": step})
        write_manifest(folder, manifest)
    return manifest


def _write_step_engines(
    folder: Path, encoder: Encoder | None, parts: SplitModel, loss: Loss, options: BuildOptions
) -> StepSpec | None:
    """Write the files of the engine `step`, if the options ask for it, and of its variants that suit the model."""
    step = write_step(folder, parts, loss, options, encoder) if STEP in options.engines else None
    if step and encoder and (panels := role_of_panels(encoder)):
        write_tensors(path_of(folder, panels), panel_tensors(encoder))
    # Float16 only pays on GPUs. onnxruntime-web runs the loops of recurrent layers on the CPU.
    if step and STEP_HALF in options.engines and not parts.has_loops:
        roles = ["predict", "step"]
        # A backbone that is already stored as float16 or int8 is used as it is.
        if parts.prefix and not options.reduced:
            roles.append("prefix")
        for role in roles:
            write_float16(path_of(folder, role), path_of(folder, f"half_{role}"))
    return step


def _origin(base: Buildable, parts: SplitModel) -> dict[str, Any]:
    """Return the manifest's field `base`, which has free-form facts about the model."""
    origin = {"name": base.name, **describe_norms(parts)}
    if activation := parts.model.form.activation:
        origin |= {"activation": activation, "loss_of_logits": takes_logits(base.loss)}
    return origin | {name: value for name, value in base.about.items() if value not in (None, {})}


def _build_info(base: Buildable, parts: SplitModel, options: BuildOptions, command: str) -> BuildInfo:
    """Describe the build, still without its differences from torch. Counts of zero are left out."""
    # Each trained batch norm has two statistics, its mean and its variance.
    trained_norms = len(parts.statistics) // 2
    fixed_norms = max(0, count_fixed_norms(parts.model) - trained_norms)
    return BuildInfo(
        command=command,
        seed=options.seed,
        versions=package_versions(("torch", "transformers", "peft")),
        max_gradient_error=0.0,
        max_logit_error=0.0,
        fixed_norms=fixed_norms or None,
        dropouts=count_dropouts(base.module) or None,
    )


def _with_verification(draft: ArtifactManifest, verification: Verification) -> ArtifactManifest:
    """Add the measured differences from torch, and `weak_spots`: warnings on unusual batches that break training."""
    origin: dict[str, Any] = dict(draft.base)
    if verification.weak_spots:
        origin["weak_spots"] = verification.weak_spots
    build = draft.build.model_copy(update=verification.errors)
    return draft.model_copy(update={"build": build, "base": origin})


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
    generator = np.random.default_rng(seed)
    shape = (count, *spec.input_shape)
    if isinstance(spec, TextClassifierSpec):
        # Texts to classify differ in length, so each ends with a random amount of padding.
        ids = generator.integers(0, spec.vocabulary, shape)
        lengths = generator.integers(1, spec.tokens + 1, (count, 1))
        return np.where(np.arange(spec.tokens) < lengths, ids, spec.padding).astype(np.float32)
    if isinstance(spec, TextSpec):
        # The classes of a language model are the tokens of its vocabulary.
        return generator.integers(0, len(spec.classes), shape).astype(np.float32)
    return generator.standard_normal(shape, dtype=np.float32)


def _remove_float16(manifest: ArtifactManifest, folder: Path) -> ArtifactManifest:
    """Delete the files for float16 and return the manifest without them."""
    removed = [role for role in manifest.files if role.startswith("half_")]
    for role in removed:
        path_of(folder, role).unlink()
    files = {role: file for role, file in manifest.files.items() if role not in removed}
    return manifest.model_copy(update={"files": files, "engines": engine_roles(files)})


def _layout(tensors: Mapping[str, NDArray[np.float32]]) -> tuple[TrainableTensor, ...]:
    """Return the position of each tensor in the flat vector of trained parameters."""
    layout = []
    offset = 0
    for name, values in tensors.items():
        layout.append(TrainableTensor(name=name, shape=values.shape, offset=offset))
        offset += values.size
    return tuple(layout)
