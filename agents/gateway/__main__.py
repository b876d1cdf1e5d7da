"""Run gateway and dashboard: ``python -m fedbus.agents.gateway``, with settings from ``FEDBUS_GATEWAY_*``."""

from functools import partial

from fedbus.agents.gateway.service import serve
from fedbus.agents.runtime.process import main
from fedbus.dashboard.routes import with_dashboard

if __name__ == "__main__":
    main("gateway", partial(serve, routing=with_dashboard))
