"""Describe training artifacts for ``fedbus artifacts build`` and ``show``."""

from __future__ import annotations

from pathlib import Path

from rich.table import Table

from fedbus.artifacts.example_form import form_of
from fedbus.artifacts.manifest import (
    FROM_NAMES_KEY,
    ORT_TRAINING,
    STEP,
    STEP_ENCODER,
    STEP_HALF,
    STEP_VIT,
    ArtifactManifest,
    BuildInfo,
)
from fedbus.artifacts.model_input import pixels_warning
from fedbus.artifacts.model_specs import ModelFacts, target_scale_in
from fedbus.cli.shared.console import console
from fedbus.data.class_names import as_given
from fedbus.data.wording import first_of, number_of

_ONNXRUNTIME_BUILDS = {
    ORT_TRAINING: "training build (1.19)",
    STEP: "standard builds (native, WebAssembly, WebGPU)",
    STEP_HALF: "WebGPU in float16",
    STEP_VIT: "WebAssembly with fedbus's kernels for the backbone",
    STEP_ENCODER: "WebAssembly with fedbus's kernels for the backbone",
}
"""Builds of onnxruntime that can train with the artifacts, by engine."""
_SHOWN_NAMES = 4
"""Number of parameters or layers that fit into a line."""


def print_manifest(manifest: ArtifactManifest, directory: Path) -> None:
    """Print a row for each property of the artifacts, and for each of their files."""
    table = Table(box=None, show_header=False, title=f"{manifest.name} in {directory}", title_justify="left")
    for name, value in (_main_rows(manifest) | _remark_rows(manifest)).items():
        table.add_row(name, value)
    for role, file in manifest.files.items():
        table.add_row(role, f"{file.size:,} bytes, {file.sha256[:16]}…")
    console.print(table, soft_wrap=True)


def _main_rows(manifest: ArtifactManifest) -> dict[str, str]:
    model = manifest.model
    optimizer = manifest.optimizer
    return {
        "model": f"{model.architecture}, takes {form_of(model)}, licence: {model.licence}",
        **_labels_row(model),
        "trains": f"{manifest.mode}: {manifest.trainable_count:,} of {model.parameters_total:,} parameters"
        f"{_describe_trained(manifest)}",
        "update": f"{manifest.trainable_count * 4:,} bytes",
        "optimizer": f"{optimizer.kind}, rate {optimizer.learning_rate}, decay {optimizer.weight_decay}, "
        f"clipping {optimizer.clip_norm or 'off'}, proximal term {optimizer.proximal or 'off'}, "
        f"label smoothing {manifest.label_smoothing}",
        "vs PyTorch": _describe_agreement(manifest.build),
        **_reduced_row(manifest),
        "engines": f"onnxruntime's {', '.join(_ONNXRUNTIME_BUILDS.get(name, name) for name in manifest.engines)}",
    }


def _remark_rows(manifest: ArtifactManifest) -> dict[str, str]:
    """Return a row for each way in which the artifacts may surprise the author of the model."""
    rows = {}
    # This note exists if the model ends in an activation such as softmax, and so returns no logits.
    if activation := manifest.base.get("activation"):
        loss = "training uses" if manifest.base.get("loss_of_logits") else "its loss gets them, and predictions use"
        rows["outputs"] = f"the model returns probabilities; {loss} the logits before the {activation}"
    # This note tells whether the weights of a new head were derived from the names of the classes.
    if (is_named := manifest.base.get(FROM_NAMES_KEY)) is not None:
        rows["new head"] = "starts from the class names" if is_named else "random, because the class names mean nothing"
    spots = manifest.base.get("weak_spots")
    if isinstance(spots, list):
        rows["warning"] = "; ".join(map(str, spots))
    if assumed := pixels_warning(manifest):
        rows["pixels"] = assumed
    if norms := _describe_batch_norms(manifest):
        rows["batch norm"] = norms
    if dropouts := manifest.build.dropouts:
        rows["dropout"] = f"off in {number_of(dropouts, 'layers')}, so that a repeated task gives the same update"
    classes = manifest.model.classes
    # Classes with the same name were numbered, as in "crane (134)".
    renamed = [name for name, original in zip(classes, as_given(classes), strict=True) if name != original]
    if renamed:
        rows["renamed"] = f"{first_of(renamed, 6)}: classes with the same name"
    return rows


def _describe_trained(manifest: ArtifactManifest) -> str:
    """Return the names of the trained parameters, or of their layers if there are many. Empty if all are trained."""
    if manifest.trainable_count == manifest.model.parameters_total:
        return ""
    names = [tensor.name for tensor in manifest.trainable]
    if len(names) > _SHOWN_NAMES:
        names = list(dict.fromkeys(name.rpartition(".")[0] or name for name in names))
    if len(names) > _SHOWN_NAMES:
        # Shorten the middle and keep the last name, which shows whether the head is trained.
        names[_SHOWN_NAMES - 1 : -1] = ["…"]
    return f": {', '.join(names)}"


def _describe_batch_norms(manifest: ArtifactManifest) -> str:
    """Return where the means and variances of the model's batch norms come from, or "" if it has none."""
    # A batch norm that trains has its running mean among the trainable tensors. The others are fixed, and the fixed
    # ones include the untrained ones.
    measured = sum(tensor.name.endswith("running_mean") for tensor in manifest.trainable)
    recorded = manifest.base.get("untrained_norms")
    untrained = recorded if isinstance(recorded, int) else 0
    layers = {
        "means and variances are measured on each batch, and averaged": measured,
        "means and variances stay those of the model": (manifest.build.fixed_norms or 0) - untrained,
        "frozen and never saw an example, so they normalise nothing (use --train full)": untrained,
    }
    return "; ".join(f"in {number_of(count, 'layers')}: {text}" for text, count in layers.items() if count > 0)


def _labels_row(model: ModelFacts) -> dict[str, str]:
    """Return a row with the classes. Those of a regression model are its ascending levels."""
    if target_scale_in(model):
        return {"estimates": f"a number, for labels from {model.classes[0]} to {model.classes[-1]}"}
    return {"classes": f"{len(model.classes)}: {first_of(model.classes, 5)}"}


def _reduced_row(manifest: ArtifactManifest) -> dict[str, str]:
    """Return a row about the frozen layers if they are not stored as float32."""
    reduced = manifest.step.reduced if manifest.step else None
    if reduced is None:
        return {}
    same = f"{reduced.same_predictions:.0%} of predictions on random inputs unchanged"
    return {"backbone": f"{reduced.stored}, activations within {reduced.features_error:.1e} of float32, {same}"}


def _describe_agreement(build: BuildInfo) -> str:
    """Return the largest differences between the artifacts and PyTorch."""
    if "torch" not in build.versions:
        return "not compared, because the build did not need PyTorch"
    errors_by_name = {
        "outputs": build.max_logit_error,
        "gradients": build.max_gradient_error,
        "loss": build.max_loss_error,
        "three steps": build.max_update_error,
    }
    differences = [f"{name} within {error:.1e}" for name, error in errors_by_name.items() if error]
    return ", ".join(differences) or "no difference"
