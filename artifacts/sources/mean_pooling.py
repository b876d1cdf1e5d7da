"""Define the classifier that fedbus builds on a pretrained text encoder that has no head for the wanted classes."""

from __future__ import annotations

import math
from collections.abc import Sequence
from typing import Any

import torch

from fedbus.artifacts.sources.named_head import are_codes, head_from_names
from fedbus.data.tokens import PADDING, Tokenizer, special_tokens

_FEATURE_LENGTH = 12.0
"""Length (L2 norm) of the feature vector of each text.

With it, the default learning rate of 0.03 neither diverges nor takes many rounds, whatever the encoder's own scale is.
"""
_RANDOM_TEXTS = 32
_RANDOM_TOKENS = 32
"""Number and length of the random texts whose mean activations are subtracted."""
_NAMES_AT_ONCE = 32
"""Number of class names in one pass of the encoder, which limits its memory."""


class MeanPoolingClassifier(torch.nn.Module):
    """A Hugging Face text encoder with a new linear head, which takes the mean of the activations of all tokens.

    The mean is a much better feature than the output for the first token, on which transformers puts new heads. That
    output has little information about a text until the encoder is trained too (Reimers and Gurevych 2019, arXiv
    1908.10084).

    If the encoder stays `frozen`, the head takes three means: of the embeddings, and after the middle and the last
    layer. The last one represents the topic of a text. The others represent its words and style, on which tasks such as
    spam detection depend.

    The means of all texts have a large part in common. It would slow training down, so it is subtracted (Mu and
    Viswanath 2018, arXiv 1702.01417). It is measured on random texts, because the users' texts are not known here.
    """

    centre: torch.Tensor
    """The common part that is subtracted from the means, float32 [layers, hidden]."""
    layers: tuple[int, ...]
    """The layers whose activations are features. 0 is the input of the first one."""

    def __init__(
        self, encoder: Any, padding: int, *, classes: int, frozen: bool, seed: int, tokenizer: Tokenizer
    ) -> None:
        super().__init__()
        self.model = encoder
        self.config = encoder.config
        self.padding = padding
        if hasattr(encoder, "pooler"):
            # It computes the output for the first token, which is not used.
            encoder.pooler = None
        last = self.config.num_hidden_layers
        self.layers = (0, last // 2, last) if frozen else (last,)
        # Each layer's mean is scaled to this L2 norm, so that their concatenation has the norm `_FEATURE_LENGTH`.
        self.length = _FEATURE_LENGTH / math.sqrt(len(self.layers))
        width = self.config.hidden_size
        self.register_buffer("centre", torch.zeros(len(self.layers), width))
        self.head = torch.nn.Linear(len(self.layers) * width, classes)
        generator = torch.Generator().manual_seed(seed)
        with torch.no_grad():
            self.head.weight.normal_(0, 0.02, generator=generator)
            self.head.bias.zero_()
            tokens = min(_RANDOM_TOKENS, getattr(self.config, "max_position_embeddings", _RANDOM_TOKENS))
            self.centre.copy_(self._means(_random_texts(tokenizer, tokens, generator)).mean(0))

    def forward(self, ids: torch.Tensor) -> torch.Tensor:
        """Return logits float32 [n, classes] for ids int64 [n, tokens]."""
        logits: torch.Tensor = self.head(self._features(ids))
        return logits

    def start_from_names(self, texts: Sequence[str], tokenizer: Tokenizer, tokens: int) -> bool:
        """Initialise the head for zero-shot use, so that it favours the class whose name is most similar to a text.

        `texts` has the name or a description of each class, and `tokens` limits their length. Return False, and leave
        the head random, if the names are mere codes such as 0 and 1, or if the encoder cannot tell them apart.
        """
        if are_codes(texts):
            return False
        ids = torch.from_numpy(tokenizer.encode_texts(texts, tokens)).long()
        longest = max(1, int((ids != PADDING).sum(1).max()))
        # The tokenizer pads with the placeholder `PADDING`. The encoder needs the id of its own padding token.
        ids = ids.masked_fill(ids == PADDING, self.padding)[:, :longest]
        with torch.no_grad():
            features = torch.cat([self._features(batch) for batch in ids.split(_NAMES_AT_ONCE)])
        head = head_from_names(features)
        if head is None:
            return False
        self.head.load_state_dict(head)
        return True

    def _features(self, ids: torch.Tensor) -> torch.Tensor:
        """Return the inputs of the head, float32 [n, layers * hidden]."""
        means = self._means(ids) - self.centre
        norms = (means * means).sum(-1, keepdim=True).clamp(min=1e-12).sqrt()
        features: torch.Tensor = (means * (self.length / norms)).flatten(1)
        return features

    def _means(self, ids: torch.Tensor) -> torch.Tensor:
        """Return the mean activations after each of the layers, without the padding, float32 [n, layers, hidden]."""
        mask = ids != self.padding
        states = self.model(ids, attention_mask=mask, output_hidden_states=True).hidden_states
        weights = mask[:, :, None].to(states[0].dtype)
        count = weights.sum(1).clamp(min=1)
        return torch.stack([(states[layer] * weights).sum(1) / count for layer in self.layers], 1)


def _random_texts(tokenizer: Tokenizer, length: int, generator: torch.Generator) -> torch.Tensor:
    """Return texts of random tokens, int64 [n, length], with the special tokens at their beginning and end."""
    before, after = (torch.tensor(ids).expand(_RANDOM_TEXTS, -1) for ids in special_tokens(tokenizer))
    shape = (_RANDOM_TEXTS, length - before.shape[1] - after.shape[1])
    vocabulary_size = len(tokenizer.classes)
    random_ids = torch.randint(vocabulary_size, shape, generator=generator)
    return torch.cat([before, random_ids, after], dim=1).long()
