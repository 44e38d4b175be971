import re
import subprocess
import sys

import pytest

import ticketrail_client
from support import ROOT
from ticketrail_client import Client, Commit, First, MemoryInbox, Message, PermanentError, RefusedError, Sent, UnavailableError
from ticketrail_client.postgres import SCHEMA
from ticketrail_client.testing import Server


def test_the_versions_and_the_table_are_those_of_the_workspace():
    files = ("Cargo.toml", "sdks/python/pyproject.toml")
    versions = {re.search(r'^version = "(.*)"', (ROOT / file).read_text(), re.MULTILINE)[1] for file in files}
    assert versions == {ticketrail_client.__version__}
    assert (ROOT / "crates/client/src/saga/inbox/postgres.sql").read_text() == SCHEMA


def test_it_leaves_the_default_descriptor_pool_to_the_program():
    from google.protobuf import descriptor_pool

    with pytest.raises(KeyError):
        descriptor_pool.Default().FindMessageTypeByName("ticketrail.v1.Message")


def test_it_works_without_its_extras():
    program = """
import sys
sys.modules.update(dict.fromkeys(["opentelemetry", "psycopg", "pydantic", "pytest", "typing_extensions"]))
from ticketrail_client import Commit, testing
assert testing.run_handler(lambda body: Commit().enqueue("q", body), 1).commit[0].body == 1
import ticketrail_client.postgres
"""
    stderr = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True).stderr
    assert stderr.endswith("install ticketrail-client[postgres]\n")


@pytest.mark.parametrize(
    ("addresses", "options", "says"),
    [
        ("rail:port", {}, "an address"),
        ("rail:70000", {}, "an address"),
        ("https://user:secret@rail:1", {}, "an address"),
        ([], {}, "at least one address"),
        ("rail:1", {"token": "secret\n"}, "a token of visible"),
        ("rail:1", {"token_file": "/nowhere/token"}, "a token in"),
        ("rail:1", {"ca_file": "/nowhere/ca.pem"}, "CA certificates in"),
        ("rail:1", {"cert_file": "cert.pem", "key_file": "none"}, "a client certificate together"),
        ("rail:1", {"timeout": 301}, "a timeout of"),
    ],
)
def test_bad_settings_are_refused_at_once(addresses, options, says):
    with pytest.raises(ValueError, match=f"^expected {says}.*, but ") as raised:
        Client(addresses, **options)
    assert "secret" not in str(raised.value)


@pytest.mark.parametrize("name", ["ADDR", "NAMESPACE", "TOKEN", "TOKEN_FILE", "TLS_CA", "TLS_CERT", "TLS_KEY", "FOLLOW_HINTS"])
def test_an_empty_variable_is_refused(monkeypatch: pytest.MonkeyPatch, server: Server, name: str) -> None:
    monkeypatch.setenv(f"TICKETRAIL_{name}", "")
    with pytest.raises(ValueError, match=f"^TICKETRAIL_{name} is empty"):
        Client()
    assert server.client()._core.settings.token.get() == ""


@pytest.mark.parametrize("keyword", ["namespace", "token", "token_file", "ca_file", "cert_file", "key_file"])
def test_an_empty_setting_is_refused(keyword: str) -> None:
    with pytest.raises(ValueError, match=f"^{keyword} is empty"):
        Client(**{keyword: ""})


def test_none_turns_a_token_and_tls_off(monkeypatch: pytest.MonkeyPatch) -> None:
    for name in ("TOKEN_FILE", "TLS_CA", "TLS_CERT", "TLS_KEY"):
        monkeypatch.setenv(f"TICKETRAIL_{name}", "none")
    monkeypatch.setenv("TICKETRAIL_TOKEN", "inherited")
    settings = Client("rail:1", token="none")._core.settings
    assert (settings.token.get(), settings.tls) == ("", None)


def test_an_empty_id_is_refused(client: Client) -> None:
    for keyword, call in [
        ("dedup_id", lambda empty: client.queue("q").send(1, **empty)),
        ("group", lambda empty: Commit().enqueue("q", 1, **empty)),
        ("id", lambda empty: client.topic("t").publish(1, **empty)),
        ("aggregate_id", lambda empty: client.topic("t").publish(1, **empty)),
        ("time_zone", lambda empty: client.schedule("s").put("@daily", 1, queue="q", **empty)),
    ]:
        with pytest.raises(ValueError, match=f"^`{keyword}` is empty"):
            call({keyword: ""})


def test_a_duplicate_says_what_became_of_the_first_message(server: Server, client: Client, name: str) -> None:
    def reject(body: object) -> None:
        raise PermanentError("NO")

    server.apply(f"queues: {{ {name}: {{ outcome_retention: 1h }} }}")
    queue = client.queue(name)
    sent, again = queue.send(1, dedup_id="a"), queue.send(1, dedup_id="a")
    assert (sent.first, sent.is_dead, again.first, again.is_dead) == (None, False, First(state="ready"), False)
    with queue.worker(reject):
        queue.result(sent.id)
    dead = First(state="dead_lettered", dead_letter_queue=f"{name}.dlq", dead_letter_reason="rejected")
    for duplicate in (queue.send(1, dedup_id="a"), *queue.send_many([Message(1, dedup_id="a")])):
        assert (duplicate.first, duplicate.is_dead) == (dead, True)


def test_settings_come_from_the_environment(monkeypatch, tmp_path):
    (tmp_path / "token").write_bytes(b"\xef\xbb\xbfabc\r\n")
    monkeypatch.delenv("TICKETRAIL_TOKEN", raising=False)
    monkeypatch.setenv("TICKETRAIL_TOKEN_FILE", str(tmp_path / "token"))
    monkeypatch.setenv("TICKETRAIL_ADDR", "a, https://[::1]:7")
    monkeypatch.setenv("TICKETRAIL_NAMESPACE", "shop")
    settings = Client()._core.settings
    assert (settings.addresses, settings.namespace, settings.token.get()) == ([("a", 50_000), ("::1", 7)], "shop", "abc")
    assert settings.tls is not None


def test_an_unknown_keyword_of_a_client_is_refused(server: Server) -> None:
    with pytest.raises(TypeError, match=r"token_provider.*but got 'get_token'"):
        server.client(get_token=lambda: "secret")


def test_mistakes_with_workers_are_refused_at_once(client):
    async def coroutine(body): ...

    with pytest.raises(ValueError, match="a concurrency of 1"):
        client.queue("q").worker(lambda _: None, concurrency=0)
    with pytest.raises(TypeError, match="use AsyncClient"):
        client.queue("q").worker(coroutine)
    with pytest.raises(TypeError, match="but got 'dedup'"):
        client.queue("q").send(1, dedup="x")
    with pytest.raises(TypeError, match="a PostgresInbox"):
        client.participant(MemoryInbox()).step("q", transaction=True)(lambda input, call, db: None)
    with pytest.raises(ValueError, match="but it has 0"):
        client.participant(MemoryInbox()).run()


def test_a_dead_address_is_skipped_or_means_that_nothing_happened(server, dead_address, name):
    with pytest.raises(UnavailableError, match=f"nothing happened: {dead_address} was not reached"):
        Client(dead_address, timeout=0.2).queue(name).send(1)
    assert not Client([dead_address, server.address.replace("127.0.0.1", "localhost")]).queue(name).send(1).duplicate


def test_the_error_for_an_unreachable_cluster_names_every_address(dead_address):
    addresses = [dead_address, dead_address.replace("127.0.0.1", "localhost")]
    with pytest.raises(UnavailableError, match=re.escape(f"(addresses: {', '.join(addresses)})")):
        Client(addresses, timeout=0.2).queue("q").send(1)


def test_refusals_have_their_reason(server, client, name):
    server.apply(f"queues: {{ {name}: {{ max_depth: 1 }} }}")
    results = client.queue(name).send_many([Message(1, dedup_id="a"), Message(2, dedup_id="a"), 3])
    assert results[1] == Sent(id=results[0].id, duplicate=True, first=First(state="ready"))
    assert (results[2].reason, results[2].metadata["bound"]) == ("QUEUE_FULL", "max_depth")
    with pytest.raises(RefusedError) as raised:
        client.queue(name).send(1, group="g" * 257)
    assert (raised.value.reason, raised.value.metadata["field"]) == ("INVALID", "messages[0].group")
    with pytest.raises(RefusedError) as raised:
        client.commit(Commit().publish("nowhere", 2))
    assert (raised.value.reason, raised.value.metadata["part"]) == ("TOPIC_NOT_FOUND", "publish")
    with pytest.raises(RefusedError, match="at most 16777216 bytes"):
        client.queue(name).send(bytes(17 << 20))


def test_signals_and_waits(server, client, name):
    server.apply(
        f"sagas: {{ {name}: {{ deadline: 1h, steps: [{{ name: a, signal: true, status: A }}, {{ name: b, signal: true }}] }} }}"
    )
    saga = client.saga(name)
    client.commit(Commit().start(name, "1", {}, priority=7, headers={"a": "b"}))
    assert saga.start("1", {}).already_started
    assert saga.wait("1", timeout=0.05) is None
    saga.signal("1", "a")
    assert saga.wait("1", while_status="").status == "A"
    saga.signal_failure("1", "b", "NO")
    assert saga.wait("1").phase == "compensated"
    assert saga.cancel("2").never_started
