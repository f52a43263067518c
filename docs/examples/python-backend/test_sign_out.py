import pytest
from fastapi.testclient import TestClient
from starcite import Starcite, StarciteError


def test_the_next_user_of_a_browser_gets_nothing_of_the_last_one(starcite_url: str) -> None:
    from main import app

    browser = TestClient(app, cookies={"user": "ann"})
    browser.post("/api/message", json={"id": "diary", "text": "Secret"})
    assert browser.post("/api/token").status_code == 200

    browser.cookies.clear()
    assert browser.post("/api/token").status_code == 401

    browser.cookies.set("user", "cy")
    with Starcite(starcite_url, browser.post("/api/token").text) as page:
        assert list(page.list()) == []
        with pytest.raises(StarciteError, match="forbidden_session"):
            page.session("diary").turns()
