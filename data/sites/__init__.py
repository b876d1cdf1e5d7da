"""Data that stay at several sites: read them, summarise them, and merge the summaries into one schema.

Start with ``summary.py``, which decides what others learn about a site's columns, and then ``merging.py``.

- Reading: ``reading.py`` makes the ``SiteSource`` of ``source.py``, and ``mapping.py`` applies ``--map``.
- Columns that stay at the site: ``column_kinds.py``, the package ``personal``, and ``withheld.py``.
- Persons: ``persons.py`` finds their column, with the evidence of ``id_columns.py`` and ``sex_and_age.py``.
- Holding out: ``split.py``, ``content_keys.py`` and ``known_sides.py``.
- Summaries with differential privacy: ``noisy_summary.py``, ``magnitudes.py`` and ``noisy_merging.py``.
- Merging, at the coordinator: ``merged_label.py`` and ``merged_columns.py``. ``schema_files.py`` writes the result.
- In a run: ``rare_values.py`` and ``versions.py`` protect single persons.

The modules share these terms:

- An example's *key* is a 64-bit hash of its content. It decides the example's *side*: training or held out.
- A value is *rare* if fewer persons have it in the training rows than ``min_count``, the site's ``--min-count``.
  Unless a column names the persons, each row is one.
- An *invalid value* is a filled cell that does not fit its column, such as ``<5`` among numbers.
- The *analyst* is the person who merges the summaries, and edits the schema.
"""
