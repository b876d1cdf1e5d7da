"""Define the classifier that fedbus builds on the image encoder of a SigLIP."""

from __future__ import annotations

from typing import Any

import torch
from transformers import PreTrainedConfig, SiglipForImageClassification
from transformers.modeling_outputs import ImageClassifierOutput


class SiglipEmbeddingClassifier(SiglipForImageClassification):  # type: ignore[misc]
    """A linear head on SigLIP's image embedding, which is the result of its attention pooling.

    SigLIP was trained to match this embedding with captions, and a labeller compares it with the class names. The
    classifier of transformers takes the mean of the patches instead.
    """

    # The inherited name is that of no module. A build would take the whole model for its head when it checks for
    # missing weights, and would repeat the passes of the frozen layers.
    base_model_prefix = "vision_model"

    def forward(self, pixel_values: torch.Tensor | None = None, *_: Any, **__: Any) -> ImageClassifierOutput:
        """Return the logits [n, classes] of images [n, channels, height, width]."""
        embeddings = self.vision_model(pixel_values).pooler_output
        return ImageClassifierOutput(logits=self.classifier(embeddings))


def has_image_embedding(config: PreTrainedConfig) -> bool:
    """Return whether a model is a SigLIP with both encoders, as it was pretrained.

    A classifier that was trained with transformers has changed the encoder, but not its attention pooling.
    """
    is_classifier = SiglipForImageClassification.__name__ in (config.architectures or ())
    return config.model_type == "siglip" and not is_classifier
