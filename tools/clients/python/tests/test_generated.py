"""The generated files are up to date."""

from __future__ import annotations

from conftest import Server

import generate
import reference


def test_the_client_without_asyncio_is_up_to_date() -> None:
    for path, text in generate.sync_client().items():
        assert path.read_text() == text


def test_types_are_those_of_the_server(shared_server: Server) -> None:
    assert (generate.PACKAGE / "types.py").read_text() == generate.types(shared_server.url)


def test_the_reference_is_up_to_date() -> None:
    assert reference.PAGE.read_text() == reference.reference(), "run python reference.py"
