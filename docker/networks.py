"""Connect containers as the networks of compose.yaml do: they find and reach each other only in a shared network.

The bridges have a namespace of their own. So no container reaches this machine or the internet, and no port is taken.
"""

from __future__ import annotations

import contextlib
import secrets
import subprocess
from collections.abc import Iterator, Mapping
from pathlib import Path

from docker.compose import Service
from docker.runc import NAME_SERVER


@contextlib.contextmanager
def connected(services: Mapping[str, Service]) -> Iterator[dict[str, Path]]:
    """Yield the path of each service's network namespace."""
    addresses = _addresses(services)
    paths = {}
    with contextlib.ExitStack() as stack:
        switch = stack.enter_context(_namespace())
        for network in addresses:
            _ip(switch, f"link add br-{network} up type bridge")
        for name, service in services.items():
            namespace = stack.enter_context(_namespace())
            neighbours: dict[str, str] = {}
            for network in service.get("networks", {}):
                _plug_in(namespace, switch, network, addresses[network][name])
                neighbours |= addresses[network]
            stack.enter_context(_name_server(namespace, neighbours))
            paths[name] = Path("/run/netns", namespace)
        yield paths


def _addresses(services: Mapping[str, Service]) -> dict[str, dict[str, str]]:
    """Return the IP addresses by network and service."""
    addresses: dict[str, dict[str, str]] = {}
    for host, (name, service) in enumerate(services.items(), start=2):
        for network in service.get("networks", {}):
            members = addresses.setdefault(network, {})
            subnet = list(addresses).index(network)
            members[name] = f"172.18.{subnet}.{host}"
    return addresses


def _plug_in(namespace: str, switch: str, network: str, address: str) -> None:
    port = f"v{address}"
    _ip(switch, f"link add {port} up master br-{network} type veth peer name to-{network} netns {namespace}")
    _ip(namespace, f"address add {address}/24 dev to-{network}")
    _ip(namespace, f"link set to-{network} up")


@contextlib.contextmanager
def _namespace() -> Iterator[str]:
    name = f"fedbus-{secrets.token_hex(4)}"
    subprocess.run(["ip", "netns", "add", name], check=True)
    try:
        _ip(name, "link set lo up")
        yield name
    finally:
        subprocess.run(["ip", "netns", "delete", name], check=True)


@contextlib.contextmanager
def _name_server(namespace: str, addresses: Mapping[str, str]) -> Iterator[None]:
    """Answer for these names only. /etc/hosts would not do, because HAProxy asks the name server itself."""
    command = ["ip", "netns", "exec", namespace, "dnsmasq", "--keep-in-foreground", "--conf-file=/dev/null"]
    command += ["--pid-file=", "--no-hosts", "--no-resolv", "--local=/#/", f"--listen-address={NAME_SERVER}"]
    command += [f"--host-record={name},{address}" for name, address in addresses.items()]
    with subprocess.Popen(command) as server:
        try:
            yield
        finally:
            server.terminate()


def _ip(namespace: str, command: str) -> None:
    subprocess.run(["ip", "-n", namespace, *command.split()], check=True)
