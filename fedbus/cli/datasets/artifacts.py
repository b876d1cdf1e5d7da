"""``fedbus artifacts``: build training artifacts from a PyTorch model, and show the contents of a folder.

The modules that build artifacts need torch, which is optional and loads slowly, so they are imported inside the
functions.
"""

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

from fedbus.agents.runtime.machine import cache_folder
from fedbus.artifacts.building.folder import check_artifact_outputs
from fedbus.artifacts.errors import ExportError
from fedbus.artifacts.label_scale import target_scale_of
from fedbus.artifacts.manifest import load_manifest
from fedbus.artifacts.missing_packages import missing_package_error
from fedbus.artifacts.options import FEW_PHOTOS_MODEL, BuildFlag, BuildOptions, is_function
from fedbus.artifacts.progress import Stage
from fedbus.artifacts.suggested_build import describe_suggested
from fedbus.artifacts.train_mode import parse_mode
from fedbus.cli.datasets.manifest_table import print_manifest
from fedbus.cli.shared.command_groups import claims
from fedbus.cli.shared.console import console, errors, print_progress
from fedbus.cli.shared.progress_bar import build_progress
from fedbus.data.class_descriptions import read_classes
from fedbus.data.sites.schema_files import described_by, is_schema

if TYPE_CHECKING:
    from fedbus.artifacts.building.build import Buildable


app = typer.Typer(
    help="Build and inspect training artifacts, the form of a model that clients train.", no_args_is_help=True
)
DEFAULT_WINDOW = 64
"""Default context length of a language model in tokens."""


def _with_build_options(command: Callable[..., None]) -> Callable[..., None]:
    """Give a command an option for each setting in `BuildOptions` that declares one. It gets them as `**settings`."""
    # The last parameter, `**settings`, is replaced by one for each field of the type `Annotated[T, BuildFlag(…)]`.
    *parameters, _ = inspect.signature(command, eval_str=True).parameters.values()
    for name, hint in get_type_hints(BuildOptions, include_extras=True).items():
        match get_args(hint):
            case (values, BuildFlag() as option):
                declared = typer.Option(f"--{name.replace('_', '-')}", help=option.help, min=option.least)
                # A suggested model brings its own default for some settings. None shows that the option was left out.
                default = None if option.suggested else getattr(BuildOptions, name)
                annotation: Any = Annotated[values | None, declared]
                parameters.append(Parameter(name, Parameter.KEYWORD_ONLY, default=default, annotation=annotation))
    # Typer builds the command line from the signature and the annotations.
    command.__signature__ = inspect.Signature(parameters)  # type: ignore[attr-defined]
    command.__annotations__ = {parameter.name: parameter.annotation for parameter in parameters}
    return command


@app.command()
@claims("directory")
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
    check_artifact_outputs(directory)
    try:
        from fedbus.artifacts.building.build import build_artifacts
        from fedbus.artifacts.sources.suggested_models import suggest_model
    except ModuleNotFoundError as error:
        for_hub = model is not None and not is_function(model)
        raise missing_package_error(error, for_hub=for_hub) from error
    # ``BuildOptions`` and a suggested model have their own defaults for the options that were left out.
    chosen = {name: value for name, value in settings.items() if value is not None}
    base: Buildable
    if model is not None:
        options = BuildOptions(train or "full", **chosen)
        with build_progress() as stage:
            base = _load_model(model, labels or data, window, options, stage)
    else:
        assert data is not None
        base = suggested = suggest_model(described_by(data), seed=chosen["seed"])
        if chosen.get("optimizer", suggested.options.optimizer) != suggested.options.optimizer:
            # The suggested weight decay suits AdamW, and would outweigh the much smaller steps of SGD.
            chosen.setdefault("weight_decay", 0.0)
        options = replace(suggested.options, mode=train or suggested.options.mode, **chosen)
    command = f"fedbus {shlex.join(sys.argv[1:])}"
    if not errors.is_terminal:
        print_progress(f"building {base.name}")
    with build_progress() as stage:
        manifest = build_artifacts(base, options, directory, command=command, stage=stage)
    print_manifest(manifest, directory)
    if model is None and data is not None:
        for line in describe_suggested(manifest, data, directory):
            console.print(line, soft_wrap=True)


def _load_model(model: str, labels: Path | None, window: int | None, options: BuildOptions, stage: Stage) -> Buildable:
    """Load the model to build from. Only Hugging Face models need transformers, which takes seconds to import.

    Args:
        model: `FILE.py:FUNCTION`, a name on the Hugging Face hub, or a folder.
        labels: a file with class names, a dataset, or the schema of sites. The last two also give the shape of the
            examples, and say whether the label is a regression target.
        window: the number of tokens in an example, for models of text.
        stage: reports the present step to the progress display.
    """
    from fedbus.artifacts.sources.model_file import load_function

    classes = None
    target_scale = None
    examples = None
    descriptions: Mapping[str, str] = {}
    if labels is not None and (labels.is_dir() or is_schema(labels)):
        dataset = described_by(labels)
        classes = dataset.classes
        target_scale = target_scale_of(dataset)
        examples = dataset.form
        if not window:
            # Only texts to classify have a vocabulary. Their length is the default.
            window = dataset.tokens if dataset.vocabulary else None
    elif labels is not None:
        described = read_classes(labels)
        classes = described.names
        descriptions = described.descriptions
    if is_function(model):
        return load_function(model, classes=classes, target_scale=target_scale, examples=examples, seed=options.seed)
    try:
        from fedbus.artifacts.sources.image_classifier import load_base
        from fedbus.artifacts.sources.language_models import is_language_model, load_language_model
        from fedbus.artifacts.sources.mobilenet import load_mobilenet
        from fedbus.artifacts.sources.saved_models import prepare_model_folder
        from fedbus.artifacts.sources.text_models import is_text_classifier, load_text_classifier
    except ModuleNotFoundError as error:
        raise missing_package_error(error) from error
    if model == FEW_PHOTOS_MODEL and target_scale is None:
        # This small MobileNet has a loader of its own, so that it does not need the package timm.
        return load_mobilenet(classes, stage=stage)
    # A Trainer's folder stands for its best checkpoint, and an adapter is first merged into its base model.
    model = prepare_model_folder(
        model, cache_folder(), report=lambda line: errors.print(line, markup=False, soft_wrap=True)
    )
    if target_scale is None and is_text_classifier(model):
        # The modes `head` and `head-weight` train nothing of the encoder.
        frozen = parse_mode(options.mode).kind.startswith("head")
        return load_text_classifier(
            model, classes=classes, descriptions=descriptions, tokens=window, frozen=frozen, seed=options.seed
        )
    if is_language_model(model):
        if classes:
            errors.print(f"{model} predicts the next token and has no classes, so the class names have no effect")
        return load_language_model(model, tokens=window or DEFAULT_WINDOW)
    if target_scale is not None:
        raise ExportError(
            f"{model} is a classifier, and the labels are regression targets",
            hint="pass a function that returns a fedbus.Model, or leave out --model for a suggested one",
        )
    return load_base(model, classes=classes, seed=options.seed, stage=stage)


@app.command()
def show(directory: Annotated[Path, typer.Argument(help="Folder of the artifacts.")]) -> None:
    """Show the contents of an artifact folder, and check its files against their SHA-256 digests."""
    print_manifest(load_manifest(directory), directory)
