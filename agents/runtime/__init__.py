"""Code that agents, native clients and commands share, such as the connection to the broker, settings and metrics.

A *heartbeat* is a live message in which an agent regularly reports its state. Start with ``driver``, which carries
out the decisions of the rules.

- Following the stream: ``live_agent``, ``event_loop``, ``start_position`` and ``foreign_events``.
- An agent's process: ``process``, ``settings``, ``environment_checks`` and ``crash_points``.
- Serving HTTP: ``web``, ``request_body``, ``response_headers`` and ``static_files``.
- Monitoring: ``heartbeats``, ``health``, ``storage``, ``metrics``, ``metric_values`` and ``round_gauges``.
- Finding an instance: ``connection`` and ``gateway_file``.
- Reaching a gateway: ``address``, ``gateway_connection``, ``connection_failures``, ``proxy_rule`` and ``network``.
- Models and scores: ``model_cache``, ``engines``, ``feature_store`` and ``pooling``.
- The objects of runs: ``retention`` and ``public_runs``.
- This machine: ``machine`` and ``bundled_files``.
"""
