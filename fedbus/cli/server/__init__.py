"""The commands that run, watch and maintain broker, agents and clients.

``fedbus.system`` runs the processes. Open ``serve.py`` first, which has ``fedbus up``. Later commands in the same
folder find that server by themselves, and ``local_instance.py`` attaches an agent, a shell or a browser to it.
"""
