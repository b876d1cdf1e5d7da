"""Describe the frozen layers of transformers once, and write them in their fast forms. This needs no torch.

``encoder.py`` has the one form of ViT, DINOv2 and SigLIP. ``graph.py`` writes it for onnxruntime, and ``panels.py`` for
the browser's own kernels.
"""
