"""Define the settings of an artifact build: the parameters to train, the optimizer and the engines.

The constants here are the settings that no option changes, and the models that fedbus recommends for a build.
"""

from __future__ import annotations

import math
from dataclasses import dataclass, replace
from typing import Annotated, Literal

from fedbus.artifacts.errors import ExportError
from fedbus.artifacts.manifest import ORT_TRAINING, STEP, STEP_HALF, OptimizerKind, ReducedAs
from fedbus.artifacts.model_specs import ModelFacts, target_scale_in

TEXT_MODEL = "sentence-transformers/all-MiniLM-L6-v2"
"""Text encoder that hints suggest."""
FEW_PHOTOS_MODEL = "timm/mobilenetv3_small_100.lamb_in1k"
"""Small image model on the Hugging Face hub whose new head learns from few photos. It needs no package timm."""
LORA_SCALE = 2.0
"""LoRA adds the low-rank product B A, multiplied by this factor, to a weight. `peft` calls it alpha / rank."""
STATE_ROWS: dict[OptimizerKind, int] = {"sgd": 0, "momentum": 1, "adamw": 2}
"""Number of vectors in the state of each optimizer."""
MOMENTUM = 0.9
BETAS = (0.9, 0.999)
EPSILON = 1e-6
"""AdamW's constants in all engines."""
NORM_EPSILON = 1e-6
"""Added to the gradient's norm so that clipping never divides by zero. onnxruntime's training build adds the same."""


@dataclass(frozen=True)
class BuildFlag:
    """Makes a field of `BuildOptions` an option of `fedbus artifacts build`, if it is in the field's annotation.

    Attributes:
        least: the smallest value that the command accepts and shows in its help. `check_options` checks the whole
            range, also for callers in Python.
        suggested: whether a model that fedbus chooses for a dataset brings its own default for this setting.
    """

    help: str
    least: int | None = None
    suggested: bool = False


@dataclass(frozen=True)
class BuildOptions:
    """Settings of an artifact build. Those of the optimizer become constants of the training step's graph.

    Attributes:
        mode: the parameters to train, such as "head" or "lora:8"; see `parse_mode`.
        backbone_dtype: storage format of the frozen backbone. It does not apply to the files for `ort-training`.
        engines: the engines to write files for: `ort-training` is onnxruntime's training build, `step` is any
            onnxruntime package, and `step-half` is the same for GPUs that compute in float16. Files for `ort-training`
            are written only if that build is installed and supports the model, its loss and the optimizer. Files for
            `step-half` need those for `step`, and are left out if float16 is not accurate enough for the model.
        exact_masks: whether an inactive ReLU replaces its incoming gradient by 0, as torch does. Otherwise it
            multiplies by 0, which is faster but turns infinity into NaN. The build sets this if a model needs it.
    """

    mode: str
    optimizer: Annotated[
        OptimizerKind,
        BuildFlag("Optimizer of the training steps. Default: sgd, or what suits a suggested model.", suggested=True),
    ] = "sgd"
    learning_rate: Annotated[
        float,
        BuildFlag(
            "Default learning rate. A run can set another one. Default: 0.03, or what suits a suggested model.",
            suggested=True,
        ),
    ] = 0.03
    weight_decay: Annotated[
        float,
        BuildFlag(
            "Decoupled weight decay. Each step multiplies parameters by 1 - learning rate * decay. Default: 0, or what "
            "suits a suggested model with its own optimizer.",
            least=0,
            suggested=True,
        ),
    ] = 0.0
    clip_norm: Annotated[float | None, BuildFlag("Clip the gradient to this L2 norm. Default: no clipping.")] = None
    proximal: Annotated[
        float,
        BuildFlag("Coefficient mu of FedProx, which keeps local models close to the round's model. 0: off.", least=0),
    ] = 0.0
    label_smoothing: Annotated[
        float, BuildFlag("Label smoothing: fraction of the target probability spread over all classes.", least=0)
    ] = 0.0
    backbone_dtype: Annotated[
        Literal["float32", ReducedAs],
        BuildFlag("Precision of the frozen backbone. float16 halves the download, int8 quarters it."),
    ] = "float32"
    licence: Annotated[str | None, BuildFlag("Licence of the base model. Default: that of its model card.")] = None
    seed: Annotated[int, BuildFlag("Random seed for the initial weights of LoRA and of a new head.", least=0)] = 0
    engines: tuple[str, ...] = (ORT_TRAINING, STEP, STEP_HALF)
    exact_masks: bool = False

    @property
    def reduced(self) -> ReducedAs | None:
        """Storage format of the frozen backbone, or None for float32."""
        return None if self.backbone_dtype == "float32" else self.backbone_dtype


def check_options(options: BuildOptions) -> None:
    """Raise ExportError when a setting is out of range, or a reduced backbone lacks the engine `step`."""
    clip = options.clip_norm
    valid = {
        "label smoothing": 0 <= options.label_smoothing < 1,
        "learning rate": 0 < options.learning_rate < math.inf,
        "weight decay": 0 <= options.weight_decay < math.inf,
        "proximal term": 0 <= options.proximal < math.inf,
        "clip norm": clip is None or 0 < clip < math.inf,
    }
    wrong = [name for name, is_valid in valid.items() if not is_valid]
    if wrong:
        raise ExportError(
            f"out of range: {' and '.join(wrong)}",
            hint="label smoothing must be in [0, 1), learning rate and clip norm positive, and weight decay and "
            "proximal term not negative",
        )
    if options.reduced and STEP not in options.engines:
        raise ExportError(f"only files for the engine {STEP!r} can store the backbone as {options.backbone_dtype}")


def options_for(model: ModelFacts, options: BuildOptions) -> BuildOptions:
    """Return the options for a model. A regression model gets no files for GPUs that compute in float16.

    Raises ExportError for label smoothing with such a model.
    """
    if target_scale_in(model) is None:
        return options
    if options.label_smoothing:
        raise ExportError("label smoothing is for classes, and the labels are regression targets", hint="leave it out")
    # A regression target is encoded as levels. The three significant digits of float16 cannot distinguish 1,000 of
    # them.
    return replace(options, engines=tuple(engine for engine in options.engines if engine != STEP_HALF))


def is_function(source: str) -> bool:
    """Return whether a model source is ``FILE.py:function``, or ``FILE.py`` with the function missing."""
    return source.endswith(".py") or ".py:" in source
