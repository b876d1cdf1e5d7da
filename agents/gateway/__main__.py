"""Run the gateway: ``python -m fedbus.agents.gateway``, with settings from ``FEDBUS_GATEWAY_*``."""

from fedbus.agents.gateway.service import serve
from fedbus.agents.runtime.process import main

if __name__ == "__main__":
    main("gateway", serve)
