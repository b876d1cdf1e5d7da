"""Secure aggregation and differential privacy, without I/O.

A client clips its update, converts it to integers, and adds one mask for each helper (``masks``). It encrypts the seed
of each mask for its helper (``seals``), uploads everything at once, and may leave. When the round has closed, each
helper publishes the sum of its masks, with ``noise``. The aggregator subtracts these sums from the sum of the uploads.
One honest helper is enough to hide single updates, and for the ε of ``accounting``. Start with ``masks``.

A run's *terms* are the privacy settings that its helpers promise. Among them, ``noise`` is the noise multiplier of
differential privacy. ``clip_norm`` is the largest L2 norm of an update. A helper's signed *statement* has the terms
and its key for *seals*, the encrypted seeds. A *pin* is a helper's name and public key, on which a client insists. A
run with secure aggregation is called *protected*, and any other one *plain*.

``client_rules`` and ``client_uploads`` are the client's part. In ``fedbus.agents.core.rounds``, ``helper_rules`` is
that of helpers, and ``run_protection`` that of the server. ``docs/research/protected_runs.md`` states what this
protects, and what it does not.

``reconstruction`` is an attack on updates, and ``audit`` describes its results with and without protection.
``row_budget`` accounts for the noise that a site adds itself, for the privacy of its rows.
"""
