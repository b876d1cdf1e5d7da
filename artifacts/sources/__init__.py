"""Load the models that artifacts are built from: Hugging Face models, modules of users, and suggested networks.

Each becomes a `Buildable`. Open ``declared_model.py`` first, which defines ``fedbus.Model``.

- Hugging Face: ``image_classifier.py``, ``text_models.py``, ``language_models.py``, ``siglip.py`` and ``mobilenet.py``.
  ``hub.py`` fetches their files. A model's *source* is its folder, or its name on the hub.
- A *program*, the Python file of ``--model FILE.py:function``: ``model_file.py`` and ``user_program.py``.
- Suggested models: ``suggested_models.py`` and ``table_network.py``.
"""
