"""Report on a run: report.json, a report.html that works offline, and a short table for the terminal.

Open ``content.py`` first, which defines the ``RunReport``. ``build_report`` computes it from the view of a run, and
``write.py`` writes both files. The functions named ``…_in_words`` and ``…_table`` format parts of the report as
sentences and tables for the terminal, in ``text.py`` and the files named ``…_text.py``.

A user's *own* examples are those that it trains on. The scores of sites are *pooled* into one for each round. With
visitors, a *pool* adds up their right predictions over several consecutive rounds.
"""

from fedbus.tools.analysis.report.build import build_report
from fedbus.tools.analysis.report.class_changes import sides_in_a_line
from fedbus.tools.analysis.report.class_text import baseline_in_words
from fedbus.tools.analysis.report.content import RunReport
from fedbus.tools.analysis.report.details import read_details
from fedbus.tools.analysis.report.embedded_recording import recorded_to_view
from fedbus.tools.analysis.report.rare_classes import rare_classes_summary
from fedbus.tools.analysis.report.rounds_text import summary_table
from fedbus.tools.analysis.report.text import cost_in_words, means_in_words, privacy_in_words, results_in_words
from fedbus.tools.analysis.report.user_text import lowest_users_table, users_caption, users_table

__all__ = [
    "RunReport",
    "baseline_in_words",
    "build_report",
    "cost_in_words",
    "lowest_users_table",
    "means_in_words",
    "privacy_in_words",
    "rare_classes_summary",
    "read_details",
    "recorded_to_view",
    "results_in_words",
    "sides_in_a_line",
    "summary_table",
    "users_caption",
    "users_table",
]
