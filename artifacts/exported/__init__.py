"""Write a trained model in formats that other programs read: ONNX, and Hugging Face's layout. This needs no torch.

Open ``inference.py`` for ONNX, and ``pretrained.py`` for Hugging Face's layout. An export must be usable without
fedbus, so ``model_info.py`` describes its input, and ``usage.py`` writes example programs for its README.md.
``web_files.py`` adds what transformers.js needs, and ``session.py`` runs an exported ONNX file.
"""
