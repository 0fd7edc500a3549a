"""Putting, taking and settling messages."""

from concurrent.futures import ThreadPoolExecutor

import pika
from harness import DevCluster, wait_for

from http_api.api import Api


def take(api, queue, options=""):
    return api.post(f"{queue}/take?wait_ms=60000&{options}")["message"]


def counts(api, queue):
    described = api.get(queue)["queue"]
    return int(described["waiting"]), int(described["held"])


def test_a_message_is_held_until_it_is_acknowledged(api, queue):
    api.call("POST", f"{queue}/message", data=b"\xff")
    message = take(api, queue)
    assert (message["body_base64"], message["is_redelivered"]) == ("/w==", False)
    assert api.post(f"{queue}/take") == api.post(f"{queue}/take?wait_ms=1") == {}
    assert counts(api, queue) == (0, 1)
    assert "receipt" in api.refusal(404, "POST", f"{queue}/held/9{message['receipt']}/ack")
    api.post(f"{queue}/held/{message['receipt']}/ack")
    assert counts(api, queue) == (0, 0)
    assert "already has an outcome" in api.refusal(404, "POST", f"{queue}/held/{message['receipt']}/ack")


def test_a_message_returns_if_its_taker_stays_silent(api, queue):
    api.post(f"{queue}/messages", messages=[{"body": "task"}])
    first, again = take(api, queue, "hold_ms=50"), take(api, queue)
    assert (again["body"], again["is_redelivered"]) == ("task", True)
    assert "hold_ms" in api.refusal(404, "POST", f"{queue}/held/{first['receipt']}/ack")


def test_a_message_that_is_extended_on_another_node_outlasts_its_first_lease(tmp_path):
    with DevCluster(tmp_path, 3) as cluster:
        api, queue = Api(cluster, 1), "/queues/jobs"
        api.post("/queues", name="jobs")
        api.wait_for_success("POST", f"{queue}/messages", json={"messages": [{"body": "long"}, {"body": "lost"}]})
        held = f"{queue}/held/{take(api, queue, 'hold_ms=4000')['receipt']}"
        Api(cluster, 2).post(f"{held}/extend?hold_ms=600000")
        assert take(api, queue, "hold_ms=4000")["body"] == take(api, queue)["body"] == "lost"
        Api(cluster, 3).post(f"{held}/ack")
        api.refusal(404, "POST", f"{held}/extend")


def test_a_take_neither_waits_for_the_single_active_consumer_nor_stops_it(node, api):
    port, queue = node.ports["amqp"][0], "/queues/single"
    with pika.BlockingConnection(pika.ConnectionParameters("127.0.0.1", port, heartbeat=0)) as rabbit:
        channel = rabbit.channel()
        channel.queue_declare("single", durable=True, arguments={"x-single-active-consumer": True})
        channel.basic_qos(prefetch_count=1)
        api.post(f"{queue}/messages", messages=[{"body": body} for body in "abcd"])
        deliveries = channel.consume("single", inactivity_timeout=60)
        first, _, _ = next(deliveries)
        taken = [api.post(f"{queue}/take")["message"] for _ in range(2)]
        assert [message["body"] for message in taken] == ["b", "c"]
        channel.basic_ack(first.delivery_tag)
        assert next(deliveries)[2] == b"d"
        for message in taken:
            api.post(f"{queue}/held/{message['receipt']}/ack")


def test_the_node_holds_a_message_of_a_queue_with_a_single_active_consumer(node, api):
    port, queue = node.ports["amqp"][0], "/queues/held-by-node"
    with pika.BlockingConnection(pika.ConnectionParameters("127.0.0.1", port)) as rabbit:
        rabbit.channel().queue_declare("held-by-node", durable=True, arguments={"x-single-active-consumer": True})
    api.wait_for_success("POST", f"{queue}/message", data="task")
    api.post(f"{queue}/held/{take(api, queue)['receipt']}/requeue")
    receipt = take(api, queue)["receipt"]
    assert "node 91" in api.refusal(421, "POST", f"{queue}/held/9{receipt}/ack")
    assert "single active consumer" in api.refusal(409, "POST", f"{queue}/held/{receipt}/extend")
    api.refusal(404, "POST", f"{queue}/held/nonsense/ack")
    api.post(f"{queue}/held/{receipt}/ack")
    assert counts(api, queue) == (0, 0)


def test_a_failed_message_is_tried_again_becomes_a_dead_letter_and_is_moved_back(api, queue):
    api.post(f"{queue}/messages", messages=[{"body": "task", "headers": [{"key": "h", "value": "v"}]}])
    api.post(f"{queue}/held/{take(api, queue)['receipt']}/requeue")
    message = take(api, queue)
    assert (message["returns"], message["headers"][0]) == (1, {"key": "h", "value": "v"})
    api.post(f"{queue}/held/{message['receipt']}/reject", error="no paper")
    assert api.get(queue, include_messages=True)["dead_letters"][0]["error"] == "no paper"
    assert api.post(f"{queue}.dead/redrive")["moved"] == "1"
    assert take(api, queue)["body"] == "task"


def test_a_waiting_taker_gets_one_message_and_leaves_the_others_untouched(api, queue):
    api.post(f"{queue}/bindings", exchange="events", routing_keys=["order.*"])
    with ThreadPoolExecutor() as pool:
        waiting = pool.submit(take, api, queue)
        wait_for("the taker waits", lambda: api.get(queue)["queue"]["consumers"])
        api.post("/exchanges/events/messages", routing_key="order.paid", messages=[{"body": body} for body in "abcd"])
        messages = [waiting.result(), take(api, queue)]
    api.post(f"{queue}/held/{messages[0]['receipt']}/ack")
    messages += [take(api, queue), take(api, queue)]
    assert [(message["body"], message["is_redelivered"]) for message in messages] == [(body, False) for body in "abcd"]


def test_browsing_shows_each_unfinished_message_once_and_delivers_none(api, queue):
    api.post(f"{queue}/messages", messages=[{"body": "x" * 3000}] * 120)
    receipts = [api.post(f"{queue}/take?wait_ms=60000&hold_ms=600000")["message"]["receipt"] for _ in range(3)]
    for receipt in receipts[::2]:
        api.post(f"{queue}/held/{receipt}/ack")
    offsets, start = [], "0"
    while start:
        page = api.get(f"{queue}/messages", from_offset=start)
        offsets, start = offsets + [int(message["offset"]) for message in page["messages"]], page.get("next_offset")
    assert offsets == [1, *range(3, 120)]
    assert not api.post(f"{queue}/take?wait_ms=60000")["message"]["is_redelivered"]
