"""Convert between the weights of a trained model and a folder in Hugging Face's layout: a full model or a LoRA adapter.

`fedbus model export` writes such folders, and comparisons of models read them back. Neither needs torch or
transformers. What only those libraries know, such as the configuration and the names of saved tensors, was recorded in
the field `base` of the artifacts' manifest when they were built. Here, the base model is the pretrained model of that
build.

`manifest.base` can have these keys: "config" is the content of `config.json`, "source" the base model's name or path,
and "tensors" maps saved tensor names to those in `Weights`. "own" marks a `fedbus.Model`, and `POOLING_KEY` a head that
averages all tokens.
"""

from __future__ import annotations

import json
import re
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

import numpy as np
from safetensors import SafetensorError
from safetensors.numpy import load_file, save

from fedbus.artifacts.class_settings import class_settings
from fedbus.artifacts.errors import ModelExportError
from fedbus.artifacts.exported.image_processor import processor_settings
from fedbus.artifacts.lora_weights import OTHER_FORMATS_HINT, complete_weights, is_model_parameter, merge_lora
from fedbus.artifacts.manifest import POOLING_KEY, SIGLIP_CLASSIFIER, TOKENIZER, ArtifactManifest
from fedbus.artifacts.model_specs import TextClassifierSpec
from fedbus.artifacts.options import LORA_SCALE
from fedbus.artifacts.train_mode import parse_mode
from fedbus.artifacts.weights import Weights
from fedbus.bus.process.files import write_atomically
from fedbus.data.tokens import TOKENIZER_NAME, open_tokenizer
from fedbus.data.wording import markdown_text, some_of

CONFIG = "config.json"
WEIGHTS = "model.safetensors"
PROCESSOR = "preprocessor_config.json"
TOKENIZER_CONFIG = "tokenizer_config.json"
CARD = "README.md"
ADAPTER_CONFIG = "adapter_config.json"
ADAPTER_WEIGHTS = "adapter_model.safetensors"
_ARTIFACTS_HINT = "name the artifacts that this model was trained with: --artifacts FOLDER"
_PEFT_PREFIX = "base_model.model."
# Parameter names of Vision Transformers in transformers 5, and their names in saved files, which all versions share.
_HUB_NAMES = (
    ("vit.layers.", "vit.encoder.layer."),
    (".attention.q_proj.", ".attention.attention.query."),
    (".attention.k_proj.", ".attention.attention.key."),
    (".attention.v_proj.", ".attention.attention.value."),
    (".attention.o_proj.", ".attention.output.dense."),
    (".mlp.fc1.", ".intermediate.dense."),
    (".mlp.fc2.", ".output.dense."),
)


def find_config(manifest: ArtifactManifest, weights: Weights, folders: tuple[Path, ...]) -> dict[str, Any]:
    """Return the Hugging Face configuration of the model that the artifacts were built from.

    Args:
        manifest: the manifest of the artifacts. Older ones contain only the path of the base model, not its
            configuration.
        weights: the model's parameters. Configurations in `folders` that do not fit them are ignored.
        folders: folders to search: the base model's own, or the one that its path in the manifest is relative to.

    Raises:
        ModelExportError: neither the manifest nor a folder contains a configuration of this model.
    """
    recorded = manifest.base.get("config")
    if isinstance(recorded, dict):
        return dict(recorded)
    source = str(manifest.base.get("source", ""))
    for folder in folders:
        for path in (folder / CONFIG, folder / source / CONFIG):
            config = _read_json(path)
            if _fits(config, manifest, weights):
                return config
    named = f" ({source})" if source else ""
    raise ModelExportError(
        f"the artifacts {manifest.name!r} do not contain the configuration of their base model{named}",
        hint="name the folder of that model with --base, or export only other formats: --format onnx --format raw",
    )


def write_pretrained(
    folder: Path, manifest: ArtifactManifest, weights: Weights, config: Mapping[str, Any]
) -> list[Path]:
    """Write the full model, with LoRA merged, in the layout of ``save_pretrained``. Return the paths.

    Raises:
        ManifestError: the model takes neither images nor texts to classify.
        ModelExportError: the model cannot be written in this layout; see ``whole_tensors``.
    """
    full_config = {**config, "architectures": [manifest.model.architecture], **class_settings(manifest.model.classes)}
    tensors = whole_tensors(manifest, weights)
    written = [
        write_json(folder / CONFIG, full_config),
        _write(folder / WEIGHTS, save(tensors, {"format": "pt"})),
    ]
    if isinstance(manifest.model, TextClassifierSpec) or "pretrained_cfg" in config:
        # Texts need no image processor. That of a timm model, which has `pretrained_cfg`, reads `config.json`.
        return written
    return [*written, write_json(folder / PROCESSOR, processor_settings(manifest))]


def write_tokenizer(folder: Path, files: Mapping[str, Path]) -> list[Path]:
    """Write the tokenizer if the artifact files have one. Return its path."""
    return [_write(folder / TOKENIZER_NAME, files[TOKENIZER].read_bytes())] if TOKENIZER in files else []


def write_tokenizer_settings(folder: Path, manifest: ArtifactManifest, files: Mapping[str, Path]) -> list[Path]:
    """Make transformers and transformers.js encode a text classifier's texts as in the training. Return the paths."""
    spec = manifest.model
    if not isinstance(spec, TextClassifierSpec) or TOKENIZER not in files:
        return []
    settings = {
        # Only this class follows tokenizer.json. That of the model's family has its own rules, such as lower case.
        "tokenizer_class": "PreTrainedTokenizerFast",
        "model_max_length": spec.tokens,
        "pad_token": open_tokenizer(files[TOKENIZER]).classes[spec.padding],
        # tokenizer.json may name other sides, which the training has ignored.
        "padding_side": "right",
        "truncation_side": "right",
    }
    return [write_json(folder / TOKENIZER_CONFIG, settings)]


def whole_tensors(manifest: ArtifactManifest, weights: Weights) -> Weights:
    """Return the tensors of the full model, with LoRA merged.

    They have the names that ``from_pretrained`` expects, or those of the torch module if ``is_own`` is true. Constants
    that the build added, such as masks, are left out.

    Raises:
        ModelExportError: LoRA cannot be merged, or weights or names that ``from_pretrained`` needs are missing, or
            transformers has no class for the model.
    """
    _check_has_class(manifest)
    tensors = merge_lora(weights)
    if is_own(manifest):
        return tensors
    names = _saved_names(manifest, weights)
    missing = [saved_name for saved_name, name in names.items() if name not in tensors]
    if missing:
        raise ModelExportError(f"from_pretrained would miss {some_of(missing)}", hint=OTHER_FORMATS_HINT)
    return {saved_name: tensors[name] for saved_name, name in names.items()}


def _check_has_class(manifest: ArtifactManifest) -> None:
    """Raise ModelExportError if transformers would load the model's weights, but compute other logits."""
    if manifest.model.architecture == SIGLIP_CLASSIFIER:
        raise ModelExportError(
            "this head takes SigLIP's image embedding, but transformers' classifier takes the mean of the patches",
            hint=OTHER_FORMATS_HINT,
        )


def is_own(manifest: ArtifactManifest) -> bool:
    """Return whether the artifacts were built from a ``fedbus.Model``: a user-defined module or a language model.

    The tensors of such a model are exported under the names that its torch module gives them.
    """
    return "own" in manifest.base


def write_state(folder: Path, manifest: ArtifactManifest, weights: Weights) -> list[Path]:
    """Write the weights for ``load_state_dict`` of the torch module. Return the paths.

    Raises:
        ModelExportError: LoRA cannot be merged.
    """
    return [_write(folder / WEIGHTS, save(whole_tensors(manifest, weights), {"format": "pt"}))]


def write_adapter(folder: Path, manifest: ArtifactManifest, weights: Weights) -> list[Path]:
    """Write the trained tensors as a ``peft`` adapter for the base model. Return the paths.

    Raises:
        ModelExportError: the artifacts do not train with LoRA, or transformers has no class for the model.
    """
    _check_has_class(manifest)
    mode = parse_mode(manifest.mode)
    if mode.kind != "lora":
        raise ModelExportError(
            f"the training mode {mode} produces no adapter", hint="export the full model: --format safetensors"
        )
    if POOLING_KEY in manifest.base:
        raise ModelExportError(
            "peft has no place for the head of this model, which takes the mean of all tokens",
            hint="export the full model: --format safetensors",
        )
    # The build puts text classifiers of transformers into another module, as its attribute `model`.
    prefix = "model." if isinstance(manifest.model, TextClassifierSpec) and not is_own(manifest) else ""
    trained = [tensor.name.removeprefix(prefix) for tensor in manifest.trainable]
    tensors, saved = _adapter_tensors(trained, {name.removeprefix(prefix): value for name, value in weights.items()})
    # peft wants the last part of each adapted module's name, such as "q_proj" of "….q_proj.lora_A.weight".
    adapted = {_module_of(name).rpartition(".")[2] for name in tensors if "lora_A" in name}
    config = {
        "peft_type": "LORA",
        "base_model_name_or_path": str(manifest.base.get("source", manifest.base.get("name", ""))),
        "r": mode.size,
        "lora_alpha": LORA_SCALE * mode.size,
        "lora_dropout": 0.0,
        "bias": "none",
        "fan_in_fan_out": False,
        "inference_mode": True,
        "target_modules": sorted(adapted),
        "modules_to_save": saved,
    }
    for_peft = {f"{_PEFT_PREFIX}{name}": value for name, value in tensors.items()}
    return [
        write_json(folder / ADAPTER_CONFIG, config),
        _write(folder / ADAPTER_WEIGHTS, save(for_peft, {"format": "pt"})),
    ]


def _adapter_tensors(trained: Sequence[str], weights: Weights) -> tuple[Weights, list[str]]:
    """Return the tensors of an adapter, and the modules that it replaces whole instead of adapting them."""
    heads = tuple({_module_of(name) for name in trained if is_model_parameter(name)})
    # peft replaces every module whose name ends like a head's, such as DistilBERT's pre_classifier. Those get their
    # LoRA merged.
    replaced = {name: value for name, value in weights.items() if _module_of(name).endswith(heads)}
    matrices = {name: weights[name] for name in trained if name not in replaced}
    return matrices | merge_lora(replaced), sorted({_module_of(name) for name in replaced})


def _module_of(tensor: str) -> str:
    """Return the name of the layer that a tensor belongs to, or that it adapts."""
    return re.sub(r"(\.lora_[AB])?\.\w+$", "", tensor)


def write_card(folder: Path, manifest: ArtifactManifest, about: str) -> Path:
    """Write the model card as README.md. Its front matter declares the licence to model hubs. Return the path."""
    licence = manifest.model.licence.lower()
    if not re.fullmatch(r"[a-z][\w.+-]*", licence):
        # Anything but a plain identifier needs quoting, and JSON is valid YAML. Hubs expect several licences as a list.
        is_list = re.fullmatch(r"[\w.+-]+(, [\w.+-]+)+", licence)
        licence = json.dumps(licence.split(", ") if is_list else licence)
    card = f"---\nlicense: {licence}\n---\n\n# {markdown_text(manifest.name)}\n\n{about}\n"
    return _write(folder / CARD, card.encode())


def is_pretrained(path: Path) -> bool:
    """Return whether a folder contains a full model or an adapter in Hugging Face's layout."""
    return any((path / name).is_file() for name in (WEIGHTS, ADAPTER_WEIGHTS))


def read_pretrained(path: Path, manifest: ArtifactManifest, base: Weights) -> Weights:
    """Read the weights of a full model or an adapter, by the parameter names in ``base``.

    ``base`` supplies the weights that the folder does not contain, such as the frozen ones of an adapter's base model.
    If the folder contains a full model, the LoRA matrices are zero, because they are merged into its other weights.

    Raises:
        ModelExportError: the files cannot be read, or belong to another model.
    """
    is_adapter = not (path / WEIGHTS).is_file()
    file = path / (ADAPTER_WEIGHTS if is_adapter else WEIGHTS)
    if is_adapter:
        names = {_PEFT_PREFIX + name: name for name in base if _is_in_adapter(name)}
    else:
        names = _saved_names(manifest, base)
    try:
        tensors = load_file(file)
        weights = {name: tensors[saved_name] for saved_name, name in names.items()}
    except (OSError, SafetensorError) as error:
        raise ModelExportError(f"{file} cannot be read: {error}") from None
    except KeyError as error:
        raise ModelExportError(f"{file} has no tensor {error}", hint=_ARTIFACTS_HINT) from None
    for name, value in weights.items():
        if value.shape != base[name].shape:
            raise ModelExportError(
                f"{file} belongs to another model: {name} is {value.shape}, not {base[name].shape}",
                hint=_ARTIFACTS_HINT,
            )
    weights = {name: value.astype(np.float32) for name, value in weights.items()}
    return {**base, **weights} if is_adapter else complete_weights(weights, base)


def _is_in_adapter(name: str) -> bool:
    """Return whether a tensor belongs to LoRA or to the head."""
    return ".lora_" in name or name.startswith("classifier.")


def _fits(config: Mapping[str, Any], manifest: ArtifactManifest, weights: Weights) -> bool:
    """Return whether a configuration is that of the Vision Transformer with these weights."""
    layers = len({name.split(".")[2] for name in weights if name.startswith("vit.layers.")})
    expected = {
        "model_type": "vit",
        "image_size": manifest.images.image_size,
        "num_channels": manifest.images.channels,
        "hidden_size": len(weights["vit.layernorm.weight"]),
        "num_hidden_layers": layers,
    }
    return all(config.get(name) == value for name, value in expected.items())


def write_json(path: Path, content: Mapping[str, Any]) -> Path:
    """Write a file of settings, and return its path."""
    return _write(path, (json.dumps(content, indent=2, ensure_ascii=False) + "\n").encode())


def _write(path: Path, content: bytes) -> Path:
    path.parent.mkdir(parents=True, exist_ok=True)
    write_atomically(path, content)
    return path


def _read_json(path: Path) -> dict[str, Any]:
    try:
        content = json.loads(path.read_bytes())
    except OSError, ValueError:
        return {}
    return content if isinstance(content, dict) else {}


def _saved_names(manifest: ArtifactManifest, weights: Weights) -> dict[str, str]:
    """Return a mapping from tensor names in files for ``from_pretrained`` to the names in ``weights``.

    Raises:
        ModelExportError: the artifacts are from an early version, which recorded no names, and the names cannot be
            derived because the model is not a Vision Transformer.
    """
    recorded = manifest.base.get("tensors")
    if isinstance(recorded, dict):
        return {saved_name: str(name) for saved_name, name in recorded.items()}
    names = {_hub_name(name): name for name in weights if is_model_parameter(name)}
    renames_tensors = any(saved_name != name for saved_name, name in names.items())
    if manifest.model.architecture != "ViTForImageClassification" and renames_tensors:
        raise ModelExportError(
            f"the artifacts {manifest.name!r} are from an early version, without the names that transformers expects",
            hint=f"build them again, or {OTHER_FORMATS_HINT}",
        )
    return names


def _hub_name(name: str) -> str:
    """Return the name that a Vision Transformer's parameter has in files on the Hugging Face hub."""
    for model_name, saved_name in _HUB_NAMES:
        name = name.replace(model_name, saved_name)
    return name
