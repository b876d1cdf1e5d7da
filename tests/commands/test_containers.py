"""Compose reads compose.yaml, and runc gives its services their mounts. ``make containers`` runs the real images."""

from __future__ import annotations

import contextlib
import os
import shutil
import subprocess
from pathlib import Path

import pytest

from docker.compose import LOGINS, CheckFailedError, Service, create_project, read_services
from docker.runc import Container, Image
from fedbus.agents.runtime.network import keeps_secrets
from fedbus.system.own_server import write_logins

pytestmark = pytest.mark.skipif(not shutil.which("docker-compose"), reason="docker-compose is not installed")
HOME = "/var/lib/fedbus"
WRITE = ["/busybox", "touch", "/tmp/file", f"{HOME}/file"]


def services_of(folder: Path, *profiles: str, is_cluster: bool = False) -> dict[str, Service]:
    create_project(folder, is_cluster=is_cluster)
    write_logins(folder / LOGINS)
    return read_services(folder, profiles)


@pytest.fixture(scope="module")
def services(tmp_path_factory: pytest.TempPathFactory) -> dict[str, Service]:
    return services_of(tmp_path_factory.mktemp("compose"), "*")


@pytest.fixture
def image(tmp_path: Path) -> Image:
    """Return an image with BusyBox, whose folders have the owners and modes that the Dockerfile gives them."""
    if not all(map(shutil.which, ("runc", "tini-static", "busybox", "unshare"))):
        pytest.skip("runc, tini and busybox-static are not installed")
    if subprocess.run(["unshare", "--mount", "--net", "true"], capture_output=True).returncode:
        pytest.skip("this account may not create containers")
    root = tmp_path / "image"
    home = root / HOME.lstrip("/")
    home.mkdir(parents=True, mode=0o755)
    os.chown(home, 1000, 1000)
    (root / "tmp").mkdir()
    (root / "tmp").chmod(0o1777)
    shutil.copy(str(shutil.which("busybox")), root)
    return Image(root, {"Env": ["PATH=/"], "WorkingDir": HOME})


def write_files(service: Service, image: Image) -> None:
    with contextlib.closing(Container("writer", service, image, image.root.parent)) as container:
        container.start(entrypoint=WRITE, command=[])
        container.wait(30)


@pytest.mark.parametrize(
    "name", ["native-client", "browser-client", "streams", "gc", "cli", "labeller", "gateway", "helper"]
)
def test_a_service_can_write_to_its_folders(services: dict[str, Service], image: Image, name: str) -> None:
    write_files(services[name], image)


@pytest.mark.parametrize(
    ("changes", "problem"),
    [
        ({"tmpfs": ["/tmp", HOME]}, "Permission denied"),
        ({"tmpfs": ["/tmp"]}, "Read-only file system"),
        ({"mem_limit": "1"}, "teach docker/runc.py"),
    ],
)
def test_the_imitation_hides_no_fault(
    services: dict[str, Service], image: Image, changes: Service, problem: str
) -> None:
    with pytest.raises(CheckFailedError, match=problem):
        write_files(services["native-client"] | changes, image)


@pytest.mark.parametrize("profiles", [(), ("native",), ("browser",), ("cli",), ("cluster",), ("*",)])
def test_one_service_builds_each_image_and_none_pulls_it(tmp_path: Path, profiles: tuple[str, ...]) -> None:
    ours = [service for service in services_of(tmp_path, *profiles).values() if service["image"].startswith("fedbus")]
    built = [service["image"] for service in ours if "build" in service]
    assert sorted(built) == sorted({service["image"] for service in ours})
    assert all("build" in service or service["pull_policy"] == "never" for service in ours)


def test_the_clusters_variables_start_it_but_a_profile_option_replaces_them(tmp_path: Path) -> None:
    assert "balancer" in services_of(tmp_path, is_cluster=True)
    assert "balancer" not in read_services(tmp_path, ["native"])
    client = read_services(tmp_path, ["cluster", "native"])["native-client"]
    assert client["environment"]["FEDBUS_GATEWAY_URL"] == "http://balancer:8700"


@pytest.mark.parametrize("name", ["native-client", "browser-client", "cli", "helper"])
def test_a_service_may_send_its_token_to_the_gateway(
    services: dict[str, Service], name: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    environment = services[name]["environment"]
    monkeypatch.setenv("FEDBUS_LOCAL_HOST", environment["FEDBUS_LOCAL_HOST"])
    assert keeps_secrets(environment["FEDBUS_GATEWAY_URL"])
    assert not keeps_secrets("http://fl.example:8700")
