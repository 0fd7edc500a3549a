"""The console with many topics and groups, and a large topic. Only the full size, with a release build, checks times."""

import os
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor

from harness import DevCluster, wait_for
from playwright.sync_api import expect

from http_api.api import Api

IS_FULL = os.environ.get("HIGHWATER_SCALE") == "full"
NAMES, RECORDS = (10_000, 10 << 20) if IS_FULL else (110, 10_000)


def open_in_time(console, path, text):
    began = time.monotonic()
    console.page.evaluate("path => location.hash = path", path)
    console.page.wait_for_function("text => document.querySelector('main[aria-busy=false]')?.textContent.includes(text)", arg=text)
    seconds = time.monotonic() - began
    print(f"{seconds:.2f} s for {path}")
    assert seconds < 1 or not IS_FULL


def test_long_lists_come_in_pages(console_of, tmp_path):
    def add(number):
        api.post("/topics", name=f"t{number:05}", partitions=1)
        offsets = [{"topic": name} for name in ["shared", f"t{number:05}"]]
        api.wait_for_success("POST", f"/groups/g{number:05}/offsets", json={"offsets": offsets})

    with DevCluster(tmp_path) as node, ThreadPoolExecutor(16) as threads:
        api = Api(node)
        api.post("/topics", name="shared", partitions=1)
        api.write("/topics/shared", "a")
        list(threads.map(add, range(NAMES)))
        wait_for("all lags are known", lambda: api.post("/lags", topics=["shared"])["total"] == NAMES)
        console = console_of(node).open("/access")
        for path, text in [("/", "healthy"), ("/topics", "t00038"), ("/groups/g00007", "Coordinator"), ("/groups", "g00039")]:
            open_in_time(console, path, text)
        console.follow("Next page")
        expect(console.main.locator("tbody tr").first).to_contain_text("g00040")
        console.fill(contains="G0000")
        console.page.keyboard.press("Enter")
        expect(console.main.locator("tbody tr")).to_have_count(10)
        open_in_time(console, "/topics/shared", "1 to 100 of")
        console.press("Next rows")
        console.shows("g00100")
        console.page.close()


def test_a_search_in_a_large_topic_shows_its_progress_and_can_be_stopped(console_of, tmp_path):
    with DevCluster(tmp_path) as node:
        api = Api(node)
        api.post("/topics", name="large", partitions=1)
        fill = f'yes {"x" * 1024} | head -{RECORDS} | "$@"'
        subprocess.run(["sh", "-c", fill, "sh", *node.command("produce large --quiet")], check=True)
        api.write("/topics/large", ["needle"])
        console, records = console_of(node).open(), "/topics/large/records"
        for query, text in [("", "needle"), (f"?from={RECORDS // 2}", f"0 : {RECORDS // 2}"), ("?from=-1d", "0 : 0")]:
            open_in_time(console, records + query, text)
        if not IS_FULL:
            # Makes the search last.
            api.post("/quotas", user="ANONYMOUS", consume_bytes_per_second=200_000)
        open_in_time(console, f"{records}?search=needle&from=earliest", "searched ·")
        console.press("Stop")
        console.shows("Nothing so far", "to go")
        console.check_layout("search")
        api.post("/quotas", user="ANONYMOUS", consume_bytes_per_second=10**12)
        console.press("Continue")
        console.shows(f"1 record · {RECORDS + 1:,} searched")
        console.page.close()
