"""The helper of secure aggregation: ``fedbus helper``. It holds the masks' seeds, and reveals only their noisy sums.

A helper joins a run with its statement. When a round has closed, it sends two *replies*: its *check* of the seals, and
then the *sum* of the masks. The difference of two sums for one round could reveal a single update, so the helper
records each sum in a *journal*.

Start with ``followed_run``, which carries out the rules of ``fedbus.agents.core.rounds.helper_rules`` for one run.
``service`` finds the helper's runs at a gateway, ``gateway`` sends the requests, and ``folder`` stores keys and
journals. The helper listens on no port and has no login at the broker, so another organisation can run it.
"""
