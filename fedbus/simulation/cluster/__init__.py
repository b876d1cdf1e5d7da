"""Carry out simulations on the workers of a Dask cluster.

A *job* is a pickled function: a whole run of an experiment, the training of some users, or one evaluation. The workers
share no files with this machine, so those of a job travel ahead of it as *bundles* (``bundles.py``), each in one or
more *pieces*. A *slot* is a worker's capacity for one job at a time.

Open ``connection.py`` first, which sends the jobs. ``worker.py`` runs them, and ``executor.py`` divides one simulation
into jobs.
"""
