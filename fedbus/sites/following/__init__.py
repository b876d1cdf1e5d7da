"""Take a live site through one run, and leave the results in its folder. Open ``followed_run.py`` first.

Besides a problem, two things can interrupt a run. A *pause* means that the approval has ended or the data have changed.
A *rewind* means that the coordinator was restored from a backup, and has lost events.
"""
