"""Name the ways in which an image encoder pools its tokens. Builders and engines both need them."""

from typing import Literal

Pooling = Literal["class", "class_and_mean", "attention"]
"""How tokens become features.

- "class": the class token after the final norm.
- "class_and_mean": that token, followed by the mean of the other tokens.
- "attention": the last layer has one learned query, and no residual connection around its attention. There is neither
  a class token nor a final norm.
"""
