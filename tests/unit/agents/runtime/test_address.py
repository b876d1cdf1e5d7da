"""A client guards its token, and trusts the same authorities on every version of Python."""

from __future__ import annotations

import contextlib
import ssl
import subprocess
from pathlib import Path

import pytest
from typer.testing import CliRunner

from fedbus.agents.runtime.address import Address, TokenExposedError
from fedbus.agents.runtime.connection import InstanceInfo
from fedbus.cli.main import app
from fedbus.cli.shared.gateway_address import address_of, find_gateway


def shake_hands(client: ssl.SSLContext, server: ssl.SSLContext, host: str) -> None:
    to_server, to_client = ssl.MemoryBIO(), ssl.MemoryBIO()
    asking = client.wrap_bio(to_client, to_server, server_hostname=host)
    answering = server.wrap_bio(to_server, to_client, server_side=True)
    for side in (asking, answering):
        with contextlib.suppress(ssl.SSLWantReadError):
            side.do_handshake()
    asking.do_handshake()


def test_the_authority_of_a_corporate_proxy_is_trusted_although_it_is_careless(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    key = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"
    (tmp_path / "san").write_text("subjectAltName=DNS:fl.example")
    # The authority lacks the extension keyUsage, which RFC 5280 demands.
    for command in (
        f"req -x509 {key} -subj /CN=proxy -keyout ca.key -out ca.pem",
        f"req {key} -subj /CN=fl.example -keyout key.pem -out csr.pem",
        "x509 -req -in csr.pem -CA ca.pem -CAkey ca.key -CAcreateserial -extfile san -out cert.pem",
    ):
        subprocess.run(["openssl", *command.split()], cwd=tmp_path, check=True, capture_output=True)
    server = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    server.load_cert_chain(tmp_path / "cert.pem", tmp_path / "key.pem")
    default_context = ssl.create_default_context

    def as_in_python_3_13(cafile: Path) -> ssl.SSLContext:
        context = default_context(cafile=cafile)
        context.verify_flags |= ssl.VERIFY_X509_STRICT
        return context

    with pytest.raises(ssl.SSLCertVerificationError):
        shake_hands(as_in_python_3_13(tmp_path / "ca.pem"), server, "fl.example")
    monkeypatch.setattr(ssl, "create_default_context", as_in_python_3_13)
    client = Address("https://fl.example", authority=tmp_path / "ca.pem").http_tls()
    shake_hands(client, server, "fl.example")
    with pytest.raises(ssl.SSLCertVerificationError, match="Hostname mismatch"):
        shake_hands(client, server, "other.example")


def test_a_python_on_macos_without_authorities_trusts_the_public_ones(monkeypatch: pytest.MonkeyPatch) -> None:
    nothing = ssl.get_default_verify_paths()._replace(cafile=None, capath=None)
    monkeypatch.setattr("platform.system", lambda: "Darwin")
    monkeypatch.setattr(ssl, "get_default_verify_paths", lambda: nothing)
    monkeypatch.setattr(ssl.SSLContext, "load_default_certs", lambda *_: None)
    monkeypatch.delenv("SSL_CERT_DIR", raising=False)
    monkeypatch.setenv("SSL_CERT_FILE", "the user's choice")
    assert not Address("https://fl.example").http_tls().get_ca_certs()
    monkeypatch.delenv("SSL_CERT_FILE")
    assert Address("https://fl.example").http_tls().get_ca_certs()


@pytest.mark.parametrize("command", ["client --native 1", "helper --name north", "clients"])
def test_no_command_sends_a_token_over_plain_http_to_another_machine(
    command: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("socket.getaddrinfo", lambda *_, **__: pytest.fail("the command has tried to connect"))
    result = CliRunner().invoke(app, [*command.split(), "--gateway", "http://fl.invalid:8700", "--token", "fb_secret"])
    assert result.exit_code != 0
    assert "token_exposed" in result.output or isinstance(result.exception, TokenExposedError)


def test_the_gateway_of_this_folder_gets_its_token_at_any_address_of_this_machine(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("FEDBUS_LOCAL_HOST", "")
    InstanceInfo(nats_url="nats://127.0.0.1", gateway_url="http://192.0.2.7:8700", join_token="own").write(tmp_path)
    assert address_of(find_gateway("", "", tmp_path)).token == "own"
    with pytest.raises(TokenExposedError):
        address_of(find_gateway("http://192.0.2.8:8700", "other", tmp_path))
