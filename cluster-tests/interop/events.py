"""Events with KubeMQ's SDK for Python, unmodified, against a server of Ticketrail: python3 events.py HOST:PORT

Each function is one test. The program ends with 1 at the first one that fails.
"""

import asyncio
import queue
import sys
import time

from kubemq import (
    AsyncCancellationToken,
    AsyncPubSubClient,
    CancellationToken,
    EventMessage,
    EventsStoreSubscription,
    EventsSubscription,
    EventStoreMessage,
    PubSubClient,
)
from kubemq.pubsub.events_store_subscription import EventStoreStartPosition as Start

DEADLINE = 30
PROBE = b"?"


class Listener:
    """A subscription that collects its events."""

    def __init__(self, client, channel, start=None, **options):
        self.events, self.errors, self.token = queue.Queue(), queue.Queue(), CancellationToken()
        options.update(
            channel=channel, on_receive_event_callback=self.events.put, on_error_callback=self.errors.put
        )
        if start is None:
            client.subscribe_to_events(EventsSubscription(**options), self.token)
        else:
            subscription = EventsStoreSubscription(events_store_type=start, **options)
            client.subscribe_to_events_store(subscription, self.token)

    def next(self):
        """The next event that is no probe."""
        while True:
            event = self.events.get(timeout=DEADLINE)
            if event.body != PROBE:
                return event

    def bodies(self, count):
        return [self.next().body.decode() for _ in range(count)]

    def leave(self):
        self.token.cancel()


def until(condition):
    """Waits for something that the server does by itself."""
    end = time.monotonic() + DEADLINE
    while not condition():
        assert time.monotonic() < end, condition
        time.sleep(0.05)


def until_heard(client, channel, *listeners):
    """A subscription begins in the background: sends probes until each listener has got one."""
    for listener in listeners:
        end = time.monotonic() + DEADLINE
        while True:
            assert time.monotonic() < end, list(listener.errors.queue)
            client.send_event(EventMessage(channel=channel, body=PROBE))
            try:
                assert listener.events.get(timeout=0.1).body == PROBE
                break
            except queue.Empty:
                pass


def is_active(channels, name):
    return any(channel.name == name and channel.is_active for channel in channels)


def each_subscriber_gets_an_event_as_it_was_sent(client):
    listeners = [Listener(client, "news"), Listener(client, "news")]
    until_heard(client, "news", *listeners)
    client.send_event(EventMessage(id="e-1", channel="news", body=b"open", metadata="v1", tags={"city": "Bonn"}))
    for listener in listeners:
        event = listener.next()
        assert (event.id, event.channel, event.body, event.metadata) == ("e-1", "news", b"open", "v1"), event
        assert (event.tags["city"], event.from_client_id) == ("Bonn", "tests"), event
    for listener in listeners:
        listener.leave()
    until(lambda: not is_active(client.list_events_channels("news"), "news"))


def a_group_shares_its_events(client):
    members = [Listener(client, "jobs", group="workers") for _ in range(2)]
    other = Listener(client, "jobs")
    until_heard(client, "jobs", other, *members)
    sent = [str(number) for number in range(30)]
    for text in sent:
        client.send_event(EventMessage(channel="jobs", body=text.encode()))
    assert other.bodies(len(sent)) == sent
    shared = []
    end = time.monotonic() + DEADLINE
    while len(shared) < len(sent):
        assert time.monotonic() < end, shared
        for member in members:
            try:
                event = member.events.get(timeout=0.05)
                shared += [] if event.body == PROBE else [event.body.decode()]
            except queue.Empty:
                pass
    assert sorted(shared) == sorted(sent), shared
    for listener in (other, *members):
        listener.leave()


def a_stream_keeps_the_order(client):
    listener = Listener(client, "ticks")
    until_heard(client, "ticks", listener)
    sent = [str(number) for number in range(500)]
    for text in sent:
        client.publish_event(EventMessage(channel="ticks", body=text.encode()))
    assert listener.bodies(len(sent)) == sent
    listener.leave()


def only_those_who_listen_get_an_event(client):
    client.send_event(EventMessage(channel="radio", body=b"before"))
    first = Listener(client, "radio")
    until_heard(client, "radio", first)
    client.send_event(EventMessage(channel="radio", body=b"early"))
    assert first.bodies(1) == ["early"]
    second = Listener(client, "radio")
    until_heard(client, "radio", second)
    # What is stored has channels of its own.
    store(client, "radio", "stored")
    client.send_event(EventMessage(channel="radio", body=b"late"))
    assert [listener.bodies(1) for listener in (first, second)] == [["late"], ["late"]]
    first.leave()
    second.leave()


def store(client, channel, *texts):
    for text in texts:
        sent = client.send_event_store(EventStoreMessage(channel=channel, body=text.encode()))
        assert sent.sent and not sent.error, sent


def stored_events_wait_for_their_subscriber(client, address):
    def subscriber():
        return PubSubClient(address=address, client_id="ledger")

    with subscriber() as first:
        listener = Listener(first, "orders", Start.StartFromNew)
        until(lambda: is_active(client.list_events_store_channels("orders"), "orders"))
        store(client, "orders", "one")
        event = listener.next()
        assert (event.body, event.channel, event.sequence > 0) == (b"one", "orders", True), event
        assert abs(event.timestamp.timestamp() - time.time()) < 60, event
        listener.leave()
    store(client, "orders", "two", "three")
    # The subscription is there, so it goes on where it was, wherever it is asked to begin.
    with subscriber() as second:
        listener = Listener(second, "orders", Start.StartFromFirst)
        assert listener.bodies(2) == ["two", "three"]
        store(client, "orders", "four")
        assert listener.bodies(1) == ["four"]
        listener.leave()


def a_wildcard_brings_events_with_their_channels(client: PubSubClient) -> None:
    listener = Listener(client, "shop.*")
    until_heard(client, "shop.probes", listener)
    for channel in ("shop.eu.paid", "shop.paid"):
        client.send_event(EventMessage(channel=channel, body=b"one table"))
    assert listener.next().channel == "shop.paid"
    listener.leave()


def what_cannot_be_had_says_so(client):
    store(client, "past", "gone")
    for listener, says in (
        (Listener(client, "past", Start.StartFromFirst), "StartNewOnly"),
        (Listener(client, "past*"), "wildcard"),
    ):
        error = listener.errors.get(timeout=DEADLINE)
        assert says in error, error
        listener.leave()


def channels_are_created_listed_and_deleted(client):
    client.create_events_channel("by-hand")
    client.create_events_store_channel("by-hand")
    for channels in (client.list_events_channels, client.list_events_store_channels):
        (channel,) = channels("by-hand")
        assert (channel.name, channel.is_active) == ("by-hand", False), channel
    client.delete_events_channel("by-hand")
    assert client.list_events_channels("by-hand") == []
    assert len(client.list_events_store_channels("by-hand")) == 1
    client.delete_events_store_channel("by-hand")
    assert client.list_events_store_channels("by-hand") == []


async def an_async_client_gets_events(address):
    async with AsyncPubSubClient(address=address, client_id="tests") as client:
        token = AsyncCancellationToken()
        subscription = EventsSubscription(channel="async", on_receive_event_callback=None)

        async def publish():
            while not token.is_cancelled:
                await client.send_event(EventMessage(channel="async", body=b"hello"))
                await asyncio.sleep(0.05)

        publishing = asyncio.create_task(publish())
        async for event in client.subscribe_to_events(subscription, token):
            assert event.body == b"hello", event
            token.cancel()
        await publishing


TESTS = [
    each_subscriber_gets_an_event_as_it_was_sent,
    a_group_shares_its_events,
    a_stream_keeps_the_order,
    only_those_who_listen_get_an_event,
    a_wildcard_brings_events_with_their_channels,
    what_cannot_be_had_says_so,
    channels_are_created_listed_and_deleted,
]


def main(address):
    with PubSubClient(address=address, client_id="tests") as client:
        for test in TESTS:
            test(client)
            print("ok", test.__name__, flush=True)
        stored_events_wait_for_their_subscriber(client, address)
        print("ok stored_events_wait_for_their_subscriber", flush=True)
    asyncio.run(asyncio.wait_for(an_async_client_gets_events(address), DEADLINE))
    print("ok an_async_client_gets_events", flush=True)


if __name__ == "__main__":
    main(sys.argv[1])
