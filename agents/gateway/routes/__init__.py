"""Serve the WebSocket and the HTTP paths.

If a path needs a token, ``fedbus.agents.gateway.web`` has it checked first, and the handler finds the grant in
``scope[GRANT]``. Start with ``websocket``, through which tasks and updates travel.

- Runs: ``info_paths``, and ``event_feed``, whose *feeds* stream a run's events.
- Downloads: ``objects``, which asks ``object_visibility``. ``erasures`` drops erased ones.
- Sites: ``sites``, ``site_presence``, ``second_process`` and ``site_wheel_paths``.
- Helpers: ``helpers``. It shares ``run_polling`` and ``party_responses`` with the paths of sites.
- Websites: ``client_paths`` and ``client_package``. ``fedbus.visitors.routes`` adds their other paths.
"""
