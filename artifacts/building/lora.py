"""Add LoRA matrices to a torch model with the library peft, for the training mode `lora:R`."""

from __future__ import annotations

import re
import warnings
from collections.abc import Set

import torch

from fedbus.artifacts.building.trained_parameters import outside_base
from fedbus.artifacts.errors import TrainModeError
from fedbus.artifacts.missing_packages import missing_package_error
from fedbus.artifacts.options import LORA_SCALE
from fedbus.artifacts.train_mode import TrainMode


def add_lora(model: torch.nn.Module, mode: TrainMode, seed: int, head: Set[str]) -> torch.nn.Module:
    """Return the model with LoRA (Hu et al. 2021, arXiv 2106.09685).

    `head` has the names of the parameters of the model's output layers. These are trained in full, so they get no LoRA
    matrices. `seed` determines the initial matrices. Raises TrainModeError if the rank or the model is unsuitable.
    """
    # Imported here, because importing peft takes longer than building a small model, and only this mode needs it.
    try:
        from peft import LoraConfig, get_peft_model
    except ModuleNotFoundError as error:
        raise missing_package_error(error) from error

    width = getattr(getattr(model, "config", None), "hidden_size", None)
    if isinstance(width, int) and mode.size > width:
        raise TrainModeError(f"the rank of {mode} exceeds the model's hidden size of {width}")
    heads = sorted({name.rpartition(".")[0] for name in head})
    # Only a Hugging Face model has parameters outside of a declared base model.
    has_hugging_face_head = bool(outside_base(model))
    lora = LoraConfig(
        r=mode.size,
        lora_alpha=int(LORA_SCALE * mode.size),
        lora_dropout=0.0,
        target_modules=_lora_targets(model, heads, mode.size),
        # peft makes a trainable copy of every module whose name ends with one of these names. That is safe for the
        # heads of Hugging Face. Other heads often have short names, such as `out` or `2`, which would match further
        # modules too, so these heads are trained without a copy.
        modules_to_save=heads if has_hugging_face_head else [],
    )
    with torch.random.fork_rng(devices=[]), warnings.catch_warnings():
        # peft reads a deprecated property of transformers, and warns about settings that it chooses itself.
        warnings.simplefilter("ignore")
        torch.manual_seed(seed)
        adapted: torch.nn.Module = get_peft_model(model, lora)
    for layer in adapted.modules():
        wrapped = getattr(layer, "base_layer", None)
        if isinstance(wrapped, torch.nn.Conv2d):
            # MobileNet reads these attributes from its layers to compute its padding, and peft's wrapper lacks them.
            for name in ("kernel_size", "stride", "dilation"):
                setattr(layer, name, getattr(wrapped, name))
    return adapted


def _lora_targets(model: torch.nn.Module, heads: list[str], rank: int) -> list[str] | str:
    """Return the modules that get LoRA updates, as a list of the ends of their names or as a regular expression.

    These are the layers `q_proj` and `v_proj` if the model has them, else peft's default for the model type, else the
    linear and convolutional layers outside the head.
    """
    from peft.utils.constants import TRANSFORMERS_MODELS_TO_LORA_TARGET_MODULES_MAPPING as LORA_TARGETS

    names = [name for name, _ in model.named_modules()]
    if any(name.endswith(".q_proj") for name in names):
        return ["q_proj", "v_proj"]
    kind = getattr(getattr(model, "config", None), "model_type", None)
    if kind in LORA_TARGETS:
        return list(LORA_TARGETS[kind])
    layers = []
    for name, module in model.named_modules():
        if not isinstance(module, torch.nn.Linear | torch.nn.Conv2d) or name in heads:
            continue
        # A grouped convolution divides the rank among its groups, so the rank must be a multiple of their number.
        if rank % getattr(module, "groups", 1) == 0:
            layers.append(name)
    if not layers:
        raise TrainModeError("the model has no layer outside its head that LoRA can adapt", hint="use full or head")
    return "|".join(map(re.escape, layers))
