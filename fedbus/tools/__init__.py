"""What people run: the command line, a local system, simulations, experiments, analysis and exports.

The tools build on the agents. Open ``cli/main.py`` first, which leads from each command to its code.

- ``cli``, ``dashboard`` and ``lesson`` take people's requests.
- ``starting`` prepares a run, ``run_control`` starts it on the bus, and ``status`` finds out why it waits.
- ``system`` runs the server's processes on one machine, and ``sites`` runs a site.
- ``simulation`` carries out a run without a broker, and ``experiments`` compares many such runs.
- ``own_code`` runs training files and Flower apps.
- ``analysis`` and ``exports`` turn runs into reports, model files and metrics.
- ``review`` lets a person correct the labels of photos.
- ``scenario`` gets photos and runs the demo on them.
"""
