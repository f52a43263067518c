"""The client under gevent, with TLS and a list of URLs. Each case has its own process, since the patch is for good."""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path

import pytest
from conftest import Network

CLIENT = Path(__file__).parent.parent


# With "fork", the client exists before a fork and the patch, as under `gunicorn --preload -k gevent`.
@pytest.mark.parametrize("before_patch", ["nothing", "fork", "request"])
def test_greenlets_leave_a_silent_node_and_write_answers(secured: tuple[int, Path], before_patch: str) -> None:
    port, ca_file = secured
    network = Network(port)
    urls = [network.url.replace("http", "https"), f"https://127.0.0.1:{port}"]
    command = [sys.executable, "-m", "tests.gevent_worker", before_patch, str(ca_file), *urls]

    with subprocess.Popen(command, cwd=CLIENT, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as worker:
        assert worker.stdout is not None
        worker.stdout.readline()
        network.is_silent = True
        output, _ = worker.communicate(b"\n")
    network.is_silent = False
    network.close()

    assert worker.returncode == 0
    assert json.loads(output) == 3 * ["0123456789"]
