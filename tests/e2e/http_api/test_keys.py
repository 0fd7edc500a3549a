"""Reading, watching and writing by key, over HTTP and in the console."""

import random
import re
from concurrent.futures import ThreadPoolExecutor

import pytest
from harness import DevCluster, seed, wait_for
from playwright.sync_api import expect

from http_api.api import Api
from http_api.registry import Registry, avro, avro_record, framed, in_base64

AWKWARD = "a/b?c&d=e#f+g %2F,ü"
# Its base64 has a plus sign, a slash and padding.
BINARY = in_base64(b"\xfb\xff\xfe\x00")


@pytest.fixture
def keyed(api, request):
    api.post("/topics", name=request.node.name, partitions=3, configs={"keyed": "true"})
    return f"/topics/{request.node.name}"


def write_others(api, topic, count):
    api.post(f"{topic}/records", records=[{"key": f"other {number}", "value": "other"} for number in range(count)])


def last_page(api, topic, **query):
    return list(api.pages(f"{topic}/records", **query))[-1]


def open_transaction(api, topic, key):
    """Writes a record in a transaction, and returns the handle that ends it."""
    handle = api.wait_for_success("POST", f"/transactions/{topic.split('/')[-1]}/init", json={"timeout_ms": 60000})["next"]
    token = api.post(f"{topic}/writers")["token"]
    api.post(f"{topic}/records", transaction=handle, token=token, records=[{"key": key, "value": "uncommitted"}])
    return handle


def test_any_key_is_read_and_is_written_only_if_it_is_unchanged(api, keyed):
    for key in [{"key": AWKWARD}, {"key": ""}, {"key": "line\nbreak"}, {"key_base64": BINARY}]:
        def write(value, offset, status=200):
            return api.call("POST", f"{keyed}/record", status, params={**key, "per_key": True, "expected_offset": offset}, data=value)

        write("opened", 0)
        assert write("opened again", 0, 409)["error"]["code"] == "OFFSET_MISMATCH"
        read = last_page(api, keyed, **key)
        write_others(api, keyed, 30)
        write("paid", read["next_offset"])
        write("paid again", read["next_offset"], 409)
        read = last_page(api, keyed, **key, cursor=read["cursor"])
        api.post(f"{keyed}/records", per_key=True, expected_offset=read["next_offset"], records=[{**key, "value": "closed"}])
        assert api.values(f"{keyed}/records", **key, limit=1) == ["opened", "paid", "closed"]
        assert api.values(f"{keyed}/records", **key, only_latest=True) == ["closed"]
    for typed in [BINARY, "-__-AA"]:
        assert api.get(f"{keyed}/records?only_latest=true&key_base64={typed}")["records"][0]["key_base64"] == BINARY


def test_the_index_finds_what_a_search_finds_in_both_directions_on_any_node(tmp_path):
    with DevCluster(tmp_path, 3) as nodes:
        first, second, path = Api(nodes, 1), Api(nodes, 2), "/topics/mixed/records"
        first.post("/topics", name="mixed", partitions=1, configs={"keyed": "true"})
        chance = random.Random(seed())
        keys = ["early"] * 300 + chance.choices(["hot", "rare", "other"], [100, 2, 900], k=5000) + ["late"] * 300
        first.post(path, records=[{"key": key, "value": str(number)} for number, key in enumerate(keys)])
        first.post("/topics/mixed/delete-records", partitions=[{"partition": 0, "before_offset": 20}])
        for key in ["early", "hot", "rare", "late", "none"]:
            for query in [{}, {"newest_first": True, "limit": 77}, {"newest_first": True, "contains": "77"}, {"newest_first": True, "from": 250}]:
                searched = first.values(path, key=key, partitions=0, **query)
                assert second.values(path, key=key, **query) == searched, (key, query)
        for query in [{}, {"newest_first": True}]:
            assert sum(int(page["scanned"]) for page in second.pages(path, key="rare", **query)) == keys.count("rare")


def test_large_records_of_a_key_come_in_small_pages_the_newest_first(api, keyed):
    for number in range(12):
        api.write(keyed, [f"{number:02}" + "x" * 900_000], key="large")
    pages = list(api.pages(f"{keyed}/records", key="large", newest_first=True))
    assert [int(record["value"][:2]) for page in pages for record in page["records"]] == list(reversed(range(12)))
    assert max(len(page["records"]) for page in pages) <= 6


def test_a_key_is_watched_by_long_polls_and_by_streams(api, keyed):
    api.write(keyed, ["old", "current"], key="ada")
    changes, latest = api.tail(f"{keyed}/tail?key=ada"), api.tail(f"{keyed}/tail?key=ada&only_latest=true")
    assert latest.values(1) == ["current"]
    with ThreadPoolExecutor() as threads:
        poll = threads.submit(api.get, f"{keyed}/records", cursor=last_page(api, keyed, key="ada")["cursor"], wait_ms=60_000)
        write_others(api, keyed, 30)
        api.write(keyed, ["first", "second"], key="ada")
        assert [record["value"] for record in poll.result()["records"]] == ["first", "second"]
    assert (changes.values(2), latest.values(1)) == (["first", "second"], ["second"])
    api.write(keyed, ["missed"], key="ada")
    assert api.tail(f"{keyed}/tail?key=ada", changes.last_event_id).values(1) == ["missed"]


def test_each_end_says_that_a_record_of_the_key_is_held_back(api, keyed):
    api.write(keyed, ["committed"], key="ada")
    handle = open_transaction(api, keyed, "ada")
    for query in [{}, {"only_latest": True}, {"newest_first": True}, {"partitions": "0,1,2"}]:
        page = api.get(f"{keyed}/records", key="ada", **query)
        assert ([record["value"] for record in page["records"]], page["is_at_end"], page["held_back"]) == (["committed"], True, "1"), query
    assert api.tail(f"{keyed}/tail?key=ada").next_data()["held_back"] == "1"
    write = f"{keyed}/record?key=ada&per_key=true&expected_offset={last_page(api, keyed, key='ada')['next_offset']}"
    api.refusal(409, "POST", write)
    api.post("/end-transaction", transaction=handle, commit=False)
    wait_for("nothing is held back", lambda: last_page(api, keyed, key="ada")["held_back"] == "0")
    api.post(write)


def test_a_key_with_a_schema_is_searched_by_its_json_and_looked_up_by_its_bytes(api, keyed):
    text = Registry(api).register("text", '"string"')
    key = framed(text, avro("ada"))
    api.post(f"{keyed}/records", records=[{"key_base64": key, "value": "encoded"}, {"key": "ada", "value": "plain"}])
    for query, values in [
        ({"key": "ada"}, ["encoded", "plain"]), ({"key": "ada", "only_key": True}, ["plain"]), ({"key_base64": key}, ["encoded"]),
    ]:
        assert sorted(api.values(f"{keyed}/records", decode=True, **query)) == values
    [latest] = api.get(f"{keyed}/records", key_base64=key, only_latest=True, decode=True)["records"]
    assert latest["key_decoded"]["json"] == '"ada"'


def test_requests_that_cannot_mean_one_key_are_refused(api, keyed):
    api.post("/topics", name="ordinary", partitions=1)
    api.post("/topics/ordinary/records", records=[{"key_base64": BINARY, "value": "found"}, {"key": "ada"}])
    assert api.values("/topics/ordinary/records", key_base64=BINARY) == ["found"]
    api.write(keyed, "ab", key="ada")
    of_all, of_ada = (api.get(f"{keyed}/records", limit=1, **query)["cursor"] for query in [{}, {"key": "ada"}])
    backward = api.get(f"{keyed}/records", key="ada", newest_first=True, limit=1)["cursor"]
    for method, path, cause in [
        ("GET", "/topics/ordinary/records?key=ada&only_key=true", "keyed"),
        ("GET", "/topics/ordinary/tail?key=ada&only_latest=true", "keyed"),
        ("POST", "/topics/ordinary/record?key=ada&per_key=true&expected_offset=0", "keyed"),
        ("POST", f"{keyed}/record?key=ada&per_key=true", "expected_offset"),
        ("GET", f"{keyed}/records?only_latest=true", "needs 'key'"),
        ("GET", f"{keyed}/records?key=ada&key_base64=YWRh", "not both"),
        ("GET", f"{keyed}/records?key_base64=!", "must be base64"),
        ("GET", f"{keyed}/records?key=ada&only_key=true&partitions=0", "leave out 'partitions'"),
        ("GET", f"{keyed}/records?key=ada&only_key=true&from=-2", "counts the records of all keys"),
        ("GET", f"{keyed}/records?key=ada&only_latest=true&newest_first=true", "leave out 'newest_first'"),
        ("GET", f"{keyed}/records?key=bob&cursor={of_ada}", "another 'key'"),
        ("GET", f"{keyed}/records?key=ada&only_latest=true&cursor={of_ada}", "another 'key'"),
        ("GET", f"{keyed}/records?key=ada&only_key=true&cursor={of_all}", "another 'key'"),
        ("GET", f"{keyed}/records?key=ada&cursor={backward}", "other direction"),
        ("GET", f"{keyed}/records?key=ada&newest_first=true&cursor={of_ada}", "other direction"),
    ]:
        assert cause in api.refusal(400, method, path), path


@pytest.mark.parametrize("by", ["button", "command"])
def test_the_console_creates_a_keyed_topic_and_offers_nothing_that_it_refuses(console, api, by):
    name = f"keyed-by-{by}"
    console.open("/topics").press("Create topic")
    console.fill(name=name, kind="keyed", partitions="2")
    console.check_layout("create-keyed-topic")
    console.confirm(by)
    expect(console.open("/topics").main.get_by_role("row", name=name).locator(".badge").first).to_have_text("keyed")
    console.check_layout("keyed-topics")
    console.open(f"/topics/{name}").shows("Kindkeyed", "2 fixed")
    expect(console.main.get_by_role("button", name="Add partitions")).to_have_count(0)
    console.check_layout("keyed-topic")
    console.follow("Settings")
    expect(console.main.get_by_role("row", name="keyed true")).to_have_text("keyedtruetopic")
    console.press("Write a record")
    expect(console.dialog.locator("[name=partition]")).to_have_count(0)
    console.fill(key="ada", value="opened")
    console.confirm(by)
    assert api.values(f"/topics/{name}/records", key="ada", only_latest=True) == ["opened"]


def test_the_console_finds_a_key_shows_its_latest_value_and_follows_it(console, api, keyed):
    api.write(keyed, [f'{{"balance": {number}}}' for number in range(150)], key=AWKWARD)
    write_others(api, keyed, 5000)
    console.open(f"{keyed}/records?partitions=0").fill(search=AWKWARD)
    console.press("Show")
    console.shows("100 records, the newest first · from the index of keys")
    console.shows('"balance": 149', card="Latest value")
    expect(console.entries.first).to_contain_text('{"balance": 149}')
    console.press("Older records")
    expect(console.entries.nth(149)).to_contain_text('{"balance": 0}')
    console.fill(**{"from": "147"})
    console.press("Show")
    expect(console.entries).to_have_text([re.compile(f": {number}}}") for number in [147, 148, 149]])
    console.check_layout("key")

    console.press("Follow live")
    console.shows("New records will appear here")
    write_others(api, keyed, 30)
    api.write(keyed, ["changed"], key=AWKWARD)
    expect(console.entries).to_have_text([re.compile("changed")])
    console.shows("changed", card="Latest value")
    api.post(f"{keyed}/records", records=[{"key": AWKWARD}])
    console.shows("The key was deleted", card="Latest value")
    handle = open_transaction(api, keyed, AWKWARD)
    console.shows("An open transaction holds back 1 offset", "a newer record is held back")
    console.check_layout("key-held-back")
    api.post("/end-transaction", transaction=handle, commit=True)
    console.shows("uncommitted", card="Latest value")
    expect(console.main).not_to_contain_text("held back")


def test_the_console_leads_from_the_json_of_a_key_to_its_records(console, api, keyed):
    schema = Registry(api).register("account", avro_record("Account", id="long"))
    api.write(keyed, ["opened", "closed"], key_base64=framed(schema, avro(7)))
    console.open(f"{keyed}/records").fill(search='{"id": 7}')
    console.press("Show")
    console.shows("No record has this key")
    console.check_layout("no-such-key")
    console.follow("Search the decoded keys")
    console.shows("2 searched")
    console.entries.last.click()
    console.follow("All records of this key")
    console.shows("2 records, the newest first · from the index of keys")
    console.shows("closed", card="Latest value")


def test_a_key_is_erased_by_its_text_or_its_bytes(api, keyed):
    keys = [{"key": AWKWARD}, {"key_base64": BINARY}]
    api.post(f"{keyed}/records", records=[key | {"value": "event"} for key in [*keys, {"key": "bob"}] * 2])
    for key in keys:
        assert api.post(f"{keyed}/erase-key", **key)["had_records"]
        [tombstone] = last_page(api, keyed, **key)["records"]
        assert "value" not in tombstone and tombstone["headers"][0]["key"] == "highwater-erased"
    assert len(last_page(api, keyed, key="bob")["records"]) == 2
