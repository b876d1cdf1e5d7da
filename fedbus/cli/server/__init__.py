"""The commands that run and maintain broker, agents and clients.

Open ``serve.py`` first, which has ``fedbus up``.

- Processes: ``serve``, ``reload`` and ``local_instance``.
- Clients: ``clients``, ``clients_option``, ``started_clients``, ``client_list`` and ``client_package``.
- Access: ``token``, ``nats_config`` and ``audit_trail``.
- Monitoring: ``top`` collects the state in ``bus_view``, and ``bus_picture`` draws it.
- Upkeep: ``doctor``, ``dlq`` and ``maintenance``.
"""
