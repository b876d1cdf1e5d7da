"""Read the two encoders of a SigLIP from weights with the names of transformers.

Source: Zhai et al., Sigmoid Loss for Language Image Pre-Training (2023, arXiv 2303.15343). SigLIP 2 has the same
layers.
"""

from __future__ import annotations

from typing import Any, Literal

import numpy as np
from pydantic import BaseModel, PositiveInt

from fedbus.artifacts.encoders.encoder import Affine, Encoder, Layer, NamedWeights, Transformer


class LayersConfig(BaseModel):
    """The settings of an encoder that this module can read. A ``config.json`` leaves out those with these defaults."""

    num_hidden_layers: PositiveInt = 12
    num_attention_heads: PositiveInt = 12
    layer_norm_eps: float = 1e-6
    hidden_act: Literal["gelu", "gelu_pytorch_tanh"] = "gelu_pytorch_tanh"


def image_encoder(model: NamedWeights, config: LayersConfig) -> Encoder:
    """Return the layers from an image to its embedding."""
    weights = model.below("vision_model")
    head = weights.below("head")
    matrices = np.split(head["attention.in_proj_weight"], 3)
    of_probe, keys, values = map(Affine, matrices, np.split(head["attention.in_proj_bias"], 3), strict=True)
    # The query depends on no token, so it is the bias of a matrix of zeros.
    queries = Affine(np.zeros_like(of_probe.weight), of_probe.of(head["probe"].ravel()))
    after_attention = map(head.affine, ("attention.out_proj", "layernorm", "mlp.fc1", "mlp.fc2"))
    pooling_layer = Layer(weights.affine("post_layernorm"), queries, keys, values, *after_attention)
    patches = weights.affine("embeddings.patch_embedding")
    return Encoder(
        patches=patches.weight,
        positions=weights["embeddings.position_embedding.weight"] + patches.bias,
        layers=[*_layers(weights, config), pooling_layer],
        norm=None,
        pooling="attention",
        **_settings(config),
    )


def text_encoder(model: NamedWeights, config: LayersConfig) -> tuple[Transformer, Affine]:
    """Return the layers for the tokens of a text, and the linear layer from the last token to the text's embedding."""
    weights = model.below("text_model")
    transformer = Transformer(
        positions=weights["embeddings.position_embedding.weight"],
        layers=_layers(weights, config),
        norm=weights.affine("final_layer_norm"),
        **_settings(config),
    )
    return transformer, weights.affine("head")


def _layers(weights: NamedWeights, config: LayersConfig) -> list[Layer]:
    blocks = [weights.below(f"encoder.layers.{number}") for number in range(config.num_hidden_layers)]
    return [block.layer("layer_norm1", "self_attn", "out_proj", "layer_norm2") for block in blocks]


def _settings(config: LayersConfig) -> dict[str, Any]:
    tanh_gelu = config.hidden_act == "gelu_pytorch_tanh"
    return {"heads": config.num_attention_heads, "epsilon": config.layer_norm_eps, "tanh_gelu": tanh_gelu}
