"""Use a pretrained SigLIP straight from its safetensors, without torch and transformers, whose import takes seconds.

``files.py`` opens the model. ``build.py`` writes the artifacts of a linear head on its image encoder, and ``texts.py``
embeds captions. Tests compare both with transformers.
"""
