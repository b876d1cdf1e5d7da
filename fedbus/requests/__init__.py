"""Read the request for a run, and resolve its settings into a complete config.

Commands, Python, run files and the dashboard all make a *request*. It has a *draft*: only the settings that were
chosen, in nested *tables* as in TOML. *Resolving* a draft gives the complete, valid config. The *sources* say where the
run's data and model come from.

Open ``request.py`` first, and then ``resolving.py``.
"""
