"""Turn a request into a run that can start: its data, its model, its labels and its checks.

A request is immutable, and each step returns one with a more complete draft. The *kind* of a run depends on who holds
the examples: the server, sites or visitors. *Raw* data are files as people have them, such as a folder of photos. The
*form* of data is the type and shape of one example. A *notice* is a line that the requester reads before a run starts.

Open ``preparer.py`` first, which lists the steps. ``labels/photo_sides.py`` chooses the test photos of a run with a
labeller. Reading files of all formats is left to ``fedbus.data``, and building models to ``fedbus.artifacts``.
"""
