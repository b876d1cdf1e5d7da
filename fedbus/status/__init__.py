"""Find out what keeps a run from going on, for the dashboard, the commands and the Python API alike.

Events show what a run needs (``needs``), and heartbeats show who is there (``liveness``). ``diagnosis`` compares the
two; open it first. Its results are *obstacles*, which ``advice`` words. Work that only takes long is never a fault, as
long as its agent sends heartbeats.
"""
