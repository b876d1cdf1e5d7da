"""Predict new photos, rows or texts with an exported model, for ``fedbus model predict``.

Open ``predictions.py`` first. Each kind of input has a module that reads it with the training's own code, and returns
the ``NewExamples`` of ``examples.py``. ``model_files.py`` finds the exported files, and ``new_values.py`` compares
numbers with those of the training.
"""
