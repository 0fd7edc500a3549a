"""Virtual hosts keep their messages to themselves, on every protocol, and through restarts and restores."""

import pika
import pytest
from harness import BINARY, PATIENCE_SECONDS, Cluster
from harness.environment import TARGET
from pika.exceptions import AMQPConnectionError, ChannelClosedByBroker, ConnectionClosedByBroker, UnroutableError

from http_api.api import Api
from rabbitmq.brokers import PASSWORD, confirming, drain, management, next_message, path

REPLY_TO = "amq.rabbitmq.reply-to"


def declare_jobs(channel):
    channel.queue_declare("jobs.dead", durable=True)
    channel.queue_declare("jobs", durable=True, arguments={"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "jobs.dead"})
    return channel


def declare_delay(channel):
    channel.exchange_declare("later", "x-delayed-message", arguments={"x-delayed-type": "fanout"})
    channel.queue_bind("jobs", "later")


def delay(channel, body, milliseconds):
    channel.basic_publish("later", "", body, pika.BasicProperties(headers={"x-delay": milliseconds}))


def refusal(connect, *arguments):
    with pytest.raises(AMQPConnectionError) as refused:
        connect(*arguments)
    assert "530" in repr(refused.value)
    return repr(refused.value)


def test_delayed_dead_and_redriven_messages_stay_in_their_host(broker, new_host, connect):
    channels = {host: declare_jobs(confirming(connect(broker, host))) for host in ["/", new_host(broker), new_host(broker)]}
    for host, channel in channels.items():
        declare_delay(channel)
        delay(channel, host, 1)
        broker.run("queue put jobs", host, "--delay=1ms", "--vhost", host)
    for host, channel in channels.items():
        for _ in range(2):
            channel.basic_reject(next_message(channel, "jobs", auto_ack=False)[0].delivery_tag, requeue=False)
        assert channel.queue_declare("jobs.dead", passive=True).method.message_count == 2
        assert broker.json("queue --vhost", host, "redrive", "jobs.dead")["moved"] == 2
    for host, channel in channels.items():
        assert drain(channel, "jobs") == [host.encode()] * 2
        broker.run("queue delete jobs jobs.dead --vhost", host)


def test_a_queue_outside_the_default_host_adopts_no_topic(broker, host, channel):
    broker.create_topic(host, 1)
    broker.run("produce", host, input="record")
    channel.queue_declare(host)
    channel.basic_publish("", host, "message")
    assert drain(channel, host) == [b"message"]
    assert broker.records(host) == [("", "record")]


@pytest.mark.parametrize("node", [1, 2])
def test_a_direct_reply_comes_only_from_the_host_of_its_request(trio, new_host, connect, node):
    host, replies = new_host(trio), []
    caller = confirming(connect(trio, host))
    caller.queue_declare("calls")
    caller.basic_consume(REPLY_TO, lambda *reply: replies.append(reply[3]), auto_ack=True)
    caller.basic_publish("", "calls", "", pika.BasicProperties(reply_to=REPLY_TO))
    address = next_message(caller, "calls")[1].reply_to
    for other in ["/", new_host(trio)]:
        stranger = confirming(connect(trio, other, node=node))
        with pytest.raises(UnroutableError):
            stranger.basic_publish("", address, "foreign", mandatory=True)
        with pytest.raises(ChannelClosedByBroker, match="404"):
            stranger.queue_declare(address, passive=True)
        assert "is gone" in trio.attempt("queue put", address, "foreign", "--vhost", other).stderr
    confirming(connect(trio, host, node=node)).basic_publish("", address, "own", mandatory=True)
    caller.connection.process_data_events(PATIENCE_SECONDS)
    assert replies == [b"own"]


def test_deleting_a_host_closes_its_connections_on_other_nodes(trio, new_host, connect):
    host = new_host(trio)
    idle, bystander = connect(trio, host, node=3), connect(trio, new_host(trio), node=3)
    management(trio).delete(path("vhosts", host))
    with pytest.raises(ConnectionClosedByBroker, match=f"320.*{host}"):
        idle.sleep(PATIENCE_SECONDS)
    bystander.channel()
    assert f"vhost {host} not found" in refusal(connect, trio, host)
    assert "rabbitmq vhost list" in trio.attempt("queue purge jobs --vhost", host).stderr


def test_a_recreated_host_gets_no_message_of_the_old_one(broker, host, channel, connect):
    declare_delay(declare_jobs(channel))
    channel.basic_publish("", "jobs", "waiting")
    delay(channel, "old", 1500)
    management(broker).delete(path("vhosts", host))
    management(broker).put(path("vhosts", host))
    declare_delay(successor := declare_jobs(confirming(connect(broker, host))))
    delay(successor, "new", 1500)
    assert next_message(successor, "jobs")[2] == b"new"
    with pytest.raises(ConnectionClosedByBroker, match="320"):
        channel.basic_publish("", "jobs", "late")


def test_a_host_has_limits_for_queues_and_connections(broker, host, channel, connect):
    for limit in ["max-queues", "max-connections"]:
        management(broker).put(path("vhost-limits", host, limit), value=1)
    for _ in range(2):
        channel.queue_declare("first")
    with pytest.raises(ChannelClosedByBroker, match="406.*limit"):
        channel.queue_declare("second")
    assert "connection limit (1)" in refusal(connect, broker, host)
    channel.connection.close()
    connect(broker, host)


def test_the_limits_of_a_user_cover_all_hosts(guarded, new_host, connect):
    api, hosts = management(guarded), [new_host(guarded), new_host(guarded)]
    api.put("/users/limited", password=PASSWORD, tags="")
    for host in hosts:
        refusal(connect, guarded, host, "limited")
        api.put(path("permissions", host, "limited"), configure=".*", write=".*", read=".*")
    api.put("/user-limits/limited/max-connections", value=2)
    api.put("/user-limits/limited/max-channels", value=1)
    first, second = (connect(guarded, host, "limited") for host in hosts)
    assert "user connection limit (2)" in refusal(connect, guarded, hosts[0], "limited")
    first.channel().close()
    second.channel()
    with pytest.raises(ConnectionClosedByBroker, match="530.*channel limit"):
        first.channel()
    connect(guarded, hosts[0], "limited")


@pytest.mark.parametrize("is_held_without_lease", [False, True])
def test_the_http_api_works_in_a_host(broker, host, channel, is_held_without_lease):
    api, there, queue = Api(broker), {"virtual_host": host}, f"/queues/{host}"
    channel.queue_declare(host, arguments={"x-single-active-consumer": is_held_without_lease})
    api.post(f"{queue}/bindings", exchange="events", routing_keys=["#"], **there)
    assert api.get(f"{queue}/bindings", **there)["total"] == 1
    api.post("/exchanges/events/messages", messages=[{"body": "routed"}], **there)
    api.call("POST", f"{queue}/message", data="put", params=there)
    assert len(api.get(f"{queue}/messages", **there)["messages"]) == 2
    taken = api.call("POST", f"{queue}/take", params=there)["message"]
    api.refusal(404, "POST", f"{queue}/held/{taken['receipt']}/ack")
    api.call("POST", f"{queue}/held/{taken['receipt']}/ack", params=there)
    assert (taken["body"], drain(channel, host)) == ("routed", [b"put"])
    assert "no virtual host" in api.refusal(404, "GET", queue, params={"virtual_host": "missing"})


def test_queues_are_listed_across_hosts_and_a_policy_stays_in_its_own(broker):
    api, hosts = Api(broker), ["/", "#1", "2:Zürich/a.b"]
    for host in hosts:
        management(broker).put(path("vhosts", host))
        broker.run("queue create listed --vhost", host)
    broker.run("queue policy set short --queues listed --max-messages 1 --vhost", hosts[2])
    listed = broker.json("queue list listed --all-vhosts")
    assert [(queue["vhost"], queue["max_messages"]) for queue in listed] == list(zip(hosts, [None, None, 1]))
    assert [queue["vhost"] for queue in broker.json("queue list listed")] == ["/"]
    assert [len(broker.json("queue policy list --vhost", host)) for host in hosts[1:]] == [0, 1]
    token = ""
    for queue in listed:
        page = api.get("/queues", all_virtual_hosts=True, name_prefix="listed", page_size=1, page_token=token)
        assert [found["topic"] for found in page["queues"]] == [queue["topic"]]
        token = page["next_page_token"]
    assert token == ""
    assert "page_token" in api.refusal(400, "GET", "/queues?all_virtual_hosts=true&page_token=1:ü")


def test_a_dead_letter_that_is_too_large_for_one_queue_is_not_repeated_in_another(broker, connect):
    channel, body = confirming(connect(broker)), b"x" * 5000
    broker.run("topic create letters.small --partitions 1 --config max.message.bytes=2000")
    channel.exchange_declare("letters", "fanout")
    for queue in ["letters.large", "letters.small"]:
        channel.queue_declare(queue)
        channel.queue_bind(queue, "letters")
    channel.queue_declare("letters", arguments={"x-dead-letter-exchange": "letters"})
    channel.basic_publish("", "letters", body)
    channel.basic_reject(next_message(channel, "letters", auto_ack=False)[0].delivery_tag, requeue=False)
    returned = next_message(channel, "letters", auto_ack=False)[0]
    broker.run("topic alter letters.small --set max.message.bytes=9000")
    channel.basic_reject(returned.delivery_tag, requeue=False)
    assert drain(channel, "letters.large") == drain(channel, "letters.small") == [body]


def test_a_host_survives_a_crash_and_a_restore(directory, start, connect):
    nodes = start(directory.url, HIGHWATER_HTTP_API="true")
    nodes.run("cluster set backup.enable=true")
    api = management(nodes)
    api.put("/vhosts/shop", description="orders", default_queue_type="quorum")
    api.put("/vhost-limits/shop/max-queues", value=5)
    api.put("/policies/shop/short", pattern="^jobs$", definition={"max-length": 9})
    api.put("/users/clerk", password=PASSWORD, tags="management")
    api.put("/permissions/shop/clerk", configure="", write="^jobs", read=".*")
    for host in ["/", "shop"]:
        channel = declare_jobs(confirming(connect(nodes, host)))
        channel.queue_bind("jobs", "amq.fanout")
        for body in ["finished", host]:
            channel.basic_publish("amq.fanout", "", body)
        nodes.run("queue take jobs --count 1 --vhost", host)
    definitions, point = api.get("/definitions"), nodes.json("backup create")["point"]

    def check():
        for kind in ["vhosts", "parameters", "policies", "users", "permissions", "queues", "bindings"]:
            assert api.get("/definitions")[kind] == definitions[kind]
        for host in ["/", "shop"]:
            assert next_message(declare_jobs(connect(nodes, host).channel()), "jobs")[2] == host.encode()

    nodes.kill()
    nodes.start()
    check()
    nodes.destroy()
    nodes.start()
    nodes.run(f"backup restore --yes --from {point['cluster_id']} --point {point['number']}")
    check()


def test_queues_that_were_stored_before_virtual_hosts_stay_as_they_are(tmp_path, connect):
    binary = TARGET.absolute() / "released/814270e7/highwater"
    if not binary.exists():
        pytest.skip("version 0.3.0 is not built: tests/released/build builds it")
    # NServiceBus declares this stream at each start, to check RabbitMQ's version.
    older = {"nsb.v2.verify-stream-flag-enabled": {"x-queue-type": "stream"}, "jobs": {"x-queue-type": "quorum", "x-own": 1}}

    def declare():
        channel = confirming(connect(node))
        for name, arguments in older.items():
            channel.queue_declare(name, durable=True, arguments=arguments)
        return channel

    with Cluster(tmp_path, 1, {"http.api": "true", "groups.shards": 1}, binary=binary) as node:
        declare().basic_publish("", "jobs", "old")
        node.stop()
        node.binary = BINARY
        node.start()
        refusal(connect, node, "shop")
        assert "no virtual host" in node.attempt("queue delete jobs --vhost shop").stderr
        management(node).put("/vhosts/shop")
        assert next_message(declare(), "jobs")[2] == b"old"
        assert node.json("queue describe jobs")["topic"] == "jobs"
