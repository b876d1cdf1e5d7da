"""Build an artifact folder from a torch model.

Open ``build.py`` first, whose `_build` lists the steps. ``trainable_model.py`` brings a model into the one form that
can be exported, and ``step`` exports it. ``verification.py`` compares the files with torch, and only then does
``folder.py`` move them into place. ``model_checks.py``, ``export_errors.py``, ``not_finite.py`` and ``diagnosis.py``
explain failures in terms of the model's code. ``other_head.py`` derives artifacts for other classes from a build.
Only it, ``folder.py``, ``facts.py``, ``step/float16.py`` and ``step/reduced_check.py`` work without torch.
"""
