"""The package for TypeScript as a user gets it: README.md's command and examples, and what the drivers do not reach."""

import re
import shlex
import shutil
import socket
import subprocess
from contextlib import ExitStack

import pytest
from harness import PATIENCE_SECONDS, ROOT, Program, inherited_environment, install, wait_for

PACKAGE = "clients/typescript"
README = (ROOT / PACKAGE / "README.md").read_text()
IMPORTS = 'import assert from "node:assert/strict";\nimport * as highwater from "highwater-client";\n'
CONNECT = "await using log = await highwater.connect();\n"
TRACING = ["@opentelemetry/api@1.9.0", "@opentelemetry/sdk-trace-node@2.12.2"]

pytestmark = pytest.mark.skipif(not shutil.which("npm"), reason="npm is not installed")


class Project:
    """A user's project, beside a checkout in which nothing was built."""

    def __init__(self, folder, cluster):
        self.checkout, self.folder = folder / "highwater", folder / "project"
        self.environment = {"HIGHWATER_SERVER": cluster.address("grpc")}
        names = install(["git", "ls-files", "--cached", "--others", "--exclude-standard", PACKAGE], ROOT)
        for name in names.splitlines():
            (self.checkout / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(ROOT / name, self.checkout / name)
        install(["git", "init"], self.checkout)
        install(["git", "add", "."], self.checkout)
        self.folder.mkdir()
        (self.folder / "package.json").write_text('{"type": "module"}')
        [command] = re.findall(r"```sh\n(.*?)```", README, re.DOTALL)
        install([word.replace("/path/to/highwater", str(self.checkout)) for word in shlex.split(command)], self.folder)

    def compile(self, source):
        """Also checks the package's declarations. Returns the program's command."""
        (self.folder / "program.ts").write_text(source)
        tsc = self.checkout / PACKAGE / "node_modules/.bin/tsc"
        self._succeed([tsc, "--strict", "--target", "es2025", "--module", "nodenext", "--types", "node", "program.ts"])
        return ["node", "program.js"]

    def run(self, source):
        """The program must end by itself, and without a warning."""
        done = self._succeed(self.compile(IMPORTS + source))
        assert not done.stderr
        return done.stdout.splitlines()

    def _succeed(self, command):
        environment = inherited_environment() | self.environment
        done = subprocess.run(
            command, cwd=self.folder, env=environment, capture_output=True, text=True, timeout=PATIENCE_SECONDS
        )
        assert done.returncode == 0, done.stdout + done.stderr
        return done


@pytest.fixture(scope="module")
def project(tmp_path_factory, cluster):
    return Project(tmp_path_factory.mktemp("typescript"), cluster)


def test_the_install_command_leaves_the_checkout_clean_and_brings_no_tracing(project):
    assert not install(["git", "ls-files", "--modified", "--others", "--exclude-standard"], project.checkout)
    assert not (project.folder / "node_modules/highwater-client").is_symlink()
    assert not (project.folder / "node_modules/@opentelemetry/api").exists()


def test_the_examples_of_the_readme_compile_and_run(project, cluster):
    first, *others = re.findall(r"```ts\n(.*?)```", README, re.DOTALL)
    # The examples stop at the last order, which only one partition makes the last to be read.
    for topic in "orders", "bills":
        cluster.create_topic(topic, 1)
    service = Program("service", project.compile(first), project.folder, environment=project.environment)
    try:
        wait_for("the service has got its order", lambda: "ada paid" in service.printed())
    finally:
        service.stop()
    assert service.finish() == "ada paid\n"
    assert project.run(CONNECT + "".join(others)) == ["ada deposited 30", "to ada"]
    assert len(cluster.records("bills")) == 1002


def test_reading_starts_at_a_cursor_or_a_time_and_a_signal_ends_it(project):
    project.run(CONNECT + """
        const values = async (options: highwater.ReadOptions) => {
          const found = [];
          for await (const { value } of log.read("times", options)) found.push(value && value.toString());
          return found;
        };
        await log.createTopic("times", { partitions: 1 });
        const now = Date.now();
        await log.write("times", "old", { timestampMs: now - 5000 });
        let cursor;
        for await (const page of log.readPages("times")) cursor = page.cursor;
        const reused = Buffer.from("new");
        const sending = log.send("times", reused, { timestampMs: now });
        reused.fill(0);
        await Promise.all([sending, log.write("times", ""), log.write("times", null)]);
        assert.deepEqual(await values({ cursor }), ["new", "", null]);
        assert.deepEqual(await values({ start: new Date(now) }), ["new", "", null]);
        await assert.rejects(values({ start: 2n ** 53n + 1n }), /OffsetOutOfRange.*9007199254740993/);
        await assert.rejects(values({ start: 1 as never }), TypeError);
        await assert.rejects(values({ signal: AbortSignal.abort() }), { name: "AbortError" });
        assert.deepEqual(await values({ start: "latest", follow: true, signal: AbortSignal.timeout(100) }), []);
    """)


def test_a_history_since_the_latest_record_skips_none(project):
    project.run(CONNECT + """
        await log.createTopic("keys", { config: { keyed: true } });
        await log.append("keys", "ada", ["a", "b"], { ifUnchanged: await log.latest("keys", "ada") });
        const since = await log.latest("keys", "ada");
        await log.append("keys", "ada", ["c", "d"], { ifUnchanged: since });
        await assert.rejects(log.append("keys", "ada", "e", { ifUnchanged: since }), highwater.KeyChanged);
        const { records } = await log.history("keys", "ada", { since });
        assert.equal(records.map(({ value }) => value).join(""), "abcd");
    """)


def test_other_calls_and_streams_go_through_the_stubs(project):
    project.run(CONNECT + """
        const { AdminService, LogService, QueueService } = highwater.v1;
        assert.equal((await log.call(AdminService.method.describeCluster, {})).nodes.length, 3);
        const describing = log.call(QueueService.method.describeQueue, { name: "none" });
        await assert.rejects(describing, { name: "NotFound", code: "UNKNOWN_QUEUE" });
        let count = 0;
        for await (const _ of log.stream(LogService.method.produceStream, [{}, {}])) count++;
        assert.equal(count, 2);
        for await (const _ of log.stream(LogService.method.produceStream, [{}, {}])) break;
        await assert.rejects(log.stream(LogService.method.subscribe, [{}]).next(), highwater.InvalidRequest);
    """)


def test_closing_ends_the_loops_and_many_calls_share_a_signal(project):
    project.run(CONNECT + """
        await log.createTopic("closing", { config: { keyed: true } });
        await log.call(highwater.v1.QueueService.method.createQueue, { name: "idle" });
        const { signal } = new AbortController();
        await Promise.all(Array.from({ length: 50 }, () => log.write("closing", "x", { key: "busy", signal })));
        const drain = async (items: AsyncIterable<unknown>) => { for await (const _ of items); };
        const loops = Promise.all([
          drain(log.consume("closing", { group: "closing", signal })),
          assert.rejects(drain(log.watch("closing", ["ada", "bob"], { signal })), highwater.Closed),
          assert.rejects(drain(log.read("closing", { follow: true, signal })), highwater.Closed),
          assert.rejects(log.work("idle", () => {}, { signal }), highwater.Closed),
        ]);
        await drain(log.watch("closing", ["ada"], { signal: AbortSignal.timeout(500) }));
        await log.close();
        await loops;
        await assert.rejects(log.write("closing", "late"), highwater.Closed);
    """)


def test_no_unfinished_handshake_keeps_the_process_alive(project, cluster):
    with ExitStack() as sockets:
        # Neither accepts. The first has room for a connection, so TLS waits. The second has none, so TCP waits.
        silent, full = (sockets.enter_context(socket.create_server(("127.0.0.1", 0), backlog=n)) for n in (8, 0))
        sockets.enter_context(socket.create_connection(full.getsockname()))
        # The node speaks no TLS, so the client is between two attempts when it gives up.
        addresses = [*(f"127.0.0.1:{each.getsockname()[1]}" for each in (silent, full)), cluster.address("grpc")]
        project.run(f"const addresses = {addresses};" + """
            import { writeFileSync } from "node:fs";
            import { rootCertificates } from "node:tls";
            Object.assign(process, { noDeprecation: true }); // grpc-js gives TLS an IP address as the server's name.
            delete process.env.HIGHWATER_SERVER;
            for (const address of addresses) {
              writeFileSync("silent.toml", `servers = ["${address}"]\\nca = '''${rootCertificates[0]}'''`);
              const connecting = highwater.connect({ profile: "silent.toml", connectTimeoutMs: 500 });
              await assert.rejects(connecting, highwater.Unavailable);
            }
            setTimeout(() => assert.fail(`still open: ${process.getActiveResourcesInfo()}`), 5000).unref();
        """)


def test_a_mistake_in_a_profile_does_not_show_its_password(project):
    (project.folder / "broken.toml").write_text('user = "ada"\npassword = "secret\n')
    project.run("""
        await assert.rejects(highwater.connect({ profile: "broken.toml" }), /InvalidProfile.*2 is not valid TOML$/);
    """)


def test_a_record_carries_the_trace_of_its_writer(project):
    install(["npm", "install", "--install-links", "--ignore-scripts", *TRACING], project.folder)
    project.run(CONNECT + """
        import { context, propagation, trace } from "@opentelemetry/api";
        import { NodeTracerProvider } from "@opentelemetry/sdk-trace-node";
        new NodeTracerProvider().register();
        await log.createTopic("traces", { partitions: 1 });
        const traceId = await trace.getTracer("test").startActiveSpan("sale", async (span) => {
          await log.write("traces", "traced");
          await log.write("traces", "passed on", { headers: [["traceparent", "own"]] });
          return span.spanContext().traceId;
        });
        await log.write("traces", "plain");
        const records = [];
        for await (const record of log.read("traces")) records.push(record);
        const parent = propagation.extract(context.active(), highwater.textHeaders(records[0]));
        assert.equal(trace.getSpanContext(parent)?.traceId, traceId);
        assert.deepEqual(records.slice(1).map(({ headers }) => headers), [[["traceparent", Buffer.from("own")]], []]);
    """)


def test_a_series_of_puts_keeps_its_errors_and_lets_the_process_end(project, cluster):
    cluster.run("queue create series")
    assert project.run("""
        const log = await highwater.connect();
        for (let number = 0; number < 300; number++) await log.put("series", `${number}`);
        const busy = Array.from({ length: 20 }, () => log.put("series", "more"));
        await Promise.all(busy);
        // The client has a token by now, so the put itself is refused.
        console.log(await log.put("missing", "lost").catch((error) => error instanceof highwater.NotFound));
    """) == ["true"]
    assert cluster.json("queue describe series")["waiting"] == 320


# A node that notes how each put has come. On a stream, it ends at the body "breaks", and knows no put with the body "old".
FAKE_NODE = """
    import { create, fromBinary, toBinary, type DescMethod } from "@bufbuild/protobuf";
    import { Metadata, Server, ServerCredentials, status } from "@grpc/grpc-js";
    const { AdminService, MultiplexService, QueueService } = highwater.v1;
    const [server, seen] = [new Server(), [] as { way: string; body: string; token: bigint }[]];
    const serve = ({ parent, name, input, output, methodKind }: DescMethod, handler: any) => server.register(
        `/${parent.typeName}/${name}`, handler, (response: any) => Buffer.from(toBinary(output, create(output, response))),
        (request) => fromBinary(input, request), methodKind === "unary" ? "unary" : "bidi",
    );
    const note = (way: string, { messages, token }: any) => {
        seen.push({ way, body: Buffer.from(messages[0].body).toString(), token });
        return { token: token + 1n };
    };
    serve(AdminService.method.describeCluster, (_: any, answer: any) => answer(null, {}));
    serve(QueueService.method.initQueueWriter, (_: any, answer: any) => answer(null, { token: 1n }));
    serve(QueueService.method.putMessages, (call: any, answer: any) => answer(null, note("alone", call.request)));
    serve(MultiplexService.method.multiplex, (stream: any) => {
        stream.sendMetadata(new Metadata());
        stream.on("data", ({ id, call }: any) => {
            const value = note("shared", call.value);
            if (seen.at(-1)!.body === "breaks") stream.end();
            else if (seen.at(-1)!.body === "old") stream.write({ id, statusCode: status.UNIMPLEMENTED });
            else stream.write({ id, outcome: { case: "put", value } });
        });
    });
    const port = await new Promise((resolve) => server.bindAsync("127.0.0.1:0", ServerCredentials.createInsecure(), (_, port) => resolve(port)));
"""


def test_a_put_goes_by_itself_with_the_same_token_if_the_stream_cannot_take_it(project):
    assert project.run(FAKE_NODE + """
        const log = await highwater.connect({ servers: `127.0.0.1:${port}` });
        for (const body of ["breaks", "old"]) {
            // After a pause, the stream has ended.
            do {
                do await log.put("jobs", "plain"); while (seen.at(-1)!.way !== "shared");
                seen.length = 0;
                await log.put("jobs", body);
            } while (seen.length === 1);
            console.log(seen.map(({ way }) => way).join(), seen[0].token === seen[1].token);
        }
        await log.close();
        server.forceShutdown();
    """) == ["shared,alone true"] * 2
