"""Write the files of the engine ``ort-training`` from a Vision Transformer, and check them against torch.

Open ``files.py`` first.
"""
