"""Datasets of images, vectors or text: store them, prepare them from files, and partition them across users.

Whatever its source, a dataset is stored in one form, so that agents and clients read no other. No module here connects
to a broker.

Start with ``dataset.py``, the stored form. The other files follow the way from a source to a run:

- Preparing: ``preparing/`` converts a source into examples. It uses the readers in ``formats/``, and ``tables/`` and
  ``images/``. ``examples.py`` holds the result, and ``checks/`` looks for faults. ``splits.py`` holds out a part of it.
  ``halves.py`` divides that part into a half that chooses the best round, and one that measures it.
- Classes and tokens: ``class_names.py``, ``class_descriptions.py``, ``catch_all.py`` and ``tokens.py``.
- Simulated users: ``partition.py`` divides a dataset among them, and ``user_dataset.py`` encodes their shards.
- Sites: ``sites/`` reads and summarises data that the server never gets.

The subpackages share these terms:

- The *user* of an example is its owner, as in the option ``--user``. "The users' examples" are those for training.
- A dataset's manifest has an *entry* for each example. A *shard* is the object with one user's examples.
- A *window* is a run of consecutive tokens of a text, whose label is the token that follows.
- A list of ``parts`` has the training examples first, and then any held-out ones.
- A *note* is a sentence about a guess or about skipped data. Functions pass it to the callback ``note``.
- A *question* (``QuestionError``) is raised where a guess would be unsafe. It names the option that settles the matter.
"""
