"""``fedbus artifacts``: build training artifacts from a PyTorch model, and show the contents of a folder."""

from __future__ import annotations

import inspect
import shlex
import sys
from collections.abc import Callable, Mapping
from dataclasses import replace
from inspect import Parameter
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any, get_args, get_type_hints

import typer
from rich.table import Table

from fedbus.agents.core.schemas.counting import number_of
from fedbus.agents.runtime.machine import cache_folder
from fedbus.agents.tools.cli.console import console, errors
from fedbus.agents.tools.cli.progress_bar import stages
from fedbus.artifacts.errors import ExportError
from fedbus.artifacts.manifest import (
    FROM_NAMES_KEY,
    ORT_TRAINING,
    STEP,
    STEP_HALF,
    STEP_VIT,
    ArtifactManifest,
    BuildInfo,
    load_manifest,
)
from fedbus.artifacts.missing_packages import missing_package_error
from fedbus.artifacts.model_input import form_of, pixels_warning, quantity_of
from fedbus.artifacts.model_specs import ModelFacts, quantity_in
from fedbus.artifacts.options import FEW_PHOTOS_MODEL, BuildFlag, BuildOptions, parse_mode
from fedbus.artifacts.progress import Stage
from fedbus.artifacts.suggested_build import describe_suggested
from fedbus.data.class_descriptions import read_classes
from fedbus.data.class_names import as_given
from fedbus.data.sites.schema_files import described_by, is_schema
from fedbus.data.wording import first_of

if TYPE_CHECKING:
    from fedbus.artifacts.building.build import Buildable

app = typer.Typer(
    help="Build and inspect training artifacts, the form of a model that clients train.", no_args_is_help=True
)
_ONNXRUNTIME_BUILDS = {
    ORT_TRAINING: "training build (1.19)",
    STEP: "standard builds (native, WebAssembly, WebGPU)",
    STEP_HALF: "WebGPU in float16",
    STEP_VIT: "WebAssembly with fedbus's kernels for the frozen layers",
}
"""Builds of onnxruntime that can train with the artifacts, by engine."""
_SHOWN_NAMES = 4
"""Number of parameters or layers that fit into a line."""
DEFAULT_WINDOW = 64
"""Default context length of a language model in tokens."""


def _with_build_options(command: Callable[..., None]) -> Callable[..., None]:
    """Give a command an option for each setting in `BuildOptions` that declares one. It gets them as `**settings`."""
    *parameters, _ = inspect.signature(command, eval_str=True).parameters.values()
    for name, hint in get_type_hints(BuildOptions, include_extras=True).items():
        match get_args(hint):
            case (values, BuildFlag() as option):
                declared = typer.Option(f"--{name.replace('_', '-')}", help=option.help, min=option.least)
                default = None if option.suggested else getattr(BuildOptions, name)
                annotation: Any = Annotated[values | None, declared]
                parameters.append(Parameter(name, Parameter.KEYWORD_ONLY, default=default, annotation=annotation))
    command.__signature__ = inspect.Signature(parameters)  # type: ignore[attr-defined]
    command.__annotations__ = {parameter.name: parameter.annotation for parameter in parameters}
    return command


@app.command()
@_with_build_options
def build(
    directory: Annotated[Path, typer.Option("--out", "-o", help="Folder for the artifacts.")],
    model: Annotated[
        str | None,
        typer.Option(
            "--model",
            help="Image classifier, text encoder or language model: a name on the Hugging Face hub, a folder that "
            "save_pretrained, a Trainer or PEFT wrote, or FILE.py:FUNCTION, which returns a fedbus.Model. Default: a "
            "small model that suits --data.",
        ),
    ] = None,
    data: Annotated[
        Path | None,
        typer.Option(
            "--data", help="Dataset folder, or schema.json of sites. Without --model, fedbus suggests one.", exists=True
        ),
    ] = None,
    train: Annotated[
        str | None,
        typer.Option(
            "--train",
            help="Parameters to train: head, head-weight, last-K (the last K layers), lora:R (LoRA of rank R), full, "
            "or a pattern of parameter names such as '*.bias'. Default for a suggested model: full.",
        ),
    ] = None,
    labels: Annotated[
        Path | None,
        typer.Option(
            "--labels",
            help="File with class names, or dataset folder. A Hugging Face classifier with other classes gets a "
            "new head, a fedbus.Model only the names. Language models ignore them. A head for texts starts from the "
            "names, or from a CSV file with the columns name and description. Default: those of --data.",
            exists=True,
        ),
    ] = None,
    window: Annotated[
        int | None,
        typer.Option(
            min=1,
            help="Context length of a language model in tokens, or length of the texts to classify. Default: "
            f"{DEFAULT_WINDOW}, or the length of the texts in --labels.",
        ),
    ] = None,
    **settings: Any,
) -> None:
    """Build training artifacts from a model, and check them against PyTorch."""
    if model is None and data is None:
        raise typer.BadParameter("name a model, or pass --data for a suggested one", param_hint="'--model'")
    if model is None and labels is not None:
        raise typer.BadParameter("a suggested model has the labels of --data", param_hint="'--labels'")
    if model is not None and train is None:
        raise typer.BadParameter("say which parameters to train, such as full or head", param_hint="'--train'")
    try:
        from fedbus.artifacts.building.build import build_artifacts
        from fedbus.artifacts.sources.suggested_models import suggest_model
    except ModuleNotFoundError as error:
        raise missing_package_error(error) from error
    given = {name: value for name, value in settings.items() if value is not None}
    base: Buildable
    if model is not None:
        options = BuildOptions(train or "full", **given)
        with stages() as stage:
            base = _load_model(model, labels or data, window, options, stage)
    else:
        assert data is not None
        base = suggested = suggest_model(described_by(data), seed=given["seed"])
        if given.get("optimizer", suggested.options.optimizer) != suggested.options.optimizer:
            # A decay that suits AdamW would outweigh the much smaller steps of SGD.
            given.setdefault("weight_decay", 0.0)
        options = replace(suggested.options, mode=train or suggested.options.mode, **given)
    command = f"fedbus {shlex.join(sys.argv[1:])}"
    with stages() as stage:
        manifest = build_artifacts(base, options, directory, command=command, stage=stage)
    _print_manifest(manifest, directory)
    if model is None and data is not None:
        for line in describe_suggested(manifest, data, directory):
            console.print(line, soft_wrap=True)


def _load_model(model: str, labels: Path | None, window: int | None, options: BuildOptions, stage: Stage) -> Buildable:
    """Load the model to build from. Only Hugging Face models need transformers, which takes seconds to import.

    `labels` is a file with class names, or a dataset.
    """
    from fedbus.artifacts.sources.model_file import is_function, load_function

    classes, quantity, examples = None, None, None
    descriptions: Mapping[str, str] = {}
    if labels is not None and (labels.is_dir() or is_schema(labels)):
        dataset = described_by(labels)
        classes, quantity, examples = dataset.classes, quantity_of(dataset), dataset.form
        window = window or (dataset.tokens if dataset.vocabulary else None)
    elif labels is not None:
        described = read_classes(labels)
        classes, descriptions = described.names, described.descriptions
    if is_function(model):
        return load_function(model, classes=classes, quantity=quantity, examples=examples, seed=options.seed)
    try:
        from fedbus.artifacts.sources.image_classifier import load_base
        from fedbus.artifacts.sources.mobilenet import load_mobilenet
        from fedbus.artifacts.sources.saved_models import prepare_model_folder
        from fedbus.artifacts.sources.text_models import (
            is_language_model,
            is_text_classifier,
            load_language_model,
            load_text_classifier,
        )
    except ModuleNotFoundError as error:
        raise missing_package_error(error) from error
    if model == FEW_PHOTOS_MODEL and quantity is None:
        return load_mobilenet(classes, stage=stage)
    model = prepare_model_folder(
        model, cache_folder(), report=lambda line: errors.print(line, markup=False, soft_wrap=True)
    )
    if quantity is None and is_text_classifier(model):
        frozen = parse_mode(options.mode).kind.startswith("head")
        return load_text_classifier(
            model, classes=classes, descriptions=descriptions, tokens=window, frozen=frozen, seed=options.seed
        )
    if is_language_model(model):
        if classes:
            errors.print(f"{model} predicts the next token and has no classes, so the class names have no effect")
        return load_language_model(model, tokens=window or DEFAULT_WINDOW)
    if quantity is not None:
        raise ExportError(
            f"{model} is a classifier, and the labels are quantities",
            hint="pass a function that returns a fedbus.Model, or leave out --model for a suggested one",
        )
    return load_base(model, classes=classes, seed=options.seed, stage=stage)


@app.command()
def show(directory: Annotated[Path, typer.Argument(help="Folder of the artifacts.")]) -> None:
    """Show the contents of an artifact folder, and check its files against their SHA-256 digests."""
    _print_manifest(load_manifest(directory), directory)


def _print_manifest(manifest: ArtifactManifest, directory: Path) -> None:
    model, optimizer = manifest.model, manifest.optimizer
    table = Table(box=None, show_header=False, title=f"{manifest.name} in {directory}", title_justify="left")
    rows = {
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
        "engines": f"onnxruntime's {', '.join(_ONNXRUNTIME_BUILDS.get(name, name) for name in manifest.offered)}",
    }
    if activation := manifest.base.get("activation"):
        loss = "training uses" if manifest.base.get("loss_of_logits") else "its loss gets them, and predictions use"
        rows["outputs"] = f"the model returns probabilities; {loss} the logits before the {activation}"
    if (is_named := manifest.base.get(FROM_NAMES_KEY)) is not None:
        rows["new head"] = "starts from the class names" if is_named else "random, because the class names mean nothing"
    if isinstance(spots := manifest.base.get("weak_spots"), list):
        rows["warning"] = "; ".join(map(str, spots))
    if assumed := pixels_warning(manifest):
        rows["pixels"] = assumed
    if norms := _describe_batch_norms(manifest):
        rows["batch norm"] = norms
    if dropouts := manifest.build.dropouts:
        rows["dropout"] = f"off in {number_of(dropouts, 'layers')}, so that a repeated task gives the same update"
    if shared := [
        name for name, original in zip(model.classes, as_given(model.classes), strict=True) if name != original
    ]:
        rows["renamed"] = f"{first_of(shared, 6)}: classes with the same name"
    for name, value in rows.items():
        table.add_row(name, value)
    for role, file in manifest.files.items():
        table.add_row(role, f"{file.size:,} bytes, {file.sha256[:16]}…")
    console.print(table, soft_wrap=True)


def _describe_trained(manifest: ArtifactManifest) -> str:
    """Return the names of the trained parameters, or of their layers if there are many. Empty if all are trained."""
    if manifest.trainable_count == manifest.model.parameters_total:
        return ""
    names = [tensor.name for tensor in manifest.trainable]
    if len(names) > _SHOWN_NAMES:
        names = list(dict.fromkeys(name.rpartition(".")[0] or name for name in names))
    if len(names) > _SHOWN_NAMES:
        # The last one shows whether the head is trained.
        names[_SHOWN_NAMES - 1 : -1] = ["…"]
    return f": {', '.join(names)}"


def _describe_batch_norms(manifest: ArtifactManifest) -> str:
    """Return where the means and variances of the model's batch norms come from, or "" if it has none."""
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
    if quantity_in(model):
        return {"estimates": f"a quantity, for labels from {model.classes[0]} to {model.classes[-1]}"}
    return {"classes": f"{len(model.classes)}: {first_of(model.classes, 5)}"}


def _reduced_row(manifest: ArtifactManifest) -> dict[str, str]:
    """Return a row about the frozen layers if they are not stored as float32."""
    if manifest.step is None or (reduced := manifest.step.reduced) is None:
        return {}
    same = f"{reduced.same_predictions:.0%} of predictions on random inputs unchanged"
    return {"frozen layers": f"{reduced.stored}, activations within {reduced.features_error:.1e} of float32, {same}"}


def _describe_agreement(build: BuildInfo) -> str:
    """Return the largest differences between the artifacts and PyTorch."""
    errors_by_name = {
        "outputs": build.max_logit_error,
        "gradients": build.max_gradient_error,
        "loss": build.max_loss_error,
        "three steps": build.max_update_error,
    }
    return ", ".join(f"{name} within {error:.1e}" for name, error in errors_by_name.items() if error) or "no difference"
