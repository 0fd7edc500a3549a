"""The nodes, buckets and browsers of the tests, and what pytest reports about a failed or a skipped test."""

import itertools
import shutil
import tomllib
from collections import defaultdict
from collections.abc import Callable, Generator, Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest
from harness import IS_QUICK, Cluster, DevCluster, debian_program, log_tails, skipped
from playwright.sync_api import Browser

from backup.bucket_clusters import KEYS, BucketCluster, Directory, Minio
from backup.counting_bucket import CountingBucket
from http_api.api import Api
from http_api.browser import Console, chromium

SMALL_AND_QUICK = {
    "HIGHWATER_MAINTENANCE_INTERVAL": "300ms", "HIGHWATER_GROUPS_SHARDS": "2", "HIGHWATER_GROUPS_INITIAL_REBALANCE_DELAY": "0s",
}
# Each of their tests needs a browser, or clusters of its own. A quick run has one test for each pattern.
LONG_KINDS = ["backup/test_*.py", "http_api/test_console_*.py"]
# A quick run has one test for each of these modules.
LONG_MODULES = ["rabbitmq/test_*.py", "schemas/test_*.py", "clients/test_*_package.py"]


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(items: list[pytest.Function]) -> None:
    """Marks all but the first test of each long kind or module as `full`."""
    first: dict[str, str] = {}
    for item in items:
        kind = next(filter(item.path.match, LONG_KINDS), str(item.path))
        is_first = first.setdefault(kind, item.originalname) == item.originalname
        if any(map(item.path.match, LONG_KINDS + LONG_MODULES)) and not is_first and not item.get_closest_marker("quick"):
            item.add_marker("full")


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Function) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Adds the ends of the logs to the report of a failure."""
    report = yield
    if report.failed:
        fixtures = (item.funcargs or {}).values()
        folders = {each.folder if isinstance(each, Cluster) else each for each in fixtures if isinstance(each, Cluster | Path)}
        for folder in sorted(folders):
            report.sections.append((f"logs in {folder}", log_tails(folder)))
    return report


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    list_slowest_modules(terminalreporter)
    list_skipped(terminalreporter)


def list_slowest_modules(terminalreporter: pytest.TerminalReporter) -> None:
    seconds: defaultdict[str, float] = defaultdict(float)
    for report in itertools.chain(*terminalreporter.stats.values()):
        if isinstance(report, pytest.TestReport):
            seconds[report.fspath] += report.duration
    terminalreporter.line("slowest modules:")
    for module in sorted(seconds, key=lambda module: -seconds[module])[:20]:
        terminalreporter.line(f"  {seconds[module]:4.0f} s  {module}")


def list_skipped(terminalreporter: pytest.TerminalReporter) -> None:
    """Lists the skipped tests, and the parts that other tests have skipped with `record_property("skipped", line)`."""
    if IS_QUICK:
        terminalreporter.line(skipped("further cases in all folders", ".ci/run --full runs them"))
    for report in terminalreporter.stats.get("skipped", []):
        terminalreporter.line(skipped(report.nodeid, report.longrepr[2].removeprefix("Skipped: ")))
    for report in terminalreporter.stats.get("passed", []):
        for line in (value for name, value in report.user_properties if name == "skipped"):
            terminalreporter.line(line)


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[DevCluster]:
    with DevCluster(tmp_path_factory.mktemp("node")) as running:
        yield running


@pytest.fixture
def api(node: DevCluster) -> Api:
    return Api(node)


@pytest.fixture
def topic(api: Api, request: pytest.FixtureRequest) -> str:
    """The path of a new topic with three partitions."""
    api.post("/topics", name=request.node.name, partitions=3)
    return f"/topics/{request.node.name}"


@pytest.fixture
def queue(api: Api, request: pytest.FixtureRequest) -> str:
    """The path of a new queue. That of its dead letters ends with `.dead`."""
    api.post("/queues", name=request.node.name, dead_letter_queue=f"{request.node.name}.dead")
    return f"/queues/{request.node.name}"


@pytest.fixture(scope="module")
def secure(tmp_path_factory: pytest.TempPathFactory) -> Iterator[DevCluster]:
    with DevCluster(tmp_path_factory.mktemp("secure"), 1, "--secure") as running:
        yield running


@pytest.fixture(scope="module")
def admin(secure: DevCluster) -> Api:
    profile = tomllib.loads((secure.folder / "secrets/admin.toml").read_text())
    identity = secure.folder / "admin.pem"
    identity.write_text(profile["certificate"] + profile["key"])
    return Api(secure, scheme="https", verify=str(secure.folder / "secrets/ca.pem"), cert=str(identity))


@pytest.fixture(scope="module")
def browser() -> Iterator[Browser]:
    if not (program := debian_program("chromium", "fonts-dejavu-core")):
        pytest.skip("chromium is not installed")
    with chromium(program) as running:
        yield running


@pytest.fixture
def console_of(browser: Browser) -> Iterator[Callable[[Cluster], Console]]:
    """Opens consoles. The test fails if one of them logs an error."""
    consoles = []

    def open_console(nodes: Cluster) -> Console:
        consoles.append(Console(browser, nodes))
        return consoles[-1]

    yield open_console
    for console in consoles:
        errors = list(console.errors)
        console.page.context.close()
        assert errors == []


@pytest.fixture
def console(console_of: Callable[[Cluster], Console], node: DevCluster) -> Console:
    return console_of(node)


@pytest.fixture
def directory(tmp_path: Path) -> Directory:
    return Directory(tmp_path)


@pytest.fixture
def counting() -> Iterator[CountingBucket]:
    with CountingBucket() as bucket:
        yield bucket
        bucket.shutdown()


@pytest.fixture
def s3(tmp_path: Path) -> Iterator[Minio]:
    if not shutil.which("minio"):
        pytest.skip("minio is not installed")
    server = Minio(tmp_path)
    yield server
    server.stop()


@pytest.fixture(params=["directory", "s3"])
def bucket(request: pytest.FixtureRequest) -> object:
    return request.getfixturevalue(request.param)


@pytest.fixture
def start(tmp_path: Path) -> Iterator[Callable[..., BucketCluster]]:
    """Starts clusters with a node for each address of a bucket. No log of a node may contain a key."""
    numbers = itertools.count()

    def start_cluster(*urls: str, **variables: str) -> BucketCluster:
        return clusters.enter_context(BucketCluster(tmp_path / f"cluster-{next(numbers)}", urls, SMALL_AND_QUICK | variables))

    with ExitStack() as clusters:
        yield start_cluster
    for log in tmp_path.glob("cluster-*/*.log"):
        assert not any(key in log.read_text() for key in KEYS.values()), log
