"""Load a Hugging Face image classifier to build artifacts from, and give its head the wanted classes.

The settings of its image processor give the size and the pixel statistics that the model was trained on.
"""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

import torch
from transformers import AutoConfig, AutoModelForImageClassification, PreTrainedConfig, PreTrainedModel
from transformers.core_model_loading import revert_weight_conversion
from transformers.initialization import no_init_weights
from transformers.models.auto.modeling_auto import MODEL_FOR_IMAGE_CLASSIFICATION_MAPPING

from fedbus.artifacts.building.trained_parameters import head_parameters
from fedbus.artifacts.class_settings import class_settings, head_classes
from fedbus.artifacts.errors import ExportError
from fedbus.artifacts.model_input import RESIZING_KEY, SIZE_HINT, describe_resizing
from fedbus.artifacts.model_specs import ImageSpec
from fedbus.artifacts.progress import Stage
from fedbus.artifacts.sources.class_order import classes_of, has_classes, sort_head
from fedbus.artifacts.sources.hub import fetch_json, fetch_licence, loading
from fedbus.artifacts.task_type_names import DEFAULT_TASK_TYPE
from fedbus.artifacts.transformers_internals import revision_of, use_plain_attention
from fedbus.data.class_names import check_name_lengths
from fedbus.data.errors import PreparationError
from fedbus.data.image_format import Resizing, as_size, sides
from fedbus.data.image_processors import FILE_NAME, image_steps
from fedbus.data.wording import some_of

_CLASS_NAMES = ("id2label", "label2id", "label_names")
"""Entries of a configuration with the class names. Models of timm have a list."""


@dataclass(frozen=True)
class ImageModel:
    """A `Buildable` image classifier. Its pixel values are (uint8/255 - mean) / std for each channel.

    Attributes:
        origin: records in the manifest where the model is from: its source, revision and image processor settings.
        size: height and width of the images. By default, they are those of the model's configuration.
        resizing: how images get this size.
        swaps_channels: the weights are for images in the order blue, green, red. `model` takes red, green, blue, and
            swaps them itself.
    """

    model: PreTrainedModel
    name: str
    mean: tuple[float, ...]
    std: tuple[float, ...]
    licence: str = "unknown"
    origin: Mapping[str, Any] = field(default_factory=dict)
    size: tuple[int, int] | None = None
    resizing: Resizing = field(default_factory=Resizing)
    swaps_channels: bool = False
    kind = DEFAULT_TASK_TYPE
    loss = None
    tokenizer = None

    @property
    def module(self) -> torch.nn.Module:
        """The model as a plain torch module."""
        module: torch.nn.Module = self.model
        return module

    @property
    def about(self) -> dict[str, Any]:
        """The origin, the Hugging Face configuration, and the names that the tensors have in saved files.

        The configuration lacks its class names, because the manifest lists them already.
        """
        config: dict[str, Any] = json.loads(self.model.config.to_json_string())
        without_classes = {name: value for name, value in config.items() if name not in _CLASS_NAMES}
        # The names are left out for Vision Transformers, because `exported/pretrained.py` can derive them.
        tensors = {} if self.model.config.model_type == "vit" else saved_names(self.model)
        resizing = describe_resizing(self.resizing)
        return {"config": without_classes, "tensors": tensors, **self.origin, RESIZING_KEY: resizing}

    @property
    def image_size(self) -> int | tuple[int, int]:
        """Side length in pixels, or height and width if they differ.

        Raises ExportError if neither the image processor nor the configuration has a size.
        """
        size = self.size or getattr(self.model.config, "image_size", None)
        if size is None:
            raise ExportError(f"the image size of {self.name} is unknown", hint=SIZE_HINT)
        return size if isinstance(size, int) else as_size(*size)

    def describe(self, parameters: int) -> ImageSpec:
        """Return the manifest's description of the model; `parameters` is the number of all its parameters."""
        return ImageSpec(
            architecture=type(self.model).__name__,
            image_size=self.image_size,
            channels=getattr(self.model.config, "num_channels", 3),
            classes=self.classes,
            mean=self.mean,
            std=self.std,
            parameters_total=parameters,
            licence=self.licence,
        )

    @property
    def classes(self) -> tuple[str, ...]:
        """Class names in the order of the logits. The class id is added to names that occur more than once.

        Raises ClassNamesError when a name is too long.
        """
        return check_name_lengths(classes_of(self.model.config))


def saved_names(model: PreTrainedModel) -> dict[str, str]:
    """Return a mapping from tensor names in saved files to parameter names in the model.

    The value is empty for a tensor that transformers computes from others when it saves the model.
    """
    tensors = model.state_dict()
    model_names = {id(tensor): name for name, tensor in tensors.items()}
    saved = revert_weight_conversion(model, tensors)
    return {saved_name: model_names.get(id(tensor), "") for saved_name, tensor in saved.items()}


def load_base(
    source: str, *, classes: Sequence[str] | None = None, seed: int = 0, stage: Stage = lambda _: None
) -> ImageModel:
    """Load a model from a local folder (as `save_pretrained` writes it) or by its name on the Hugging Face hub.

    `classes` replaces the classification head by a new one for these classes, with random weights from `seed`. A model
    that has exactly these classes, in any order, keeps its head. `stage` is called with a short text, and every few
    seconds during a download, to show progress.

    Raises:
        ExportError: the model does not exist, is not an image classifier or lacks weights, its image processor settings
            do not fit it, or `classes` is invalid. A model without a classification head needs `classes`.
    """
    with loading(source, stage):
        config = AutoConfig.from_pretrained(source, trust_remote_code=False)
        if type(config) not in MODEL_FOR_IMAGE_CLASSIFICATION_MAPPING:
            raise ExportError(
                f"{source!r} has the type {config.model_type!r}, which is not an image classifier",
                hint="name an image model; to classify texts, call the table's columns text and label",
            )
        model, loaded = _classifier_for(config).from_pretrained(
            source, attn_implementation="eager", dtype=torch.float32, output_loading_info=True, trust_remote_code=False
        )
    prefix = f"{model.base_model_prefix}."
    missing_body = sorted(name for name in loaded["missing_keys"] if name.startswith(prefix))
    missing_head = loaded["missing_keys"] - set(missing_body)
    if missing_body:
        raise ExportError(f"{source!r} lacks weights: {some_of(missing_body)}")
    if missing_head and classes is None:
        raise ExportError(f"{source!r} has no classification head", hint="name the classes with --labels FILE")
    channels = getattr(model.config, "num_channels", 3)
    processor = fetch_json(source, FILE_NAME)
    try:
        preprocessing, size = image_steps(processor, config.to_dict(), channels)
    except PreparationError as error:
        raise ExportError(f"{source!r}: {error.message}", hint=error.hint) from None
    if preprocessing.swaps_channels:
        _swap_channels(model)
    configured_size = getattr(config, "image_size", None)
    if size is not None and configured_size is not None and size != sides(configured_size):
        _check_size(model.eval(), channels, size, source)
    base = ImageModel(
        model=model.eval(),
        name=Path(source).name or source,
        mean=preprocessing.mean,
        std=preprocessing.std,
        licence=fetch_licence(source),
        origin={"source": source, "revision": revision_of(config), "processor": processor},
        size=size,
        resizing=preprocessing.resizing,
        swaps_channels=preprocessing.swaps_channels,
    )
    if classes is None:
        return base
    if missing_head or not has_classes(model.config, classes):
        return replace_head(base, classes, seed=seed)
    sort_head(model, classes)
    return base


def _classifier_for(config: PreTrainedConfig) -> Any:
    """Return the class that loads a model as an image classifier."""
    if config.model_type != "siglip":
        return AutoModelForImageClassification
    # Imported here, because other models need not wait for SigLIP's code.
    from fedbus.artifacts.sources.siglip import SiglipEmbeddingClassifier, has_image_embedding

    return SiglipEmbeddingClassifier if has_image_embedding(config) else AutoModelForImageClassification


def _swap_channels(model: PreTrainedModel) -> None:
    """Let a model for images in the order blue, green, red take them as red, green, blue."""
    # Hook the first child, which is the model without its head. peft calls the `forward` of the whole model directly,
    # which would skip a hook on the model itself.
    next(model.children()).register_forward_pre_hook(_swapped, with_kwargs=True)


def _swapped(
    _: torch.nn.Module, args: tuple[Any, ...], options: dict[str, Any]
) -> tuple[tuple[Any, ...], dict[str, Any]]:
    """Reverse the channels of the images, which are the first argument, or the one named `pixel_values`."""
    pixels = args[0] if args else options["pixel_values"]
    # This is a flip, written with Split and Concat because every ONNX backend of the clients supports these.
    reverse = torch.cat(pixels.split(1, dim=1)[::-1], dim=1)
    if args:
        return (reverse, *args[1:]), options
    return args, {**options, "pixel_values": reverse}


def _check_size(model: PreTrainedModel, channels: int, size: tuple[int, int], source: str) -> None:
    """Raise ExportError if the model does not take images of the size that its image processor makes.

    Many models, such as convolutions, take any size, also if their configuration names another one.
    """
    try:
        with torch.no_grad():
            model(torch.zeros(1, channels, *size))
    except Exception as error:
        # Each architecture raises its own types of exceptions.
        expected = sides(model.config.image_size)
        raise ExportError(
            f"{source!r}: the processor produces images of {size[0]} x {size[1]} pixels, "
            f"but the model takes {expected[0]} x {expected[1]}",
            hint=f"correct the size in {FILE_NAME}, or image_size in config.json",
        ) from error


def replace_head(base: ImageModel, classes: Sequence[str], *, seed: int) -> ImageModel:
    """Return a copy of the model with a new head: weights from normal(0, initializer_range), and biases of zero.

    The class id is added to names that occur more than once. Raises ExportError for fewer than two classes or an empty
    name.
    """
    classes = head_classes(classes)
    config = type(base.model.config).from_dict(base.model.config.to_dict())
    config.update(class_settings(classes))
    use_plain_attention(config)
    # Random numbers for all layers would take seconds, only to be replaced.
    with no_init_weights():
        model = type(base.model)(config)
    head = head_parameters(model)
    body = {name: values for name, values in base.model.state_dict().items() if name not in head}
    model.load_state_dict(body, strict=False)
    generator = torch.Generator().manual_seed(seed)
    with torch.no_grad():
        # Some buffers are not part of a state dict.
        for name, buffer in base.model.named_buffers():
            model.get_buffer(name).copy_(buffer)
        for name in head:
            values = model.get_parameter(name)
            if values.ndim > 1:
                values.normal_(0.0, getattr(config, "initializer_range", 0.02), generator=generator)
            elif name.endswith("bias"):
                values.zero_()
            else:
                # One-dimensional weights scale a norm.
                values.fill_(1)
    if base.swaps_channels:
        _swap_channels(model)
    return replace(base, model=model, origin={**base.origin, "fresh_head": True})
