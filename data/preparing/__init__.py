"""Convert the files passed to ``fedbus data prepare``, called the source, into examples.

This takes two steps. Start with ``sources.py``, which detects what the source contains, and reads it. ``conversion.py``
turns the content into examples. Readers return their content by part.

- The request: ``options.py``, ``earlier.py`` for ``--like``, and ``parts.py`` for a source's own parts.
- Folders: ``folders.py`` chooses the reader, and ``folder_layout.py`` finds classes and users in the folders' names.
- Tables: ``table_use.py`` decides what one is for. ``table_rows.py`` makes vectors of it with ``table_vectors.py``, and
  ``table_images.py`` images.
- Arrays and Python objects: ``named_arrays.py`` and ``in_memory.py``.
- Texts: ``text_examples.py`` for classifiers, and ``text_windows.py`` for language models.
- Persons and copies, which stay on one side of the split: ``related.py`` and ``panels.py``.
- Data that are refused: ``boxes.py`` and ``unlearned.py``.
"""
