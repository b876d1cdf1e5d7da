"""Training and evaluation without I/O: client tasks, augmentation, update encodings, exact sums and scores.

Open ``task.py`` first. An engine handles only tensors, and a task type defines what they mean. The *features* of an
example are the inputs of the trainable layers. A *method* changes a client's plain SGD, as FedProx does, and a *user
state* is a vector that it keeps for the user's next task.

The files by subject:

- Training: ``interfaces.py``, ``task_type.py``, ``task_types/``, ``features.py``, ``selection.py``, ``augment.py``,
  ``local_method.py``, and for simulations ``tasks_together.py``.
- Updates: ``encodings.py``, ``limits.py``, ``fixed_point.py``.
- Updates that are sums: ``integer_sums.py``, ``class_sums.py``, ``label_weights.py``, and to solve ``algebra.py``.
- Scores: ``scores.py``, ``class_measures.py``, ``evaluation.py``, ``calibration.py``, and for sites ``score_sums.py``.
- What a site's minimum of rows forbids, in scores, fits and plans: ``small_cells.py``.
"""
