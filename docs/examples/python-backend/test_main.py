from concurrent.futures import ThreadPoolExecutor

from fastapi.testclient import TestClient
from starcite import Starcite


def test_a_message_is_answered_in_a_private_chat(starcite_url: str) -> None:
    from main import app  # It reads the server's variables when it loads.

    ann = TestClient(app, cookies={"user": "ann"})
    message = {"id": "private", "text": "Hello"}
    # TestClient also waits for the background task.
    assert ann.post("/api/message", json=message).status_code == 202
    with Starcite(starcite_url, ann.post("/api/token").text) as page:
        events = page.session("private").events(last=10, types=["message", "token"], join="text")["events"]
    assert [event["payload"]["text"] for event in events] == ["Hello", "You wrote: Hello "]
    assert TestClient(app, cookies={"user": "bob"}).post("/api/message", json=message).status_code == 403
    assert TestClient(app).post("/api/token").status_code == 401


def test_a_new_message_replaces_the_answer_in_progress(starcite_url: str) -> None:
    from main import app

    ann = TestClient(app, cookies={"user": "ann"})
    ann.post("/api/message", json={"id": "busy", "text": "First"})
    with Starcite(starcite_url, ann.post("/api/token").text) as page, ThreadPoolExecutor() as pool:
        chat = page.session("busy")
        cursor = chat.get()["last_seq"]
        long = pool.submit(ann.post, "/api/message", json={"id": "busy", "text": "word " * 1000})
        next(chat.follow(cursor, types=["token"]))
        ann.post("/api/message", json={"id": "busy", "text": "Last"})
        assert long.result().status_code == 202
        assert chat.events(last=1, types=["token"], join="text")["events"][0]["payload"]["text"] == "You wrote: Last "
        history = chat.turns()
    assert [turn["role"] for turn in history] == ["user", "assistant", "user", "assistant", "user"]
    assert history[-1]["content"] == "Last"
