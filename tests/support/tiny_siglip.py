"""A SigLIP with random weights, as ``save_pretrained`` would write it. Writing it needs no torch."""

from __future__ import annotations

import json
from pathlib import Path

import numpy as np
from numpy.typing import NDArray
from safetensors.numpy import save_file
from tokenizers import Tokenizer, models, pre_tokenizers

SIDE, WIDTH, TEXT_LENGTH = 16, 32, 12
WORDS = ("<pad>", "?", "photo", "red", "lime", "blue")
_PATCH, _HIDDEN, _LAYERS = 8, 48, 2
_SEED = 11
"""With this one, the captions of the three colours each fit photos of one colour best."""

_Shapes = dict[str, tuple[int, ...]]


def _affine(name: str, *shape: int) -> _Shapes:
    return {f"{name}.weight": shape, f"{name}.bias": shape[:1]}


def _mlp(name: str) -> _Shapes:
    return _affine(f"{name}.mlp.fc1", _HIDDEN, WIDTH) | _affine(f"{name}.mlp.fc2", WIDTH, _HIDDEN)


def _layers(encoder: str) -> _Shapes:
    shapes: _Shapes = {}
    for number in range(_LAYERS):
        layer = f"{encoder}.encoder.layers.{number}"
        shapes |= _mlp(layer) | _affine(f"{layer}.layer_norm1", WIDTH) | _affine(f"{layer}.layer_norm2", WIDTH)
        for name in ("q", "k", "v", "out"):
            shapes |= _affine(f"{layer}.self_attn.{name}_proj", WIDTH, WIDTH)
    return shapes


_SHAPES: _Shapes = {
    **_affine("vision_model.embeddings.patch_embedding", WIDTH, 3, _PATCH, _PATCH),
    "vision_model.embeddings.position_embedding.weight": ((SIDE // _PATCH) ** 2, WIDTH),
    **_layers("vision_model"),
    **_affine("vision_model.post_layernorm", WIDTH),
    "vision_model.head.probe": (1, 1, WIDTH),
    "vision_model.head.attention.in_proj_weight": (3 * WIDTH, WIDTH),
    "vision_model.head.attention.in_proj_bias": (3 * WIDTH,),
    **_affine("vision_model.head.attention.out_proj", WIDTH, WIDTH),
    **_affine("vision_model.head.layernorm", WIDTH),
    **_mlp("vision_model.head"),
    "text_model.embeddings.token_embedding.weight": (len(WORDS), WIDTH),
    "text_model.embeddings.position_embedding.weight": (TEXT_LENGTH, WIDTH),
    **_layers("text_model"),
    **_affine("text_model.final_layer_norm", WIDTH),
    **_affine("text_model.head", WIDTH, WIDTH),
    "logit_scale": (1,),
    "logit_bias": (1,),
}


def _weights() -> dict[str, NDArray[np.float32]]:
    random = np.random.default_rng(_SEED)
    weights = {}
    for name, shape in _SHAPES.items():
        is_scale_of_norm = "norm" in name and name.endswith("weight")
        weights[name] = random.normal(float(is_scale_of_norm), 0.2, shape).astype(np.float32)
    return weights


def write_siglip(folder: Path) -> Path:
    """Write the model into a new folder, and return that."""
    folder.mkdir(parents=True)
    save_file(_weights(), folder / "model.safetensors", {"format": "pt"})
    tokenizer = Tokenizer(models.WordLevel({word: number for number, word in enumerate(WORDS)}, unk_token="?"))
    tokenizer.pre_tokenizer = pre_tokenizers.Whitespace()
    tokenizer.save(str(folder / "tokenizer.json"))
    sizes = {"hidden_size": WIDTH, "intermediate_size": _HIDDEN, "num_hidden_layers": _LAYERS, "num_attention_heads": 2}
    special_tokens = {"pad_token_id": 0, "bos_token_id": None, "eos_token_id": None}
    settings = {
        "config.json": {
            "model_type": "siglip",
            "vision_config": {**sizes, "image_size": SIDE, "patch_size": _PATCH},
            "text_config": {
                **sizes,
                **special_tokens,
                "vocab_size": len(WORDS),
                "max_position_embeddings": TEXT_LENGTH,
            },
        },
        "preprocessor_config.json": {
            "image_processor_type": "SiglipImageProcessor",
            "size": {"height": SIDE, "width": SIDE},
        },
        "tokenizer_config.json": {"pad_token": WORDS[0]},
    }
    for name, content in settings.items():
        (folder / name).write_text(json.dumps(content))
    return folder
