"""Use a run's trained model: export it, compare it with another one, and predict with it.

Open ``run_model.py`` first, which fetches a model from a bus or a recording, and then ``export.py``, which writes its
files. The *card* is the README.md among them. ``prediction/`` needs only these files, and no run.
"""
