"""List the gateway's paths for the pages of websites."""

from __future__ import annotations

from starlette.routing import Route, request_response

from fedbus.agents.gateway.driver.core_driver import CoreDriver
from fedbus.visitors.receipts import ReceiptPath
from fedbus.visitors.run_preview import PreviewPath
from fedbus.visitors.shared_model import ModelPath


def routes(driver: CoreDriver) -> list[Route]:
    """Return the routes. Each needs the right to a run's inputs."""
    handlers = {
        "/runs/{run}/model": ModelPath(driver).get,
        "/runs/{run}/receipts/{round:int}": ReceiptPath(driver).get,
        "/runs/{run}/preview": PreviewPath(driver).get,
    }
    return [Route(path, driver.access.guard("inputs", request_response(get))) for path, get in handlers.items()]
