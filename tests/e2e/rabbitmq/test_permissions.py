"""RabbitMQ's users on a node with logins: what their permissions allow, and that they never open Kafka's topics."""

import base64
import hashlib
import http.client
import itertools
import subprocess
from contextlib import closing, contextmanager

import pika
import pytest
from confluent_kafka.admin import AdminClient
from harness import PATIENCE_SECONDS, wait_for
from pika.exceptions import AMQPConnectionError, ChannelClosedByBroker

from rabbitmq.brokers import PASSWORD, Management, PasswordCluster, confirming, connection, drain, next_message, path

NUMBERS = itertools.count(1)


class Node(PasswordCluster):
    def __init__(self, folder, bucket=None):
        super().__init__(folder, 1, {"groups.shards": 1, "storage.url": bucket})

    def own_api(self, **options):
        return Management(f"http://{self.address('http')}", **options)

    def account(self, host="/", name=None, tags="", algorithm="sha256", **patterns):
        name = name or unique("user")
        hashed = base64.b64encode(b"salt" + hashlib.new(algorithm, b"salt" + PASSWORD.encode()).digest()).decode()
        self.admin.put(path("users", name), password_hash=hashed, hashing_algorithm=f"rabbit_password_hashing_{algorithm}", tags=tags)
        self.permit(name, host, **patterns)
        return name

    def permit(self, user, host, configure=".*", write=".*", read=".*"):
        self.admin.put(path("permissions", host, user), configure=configure, write=write, read=read)

    def adopted_queue(self):
        name = unique("topic")
        self.create_topic(name, 1)
        self.run("queue create", name)
        return name


def unique(prefix):
    return f"{prefix}{next(NUMBERS)}"


@contextmanager
def refused(words="", code=403):
    with pytest.raises(ChannelClosedByBroker) as closed:
        yield
    assert closed.value.reply_code == code and words in closed.value.reply_text


def cannot_connect(words, *arguments):
    with pytest.raises(AMQPConnectionError, match=words), connection(*arguments):
        pass


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    with Node(tmp_path_factory.mktemp("permissions")) as running:
        yield running


@pytest.fixture
def shop(node):
    node.admin.put(path("vhosts", name := unique("shop")))
    return name


@pytest.mark.parametrize("algorithm", ["sha256", "sha512", "md5"])
def test_an_imported_hash_logs_in_to_its_hosts_only(node, shop, connect, algorithm):
    user = node.account(shop, tags="management", algorithm=algorithm)
    assert connect(node, shop, user).is_open
    assert [host["name"] for host in node.api(user).get("/vhosts")] == [shop]
    cannot_connect("530", node, "/", user)


def test_a_wrong_password_is_refused_and_so_is_a_connection_without_tls_by_default(node, guarded):
    cannot_connect("403", node, "/", node.account(), "wrong")
    with pytest.raises(pika.exceptions.IncompatibleProtocolError):
        pika.BlockingConnection(pika.ConnectionParameters("127.0.0.1", guarded.ports["amqp"][0]))


def test_only_guest_needs_a_loopback_address_unless_a_setting_lets_it_in(node):
    own = [word for word in subprocess.run(["hostname", "-I"], capture_output=True, text=True).stdout.split() if "." in word]
    if not own:
        pytest.skip("this machine has only loopback addresses")

    def status(source, target, user=None):
        login = {"Authorization": "Basic " + base64.b64encode(f"{user}:{PASSWORD}".encode()).decode()} if user else {}
        with closing(http.client.HTTPConnection(node.address("management"), source_address=(source, 0))) as client:
            client.request("GET", target, headers=login)
            return client.getresponse().status

    guest, other = node.account(name="guest", tags="management"), node.account(tags="management")
    assert status("127.0.0.1", "/api/whoami", guest) == status(own[0], "/api/whoami", other) == 200
    assert status(own[0], "/api/whoami", guest) == status(own[0], "/api/whoami") == 401
    assert status(own[0], "/metrics") == 403
    for value, expected in [("true", 200), ("false", 401)]:
        node.run(f"cluster set amqp.remote.guest.enable={value}")
        assert status(own[0], "/api/whoami", guest) == expected


# The names that a request needs each right for. The queue `q` and the exchanges `x` and `y` exist.
NEEDS = [
    (lambda on: on.queue_declare("q", passive=True), {}),
    (lambda on: on.exchange_declare("x", passive=True), {}),
    (lambda on: on.queue_declare("q", durable=True), {"configure": "q"}),
    (lambda on: on.queue_declare("d", durable=True, arguments={"x-dead-letter-exchange": "x"}),
     {"configure": "d", "read": "d", "write": "x"}),
    (lambda on: on.exchange_declare("a", arguments={"alternate-exchange": "x"}), {"configure": "a", "read": "a", "write": "x"}),
    (lambda on: on.queue_bind("q", "x", "key"), {"write": "q", "read": "x"}),
    (lambda on: on.exchange_bind("y", "x"), {"write": "y", "read": "x"}),
    (lambda on: on.basic_publish("x", "key", b"", mandatory=True), {"write": "x"}),
    (lambda on: on.basic_publish("", "q", b"", mandatory=True), {"write": "amq.default"}),
    (lambda on: next_message(on, "q"), {"read": "q"}),
    (lambda on: on.queue_purge("q"), {"read": "q"}),
    (lambda on: on.queue_unbind("q", "x", "key"), {"write": "q", "read": "x"}),
    (lambda on: on.queue_delete("q"), {"configure": "q"}),
    (lambda on: on.exchange_delete("x"), {"configure": "x"}),
]


def test_each_request_needs_exactly_the_permissions_that_it_needs_in_rabbitmq(node, shop, connect):
    opened = connect(node, shop, user := node.account(shop))
    channel = opened.channel()
    channel.queue_declare("q", durable=True)
    channel.exchange_declare("x")
    channel.exchange_declare("y")
    for request, needs in NEEDS:
        for right, name in needs.items():
            node.permit(user, shop, **{right: f"^(?!{name}$)"})
            kind = "queue" if name in "qd" else "exchange"
            with refused(f"{right} access to {kind} '{name}' in vhost '{shop}' refused for user '{user}'"):
                request(confirming(opened))
        node.permit(user, shop, **{right: needs.get(right, "") for right in ["configure", "write", "read"]})
        request(confirming(opened))
    wait_for("the deletion is in the audit log", lambda: f'delete queue "q" in vhost "{shop}"' in node.log())
    assert f'change the permissions of user "{user}"' in node.log() and "write access to exchange 'x'" in node.log()
    assert PASSWORD not in node.log()


def test_topic_permissions_limit_the_routing_keys_of_messages_copies_and_bindings(node, shop, connect):
    opened = connect(node, shop, user := node.account(shop))
    for exchange in ["amq.topic", "amq.direct"]:
        node.admin.put(path("topic-permissions", shop, user), exchange=exchange, write="^{username}$", read="^{vhost}")
    channel = confirming(opened)
    channel.exchange_bind("amq.fanout", "amq.topic", f"{shop}.#")
    channel.basic_publish("amq.topic", user, b"")
    channel.basic_publish("amq.direct", "other", b"")
    for key, headers in [("other", {}), (user, {"BCC": ["other"]})]:
        with refused("write access to topic 'other'"):
            confirming(opened).basic_publish("amq.topic", key, b"", pika.BasicProperties(headers=headers))
    with refused("read access to topic '#'"):
        channel.exchange_bind("amq.fanout", "amq.topic", "#")


def test_no_permission_restricts_a_listed_administrator(node, shop, connect, tmp_path):
    user = node.account(shop)
    node.admin.put(path("topic-permissions", shop, user), exchange="amq.topic", write="^own$", read="^own$")
    (tmp_path / "password").write_text(PASSWORD)
    node.run("user create", user, "--password-file", tmp_path / "password")
    with refused("write access to topic 'other'"):
        confirming(connect(node, shop, user)).basic_publish("amq.topic", "other", b"")
    node.run("cluster set", f"super.users=User:{user}")
    confirming(connect(node, shop, user)).basic_publish("amq.topic", "other", b"")


def test_permissions_also_apply_over_http_and_no_consumer_sees_the_sender(node, shop, connect):
    channel = connect(node, shop, node.account(shop)).channel()
    channel.queue_declare("jobs", durable=True)
    writer, reader = (node.own_api(auth=(node.account(shop, **{lacks: ""}), PASSWORD)) for lacks in ["read", "write"])
    put, take = (f"/v1/queues/jobs/{verb}?virtual_host={shop}" for verb in ["message", "take"])
    assert reader.send("POST", put, data="job").status_code == writer.send("POST", take).status_code == 403
    for _ in range(2):
        writer.call("POST", put, data="job")
    taken = reader.send("POST", take)
    assert taken.status_code == 200 and "sender" not in f"{taken.text}{taken.headers}"
    assert next_message(channel, "jobs")[1].headers is None


@pytest.mark.parametrize("pattern", [r"^[\w-.]+$", r"^[\w\-]{1,255}$"])
def test_a_pattern_in_pcres_syntax_works_in_a_permission_and_a_policy(node, shop, connect, pattern):
    node.admin.put(path("policies", shop, "short"), pattern=pattern, definition={"max-length": 5})
    channel = connect(node, shop, node.account(shop, configure=pattern)).channel()
    channel.queue_declare("new-jobs", durable=True)
    assert node.admin.get(path("queues", shop, "new-jobs"), columns="policy") == {"policy": "short"}
    with refused("configure access"):
        channel.queue_declare("new/jobs", durable=True)


def test_only_an_impersonator_names_another_user(node, connect):
    message = ("amq.fanout", "", b"", pika.BasicProperties(user_id="other"))
    confirming(connect(node, "/", node.account(tags="impersonator"))).basic_publish(*message)
    with refused("user_id", 406):
        confirming(connect(node, "/", node.account(tags="administrator"))).basic_publish(*message)


def test_a_running_consumer_is_cancelled_after_it_has_lost_its_permission(node, shop, connect):
    publisher = confirming(connect(node, shop, node.account(shop)))
    publisher.queue_declare("jobs", durable=True)
    messages = connect(node, shop, user := node.account(shop)).channel().consume("jobs", True, inactivity_timeout=PATIENCE_SECONDS)
    publisher.basic_publish("", "jobs", b"first")
    assert next(messages)[2] == b"first"
    node.admin.delete(path("permissions", shop, user))
    publisher.basic_publish("", "jobs", b"second")
    assert next(messages, "cancelled") == "cancelled"
    assert next_message(publisher, "jobs")[2] == b"second"


def test_a_new_hash_ends_a_login_only_if_it_is_of_another_password(node, connect):
    def store(password, salt):
        hashed = base64.b64encode(salt + hashlib.sha512(salt + password.encode()).digest()).decode()
        node.admin.put(path("users", user), password_hash=hashed, hashing_algorithm="rabbit_password_hashing_sha512", tags="")

    channel = confirming(connect(node, "/", user := node.account()))
    for salt in [b"1111", b"2222"]:
        store(PASSWORD, salt)
        channel.basic_publish("amq.fanout", "", b"")
    store("another", b"2222")
    with pytest.raises(pika.exceptions.ConnectionClosedByBroker):
        channel.basic_publish("amq.fanout", "", b"")


def test_permissions_and_logins_end_with_their_host_or_their_user(node, shop, connect):
    node.permit(user := node.account(), shop)
    node.admin.delete(path("vhosts", shop))
    node.admin.put(path("vhosts", shop))
    cannot_connect("530", node, shop, user)
    channel = confirming(connect(node, "/", user))
    node.admin.put(path("users", user), password=PASSWORD, tags="")
    channel.basic_publish("amq.fanout", "", b"the same password keeps the login")
    node.run("user delete", user)
    with pytest.raises(pika.exceptions.ConnectionClosedByBroker):
        channel.basic_publish("amq.fanout", "", b"")
    node.admin.put(path("users", user), password=PASSWORD, tags="")
    cannot_connect("530", node, "/", user)


def test_an_administrator_with_all_permissions_has_no_right_to_topics_or_the_cluster(node, connect):
    node.create_topic(topic := unique("public"), 1)
    node.run("produce", topic, input="record\n")
    node.run("acl add * all --topic", topic)
    node.admin.put(path("users", user := node.account()), password=PASSWORD, tags="administrator")
    direct = node.own_api(auth=(user, PASSWORD))
    for client in [direct, node.own_api(cookies=direct.send("POST", "/login").cookies)]:
        for target in [f"/v1/topics/{topic}", "/v1/users", f"/subjects/{topic}-value/versions"]:
            assert client.send("GET", target).status_code == 403, target
    kafka = AdminClient({
        "bootstrap.servers": node.address("kafka"), "security.protocol": "SASL_SSL", "ssl.ca.location": str(node.secrets / "ca.pem"),
        "sasl.mechanisms": "SCRAM-SHA-256", "sasl.username": user, "sasl.password": PASSWORD,
    })
    assert kafka.list_topics(timeout=PATIENCE_SECONDS).topics == {}
    opened = connect(node, "/", user)
    channel = confirming(opened)
    channel.queue_declare(topic, durable=True)
    channel.basic_publish("", topic, b"message")
    assert drain(channel, topic) == [b"message"] and node.records(topic) == [("", "record")]

    stream = {"queue": unique("view"), "durable": True, "arguments": {"x-queue-type": "stream", "x-topic": topic, "x-partition": 0}}
    with refused(f"read topic {topic}"):
        channel.queue_declare(**stream)
    node.run("acl add", user, "read", "--topic", topic)
    assert list(kafka.list_topics(timeout=PATIENCE_SECONDS).topics) == [topic]
    opened.channel().queue_declare(**stream)
    other = connect(node, "/", node.account()).channel()
    other.basic_qos(prefetch_count=1)
    with refused():
        other.basic_consume(stream["queue"], print)


@pytest.fixture(params=["adopted", "denied"])
def closed(request, node):
    """An account with all permissions, a queue that is closed to it, and the command that opens the queue."""
    user = node.account(tags="policymaker")
    if request.param == "adopted":
        queue = node.adopted_queue()
        return user, queue, f"acl add {user} all --topic {queue}"
    node.admin.put(path("queues", "/", queue := unique("denied")), durable=True)
    node.run(f"acl add {user} all --topic {queue} --deny")
    return user, queue, f"acl remove {user} all --topic {queue} --deny"


def test_no_request_or_policy_leads_to_a_closed_queue(node, closed, connect):
    user, queue, _ = closed
    opened, exchange = connect(node, "/", user), unique("entrance")
    opened.channel().exchange_declare(exchange, "fanout")
    node.admin.post(path("bindings", "/", "e", exchange, "q", queue), routing_key="")
    for request in [
        lambda on: on.basic_get(queue),
        lambda on: on.queue_purge(queue),
        lambda on: on.queue_delete(queue),
        lambda on: on.basic_publish("", queue, b""),
        lambda on: on.basic_publish("", "other", b"", pika.BasicProperties(headers={"CC": [queue]})),
        lambda on: on.basic_publish(exchange, "", b""),
        lambda on: on.queue_bind(queue, "amq.fanout"),
        lambda on: on.exchange_bind(exchange, "amq.fanout"),
        lambda on: on.exchange_declare("detour", arguments={"alternate-exchange": exchange}),
        lambda on: on.queue_declare("detour", arguments={"x-dead-letter-exchange": exchange}),
        lambda on: on.queue_declare("detour", arguments={"x-dead-letter-exchange": "", "x-dead-letter-routing-key": queue}),
    ]:
        with refused():
            request(confirming(opened))
    policy = path("policies", "/", queue)
    for key in ["dead-letter-exchange", "alternate-exchange"]:
        assert node.api(user).send("PUT", policy, json={"pattern": "detour", "definition": {key: exchange}}).status_code == 401
    node.api(user).send("PUT", policy, json={"pattern": f"^{queue}$", "definition": {"message-ttl": 0}})
    assert not node.admin.get(path("queues", "/", queue)).get("policy")


def test_a_dead_letter_and_a_delayed_message_wait_until_their_queue_is_opened(node, closed, connect):
    user, queue, opening = closed
    channel = confirming(connect(node, "/", user))
    channel.exchange_declare(exchange := unique("later"), "x-delayed-message", arguments={"x-delayed-type": "fanout"})
    channel.queue_declare(own := unique("own"), durable=True, arguments={"x-dead-letter-exchange": exchange})
    node.admin.post(path("bindings", "/", "e", exchange, "q", queue), routing_key="")

    def refusals():
        return sum("for a dead letter" in line and f'"{user}"' in line for line in node.log().splitlines())

    channel.basic_publish("", own, b"dead")
    channel.basic_reject(next_message(channel, own, auto_ack=False)[0].delivery_tag, requeue=False)
    returned = next_message(channel, own, auto_ack=False)[0]
    channel.basic_publish("", own, b"delayed", pika.BasicProperties(headers={"x-delay": 1}))
    channel.basic_reject(next_message(channel, own, auto_ack=False)[0].delivery_tag, requeue=False)
    wait_for("both are refused", lambda: refusals() >= 2)
    assert node.admin.post(path("queues", "/", queue, "get"), count=1, ackmode="ack_requeue_true", encoding="auto") == []
    node.run(opening)
    channel.basic_reject(returned.delivery_tag, requeue=False)
    assert {next_message(channel, queue)[2] for _ in range(2)} == {b"dead", b"delayed"}


def test_an_account_cannot_steer_the_dead_letters_of_others_into_a_topic(node, connect):
    channel, topic = confirming(connect(node, "/", node.account())), node.adopted_queue()
    channel.queue_declare(own := unique("own"), durable=True, arguments={"x-dead-letter-exchange": ""})
    channel.queue_bind(own, "amq.direct", topic)
    node.admin.post("/exchanges/%2F/amq.direct/publish", routing_key=topic, payload="a", payload_encoding="string", properties={})
    channel.basic_reject(next_message(channel, own, auto_ack=False)[0].delivery_tag, requeue=False)
    assert wait_for("the message is somewhere", lambda: node.records(topic) or drain(channel, own)) == [b"a"]


def test_an_administrator_manages_accounts_but_no_user_with_rules(node):
    administrator, ruled = node.api(node.account(tags="administrator")), node.account()
    administrator.put(path("users", ruled), password="allowed", tags="")
    for user in [ruled, "certified"]:
        node.run("acl add", user, "read", "--topic", "ledger")
    for user in [ruled, "certified", "ANONYMOUS"]:
        assert administrator.send("PUT", path("users", user), json={"password": "mine", "tags": ""}).status_code in {400, 401}
    assert not administrator.get(path("users", ruled)).get("password_hash")
    assert node.api(node.account(tags="monitoring,policymaker")).send("GET", "/users").status_code == 401
    node.run("acl add", restricted := node.account(tags="administrator"), "read", "--topic", "ledger", "--deny")
    assert node.api(restricted).send("PUT", "/users/second", json={"password": "mine", "tags": ""}).status_code == 401


@pytest.mark.parametrize("earlier, given", [("rabbitmq-admin", "admin"), ("admin", "rabbitmq-admin")])
def test_an_account_named_admin_keeps_its_name_for_rabbitmqs_programs(node, shop, connect, earlier, given):
    node.account(shop, earlier)
    api = node.api(node.account(shop, given))
    for name in [given, earlier]:
        node.run("rabbitmq user set", name, "--tags=administrator")
    api.put(path("topic-permissions", shop, "admin"), exchange="amq.topic", write="^{username}$", read="")
    for name in ["admin", "rabbitmq-admin"]:
        confirming(connect(node, shop, name)).basic_publish("amq.topic", "admin", b"", pika.BasicProperties(user_id=name))
        assert node.api(name).get("/whoami")["name"] == api.get(path("users", name))["name"] == name
        assert {permission["user"] for permission in api.get(path("users", name, "permissions"))} == {name}
    assert {opened["user"] for opened in api.get("/connections/username/admin")} == {given}
    for users in [api.get("/users"), api.get("/definitions")["users"]]:
        assert [user["name"] for user in users if "admin" in user["name"]] == [given]
    for permissions in [api.get("/permissions"), api.get("/definitions")["topic_permissions"]]:
        assert {permission["user"] for permission in permissions if "admin" in permission["user"]} == {given}
    node.admin.delete("/users/admin")
    cannot_connect("403", node, shop, "admin")


def test_an_account_named_admin_neither_becomes_nor_replaces_the_clusters_admin(node, connect, tmp_path):
    (file := tmp_path / "password").write_text(own := "the password of the cluster's admin")
    node.run("user create admin --password-file", file)
    node.api(node.account(name="admin", tags="administrator")).put("/users/admin", password=PASSWORD, tags="administrator")
    queue, direct = node.adopted_queue(), node.own_api(auth=("admin", PASSWORD))
    for client in [direct, node.own_api(cookies=direct.send("POST", "/login").cookies)]:
        assert [client.send("GET", target).status_code for target in [f"/v1/topics/{queue}", "/v1/users"]] == [403, 403]
    kafka = AdminClient({
        "bootstrap.servers": node.address("kafka"), "security.protocol": "SASL_SSL", "ssl.ca.location": str(node.secrets / "ca.pem"),
        "sasl.mechanisms": "PLAIN", "sasl.username": "admin", "sasl.password": PASSWORD,
    })
    assert kafka.list_topics(timeout=PATIENCE_SECONDS).topics == {}
    with refused():
        connect(node, "/", "admin").channel().basic_get(queue)
    node.own_api(auth=("admin", own)).get("/v1/users")
    node.api("admin").delete("/users/admin")
    node.own_api(auth=("admin", own)).get("/v1/users")


def test_a_restore_brings_accounts_back_and_gives_a_new_one_no_saved_rule(tmp_path):
    (bucket := tmp_path / "bucket").mkdir()
    with Node(tmp_path / "saved", bucket.as_uri()) as saved:
        saved.admin.put("/vhosts/shop")
        saved.account("shop", "clerk", configure="^own")
        saved.run("acl add billing all --cluster")
        saved.run("cluster set backup.enable=true")
        saved.run("backup create")
    with Node(tmp_path / "restored", bucket.as_uri()) as restored:
        restored.account(name="billing")
        restored.run("backup restore --yes")
        cannot_connect("403", restored, "/", "billing")
        with connection(restored, "shop", "clerk") as opened:
            opened.channel().exchange_declare("own")
            with refused("configure access"):
                opened.channel().exchange_declare("other")
