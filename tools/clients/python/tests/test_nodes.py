"""A list of URLs: the client leaves a node that has failed, and only such a node. Certificates and compression."""

from __future__ import annotations

import signal
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import httpx
import pytest
from conftest import KINDS, Connect, Network, Server, free_port, leader
from test_faults import write_while
from test_upload import wait_for

from starcite import Starcite, StarciteError, _core, _watchdog
from starcite._nodes import Node
from starcite._tls import shared_tls
from starcite._watchdog import Watchdog


@pytest.fixture
def hasty(without_probes: None, monkeypatch: pytest.MonkeyPatch) -> None:
    """Probes come early, but only while a response or a token is due."""
    monkeypatch.setattr(_watchdog, "QUIET_SECONDS", 0.1)
    monkeypatch.setattr(_watchdog, "HEAD_START_SECONDS", 0.2)


@pytest.fixture
def failures(monkeypatch: pytest.MonkeyPatch) -> list[httpx.TransportError]:
    """Why attempts have had no response."""
    errors, lost = [], _core.lost

    def record(request: str, error: httpx.TransportError) -> StarciteError:
        errors.append(error)
        return lost(request, error)

    monkeypatch.setattr(_core, "lost", record)
    return errors


@pytest.fixture
def checks(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """The URLs of the nodes that were quiet for too long."""
    urls, check = [], Watchdog._check

    def record(watchdog: Watchdog, node: Node) -> None:
        urls.append(node.url)
        check(watchdog, node)

    monkeypatch.setattr(Watchdog, "_check", record)
    return urls


@pytest.mark.usefixtures("long_timeouts")
def test_answers_continue_without_a_silent_leader_whose_late_requests_double_nothing(
    connect_either: Connect, cluster: list[Server], failures: list[httpx.TransportError]
) -> None:
    first = leader(cluster)
    urls = [first.url, *(node.url for node in cluster if node is not first)]
    observer = connect_either("sync", urls[1])

    def flow() -> None:
        wait_for(lambda: len([*observer.list()]) == len(KINDS))
        for row in observer.list():
            events = observer.session(row["id"]).follow(last=0, types="token")
            for _ in range(50):
                next(events)

    def silence() -> None:
        flow()
        first.send_signal(signal.SIGSTOP)
        flow()
        first.send_signal(signal.SIGCONT)
        first.wait()
        flow()

    write_while([connect_either(kind, urls, stream_uploads=True) for kind in KINDS], silence)
    assert failures
    assert not any(isinstance(error, httpx.ReadTimeout) for error in failures)


@pytest.mark.usefixtures("without_probes")
def test_a_reader_leaves_a_silent_node_with_tls(
    connect: Connect, secured: tuple[int, Path], failures: list[httpx.TransportError], request: pytest.FixtureRequest
) -> None:
    port, ca_file = secured
    network, url = Network(port), f"https://127.0.0.1:{port}"
    chat = connect(url, ca_file=ca_file).create()
    answer = connect([network.url.replace("http", "https"), url], ca_file=ca_file).session(chat.id).answer()
    with chat.run() as run:
        for number in range(2):
            run.append("token", {"n": number})
            assert next(answer) == {"n": number}
            network.is_silent = True
            # An earlier probe could make the reader leave a node that is only slow.
            request.getfixturevalue("hasty")
    assert [*answer] == []
    network.is_silent = False
    network.close()
    assert failures
    assert not any(isinstance(error, httpx.ReadTimeout) for error in failures)


@pytest.mark.usefixtures("without_probes")
def test_failures_move_on_for_all_clients_but_refusals_do_not(
    connect: Connect, network: Network, shared_server: Server, failures: list[httpx.TransportError]
) -> None:
    urls = [f"http://127.0.0.1:{free_port()}", network.url, shared_server.url + "/"]
    chat = connect(urls).create()
    network.answers_to_lose = 1
    assert chat.append("message", {})["seq"] == 1
    with pytest.raises(StarciteError, match="session_not_found"):
        connect(urls).session("missing").get()
    assert connect(urls).session(chat.id).append("message", {})["seq"] == 2
    assert (len(failures), len(network.appends)) == (2, 1)


@pytest.mark.usefixtures("hasty")
def test_a_reader_probes_only_during_an_answer_and_stays_while_the_model_thinks(
    connect: Connect, shared_server: Server, checks: list[str], failures: list[httpx.TransportError]
) -> None:
    chat = connect(shared_server.url).create()
    events = connect([shared_server.url, f"http://127.0.0.1:{free_port()}"]).session(chat.id).follow()
    with ThreadPoolExecutor() as pool:
        with chat.run():
            next(events)
            ended = pool.submit(next, events)
            wait_for(lambda: len(checks) >= 3)
        assert ended.result()["type"] == "run.ended"
        checks.clear()
        idle = pool.submit(list, events)
        time.sleep(1)
        chat.close()
        assert idle.result() == []
    # One check may have been due before the end.
    assert len(checks) <= 1
    assert failures == []


@pytest.mark.usefixtures("hasty")
def test_a_slow_network_ends_no_request_and_gets_few_probes(
    connect: Connect, network: Network, failures: list[httpx.TransportError], monkeypatch: pytest.MonkeyPatch
) -> None:
    probe_times, is_over = list[float](), threading.Event()

    def probe_slowly(url: str, **_: Any) -> None:
        """The quiet node responds after its head start, but before the other node."""
        if url.startswith(f"{network.url}/"):
            probe_times.append(time.monotonic())
            time.sleep(0.3)
        else:
            is_over.wait(60)

    monkeypatch.setattr(httpx, "get", probe_slowly)
    network.is_silent = True
    with ThreadPoolExecutor() as pool:
        created = pool.submit(connect([network.url, f"http://127.0.0.1:{free_port()}"]).create)
        wait_for(lambda: len(probe_times) >= 2 or failures)
        network.is_silent = False
        created.result()
    is_over.set()
    assert failures == []
    # The pause after a probe is twice as long as the probe.
    assert probe_times[1] - probe_times[0] >= 0.9


def test_a_wrong_list_is_an_error_at_once(connect: Connect, shared_server: Server) -> None:
    with pytest.raises(StarciteError, match=r"bad_url.*empty"):
        connect([])
    for url in ("b:4000", "", "http://", "http://b:port", None):
        with pytest.raises(StarciteError, match=r"bad_url.*index 1"):
            connect([shared_server.url, url])


def test_responses_are_compressed_only_on_request(shared_server: Server) -> None:
    with Starcite(shared_server.url) as plain, Starcite(shared_server.url, compression=True) as compressing:
        chat = plain.create()
        chat.append("message", {"text": "word " * 5000})
        pages = [client._exchange("GET", f"/v1/sessions/{chat.id}/events") for client in (plain, compressing)]
    assert [headers.get("content-encoding") for _, headers in pages] == [None, "gzip"]


def test_an_unverifiable_certificate_is_an_error_after_three_tries_unless_another_node_works(
    connect: Connect, secured: tuple[int, Path], shared_server: Server, failures: list[httpx.TransportError]
) -> None:
    url = f"https://127.0.0.1:{secured[0]}"
    client = connect(url)
    for call in (client.create, lambda: next(client.changes())):
        with pytest.raises(StarciteError, match=r"bad_certificate.*STARCITE_CA_FILE") as raised:
            call()
        assert not raised.value.may_be_done
    assert len(failures) == 6
    connect([url, shared_server.url]).create()


def test_a_stream_that_has_begun_waits_for_a_valid_certificate() -> None:
    tries = _core.Tries(0)
    tries.is_endless = True
    assert all(tries.pause(StarciteError("GET /", "bad_certificate", "expired"), 1) > 0 for _ in range(10))


def test_a_ca_file_adds_to_the_trusted_authorities(
    connect: Connect, secured: tuple[int, Path], monkeypatch: pytest.MonkeyPatch
) -> None:
    port, ca_file = secured
    url, usual = f"https://127.0.0.1:{port}", len(shared_tls().get().get_ca_certs())
    monkeypatch.setenv("STARCITE_CA_FILE", str(ca_file))
    connect(url).create()
    assert len(shared_tls().get().get_ca_certs()) == usual + 1
    with pytest.raises(ValueError, match=r"ca_file: .*ca\.key"):
        connect(url, ca_file=ca_file.with_suffix(".key"))
    monkeypatch.setenv("STARCITE_CA_FILE", "missing.pem")
    with pytest.raises(ValueError, match=r"STARCITE_CA_FILE: .*missing\.pem"):
        connect(url)
