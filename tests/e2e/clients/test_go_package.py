"""The package for Go: its installation, its README, and what the drivers do not reach."""

import re
import shutil
import subprocess

import pytest
from harness import PATIENCE_SECONDS, ROOT, DevCluster, inherited_environment, install

pytestmark = pytest.mark.skipif(not shutil.which("go"), reason="go is not installed")

PACKAGE = ROOT / "clients/go"
README = (PACKAGE / "README.md").read_text()
SERVICE, *EXAMPLES = re.findall(r"```go\n(.*?)```", README, re.DOTALL)
# Runs the bodies of functions one after another, as README.md describes its examples.
PROGRAM = """package main
import ("context"; "errors"; "fmt"; "time"; "highwater"; "highwater/v1"; IMPORTS)
var _, _, _, _ = errors.Is, fmt.Print, time.Now, v1.NewAdminServiceClient
func check(err error) { if err != nil { panic(err) } }
func must[T any](value T, err error) T { check(err); return value }
func text(value string) highwater.NewRecord { return highwater.NewRecord{Value: []byte(value)} }
func main() {
    log := must(highwater.Connect(context.Background(), highwater.Options{}))
    for _, step := range []func(context.Context, *highwater.Client) error{STEPS} { check(step(context.Background(), log)) }
    check(log.Close())
}
"""


def build(folder, source):
    """Makes a module outside the checkout, and installs the package with the command of README.md."""
    (folder := folder / "project").mkdir(exist_ok=True)
    (folder / "main.go").write_text(source)
    (folder / "go.mod").write_text("module project\n\ngo 1.27.0\n")
    [command] = re.findall(r"```sh\n(.*?)```", README, re.DOTALL)
    install(["sh", "-c", command.replace("/path/to/highwater", str(ROOT))], folder)
    install(["go", "build", "-buildvcs=false"], folder)
    return folder / "project"


def program(*bodies, imports=()):
    steps = "".join(f"func(ctx context.Context, log *highwater.Client) error {{\n{body}\n}}," for body in bodies)
    return PROGRAM.replace("IMPORTS", "".join(f'"{name}";' for name in imports)).replace("STEPS", steps)


def start(node, binary, **environment):
    environment = inherited_environment() | {"HIGHWATER_SERVER": node.address("grpc")} | environment
    return subprocess.run([binary], env=environment, capture_output=True, text=True, timeout=PATIENCE_SECONDS)


def output_of(node, binary, **environment):
    done = start(node, binary, **environment)
    assert done.returncode == 0, done.stderr
    return done.stdout.splitlines()


@pytest.fixture
def run(node, tmp_path, name):
    """Runs a body that has a new `topic` with one partition."""
    prelude = f'const topic = "{name}"\ncheck(log.CreateTopic(ctx, topic, highwater.TopicOptions{{Partitions: 1}}))\n'
    return lambda body, *imports: output_of(node, build(tmp_path, program(f"{prelude}{body}\nreturn nil", imports=imports)))


def test_one_command_installs_it_and_the_readmes_examples_run(tmp_path):
    with DevCluster(tmp_path) as node:
        node.run("topic create bills")
        stops_itself = SERVICE.replace("order.Value)\n", "order.Value)\nsyscall.Kill(os.Getpid(), syscall.SIGTERM)\n")
        assert output_of(node, build(tmp_path, stops_itself)) == ["ada paid"]
        *read, change, email = output_of(node, build(tmp_path, program(*EXAMPLES)))
        assert (len(read), change, email) == (1001, "ada deposited 30", "to ada")
        assert sorted(node.records("bills")) == sorted(node.records("orders"))


def test_a_cursor_continues_and_a_record_keeps_its_parts(run):
    assert run("""
        check(log.CreateTopic(ctx, topic, highwater.TopicOptions{}))
        now, headers := time.UnixMilli(time.Now().UnixMilli()), []highwater.Header{{"a", []byte("ä")}, {"a", nil}}
        must(log.Write(ctx, topic, highwater.NewRecord{Key: []byte{}, Headers: headers, Partition: new(uint32(0)), Timestamp: now}))
        cursor, expected := "", []highwater.Record{{Topic: topic, Key: []byte{}, Headers: headers, Timestamp: now}}
        for page, err := range log.ReadPages(ctx, topic, highwater.ReadOptions{}) {
            cursor = must(page, err).Cursor
            fmt.Println(reflect.DeepEqual(page.Records, expected))
        }
        reused := []byte("sent")
        check(log.Send(ctx, topic, highwater.NewRecord{Value: reused, Timestamp: now.Add(time.Second)}))
        copy(reused, "over")
        check(log.Flush(ctx))
        for _, options := range []highwater.ReadOptions{
            {Cursor: cursor}, {Start: highwater.AtTime(now.Add(time.Millisecond))}, {Start: highwater.AtEnd()},
        } {
            for record, err := range log.Read(ctx, topic, options) { fmt.Println(record.Key == nil, string(record.Value), err) }
        }
    """, "reflect") == ["true", "true sent <nil>", "true sent <nil>"]


def test_records_without_a_key_go_on_after_their_topic_was_created_again_with_fewer_partitions(run):
    assert run("""
        const name = topic + ".shrunk"
        for _, partitions := range []uint32{16, 1} {
            check(log.CreateTopic(ctx, name, highwater.TopicOptions{Partitions: partitions}))
            for range 3 { fmt.Println(must(log.Write(ctx, name, text("keyless"))).Partition < partitions) }
            must(v1.NewAdminServiceClient(log.Conn()).DeleteTopic(ctx, &v1.DeleteTopicRequest{Topic: name}))
        }
    """) == ["true"] * 6


def test_a_trace_goes_from_the_writer_to_the_reader(run):
    assert run("""
        span := trace.NewSpanContext(trace.SpanContextConfig{TraceID: trace.TraceID{1}, SpanID: trace.SpanID{2}})
        must(log.Write(trace.ContextWithSpanContext(ctx, span), topic, text("in a span")))
        must(log.Write(ctx, topic, text("outside")))
        for record, err := range log.Read(ctx, topic, highwater.ReadOptions{}) {
            fmt.Println(len(record.Headers), trace.SpanContextFromContext(record.TraceContext(ctx)).SpanID(), err)
        }
    """, "go.opentelemetry.io/otel/trace") == ["1 0200000000000000 <nil>", "0 0000000000000000 <nil>"]


def test_the_stubs_open_a_stream_and_errors_have_their_causes(run):
    assert run("""
        must(log.Write(ctx, topic, text("pushed")))
        stream := must(v1.NewLogServiceClient(log.Conn()).Subscribe(ctx))
        start := &v1.SubscribeStart{Topic: topic, CreditBytes: 1000, Format: v1.RecordFormat_RECORD_FORMAT_RECORDS}
        check(stream.Send(&v1.SubscribeRequest{Message: &v1.SubscribeRequest_Start{Start: start}}))
        var records []*v1.Record
        for len(records) == 0 { records = must(stream.Recv()).GetPush().GetData().GetRecords() }
        fmt.Println(string(records[0].Value))

        _, err := v1.NewQueueServiceClient(log.Conn()).DescribeQueue(ctx, &v1.DescribeQueueRequest{Name: "missing"})
        var failure *highwater.Error
        fmt.Println(errors.Is(err, highwater.ErrNotFound), errors.As(err, &failure), failure.Code, status.Code(err))
        _, err = log.Write(ctx, topic, highwater.NewRecord{Headers: []highwater.Header{{Name: "\\xff"}}})
        fmt.Println(errors.Is(err, highwater.ErrInvalidRequest))
        brief, cancel := context.WithTimeout(ctx, 100*time.Millisecond)
        defer cancel()
        for _, err = range log.Read(brief, topic, highwater.ReadOptions{Follow: true}) {}
        fmt.Println(errors.Is(err, highwater.ErrUnavailable), errors.Is(err, context.DeadlineExceeded))
    """, "google.golang.org/grpc/status") == ["pushed", "true true UNKNOWN_QUEUE NotFound", "true", "true true"]


def test_a_program_with_stubs_of_its_own_needs_what_the_readme_says(node, tmp_path):
    shutil.copytree(PACKAGE / "v1", tmp_path / "project/own")
    body = '_, err := own.NewAdminServiceClient(log.Conn()).CreateTopic(ctx, &own.CreateTopicRequest{Name: "own"})\nreturn err'
    binary = build(tmp_path, program(body, imports=["project/own"]).replace('"project/own"', 'own "project/own"'))
    assert "is already registered" in start(node, binary).stderr
    output_of(node, binary, GOLANG_PROTOBUF_REGISTRATION_CONFLICT="warn")
    assert node.records("own") == []


def test_a_transaction_commits_the_records_up_to_the_current_one_and_is_not_repeated_without_them(run, node, name):
    node.create_topic(f"{name}.copy", 1)
    assert run("""
        for _, value := range "abcde" { must(log.Write(ctx, topic, text(string(value)))) }
        consumer, hasAborted := log.Consumer(highwater.ConsumerOptions{Group: topic, Topics: []string{topic}}), false
        options := highwater.TransactionOptions{ID: topic, Consumer: consumer}
        for _, last := range []string{"b", "e"} {
            running, stop := context.WithCancel(ctx)
            check(consumer.Run(running, func(ctx context.Context, record highwater.Record) error {
                write := func(tx *highwater.Transaction) error { return tx.Send(ctx, topic+".copy", text(string(record.Value))) }
                if string(record.Value) == "d" && !hasAborted {
                    hasAborted = true
                    err := log.Transact(ctx, options, func(*highwater.Transaction) error { return highwater.ErrTransactionAborted })
                    fmt.Println(errors.Is(log.Transact(ctx, options, write), highwater.ErrInvalidRequest))
                    return err
                }
                if string(record.Value) == last { stop() }
                return log.Transact(ctx, options, write)
            }))
        }
    """) == ["true"]
    assert [value for _, value in node.records(f"{name}.copy")] == list("abcde")


def test_a_transaction_that_has_timed_out_or_lost_a_write_has_no_effect_and_the_next_one_works(run, node, name):
    assert run("""
        transact := func(value string, fault func(*highwater.Transaction)) error {
            return log.Transact(ctx, highwater.TransactionOptions{ID: topic, Timeout: 3 * time.Second}, func(tx *highwater.Transaction) error {
                must(tx.Write(ctx, topic, text(value)))
                fault(tx)
                return nil
            })
        }
        service, request := v1.NewTransactionServiceClient(log.Conn()), &v1.DescribeTransactionRequest{TransactionalId: topic}
        fmt.Println(errors.Is(transact("late", func(*highwater.Transaction) {
            for must(service.DescribeTransaction(ctx, request)).Transaction.State != v1.TransactionState_TRANSACTION_STATE_ABORTED {
                time.Sleep(100 * time.Millisecond)
            }
        }), highwater.ErrTransactionAborted))
        fmt.Println(errors.Is(transact("partial", func(tx *highwater.Transaction) { tx.Write(ctx, "missing", text("")) }), highwater.ErrNotFound))
        check(transact("committed", func(*highwater.Transaction) {}))
    """) == ["true", "true"]
    assert node.records(name) == [("", "committed")]


def test_close_stops_all_loops_stores_what_was_sent_and_leaves_no_goroutine(run, node, name):
    node.run("topic create", f"{name}.keyed", "--config=keyed=true")
    node.run("queue create", f"{name}.jobs")
    assert run("""
        must(log.Write(ctx, topic+".keyed", highwater.NewRecord{Key: []byte("k")}))
        must(log.Write(ctx, topic, text("first")))
        check(log.Put(ctx, topic+".jobs", highwater.NewMessage{}))
        check(log.Close())
        log = must(highwater.Connect(ctx, highwater.Options{StopTimeout: 100 * time.Millisecond}))
        var begun, loops sync.WaitGroup
        begun.Add(3)
        block := func(ctx context.Context) error { begun.Done(); <-ctx.Done(); return nil }
        loops.Go(func() {
            consumer := log.Consumer(highwater.ConsumerOptions{Group: topic, Topics: []string{topic}})
            check(consumer.Run(ctx, func(ctx context.Context, _ highwater.Record) error { return block(ctx) }))
        })
        loops.Go(func() {
            check(log.Work(ctx, topic+".jobs", highwater.WorkOptions{}, func(ctx context.Context, _ highwater.Message) error { return block(ctx) }))
        })
        loops.Go(func() {
            for _, err := range log.Watch(ctx, topic+".keyed", []string{"k", "idle"}, highwater.WatchOptions{}) {
                if err == nil { begun.Done() } else { fmt.Println(errors.Is(err, highwater.ErrClosed)) }
            }
        })
        begun.Wait()
        check(log.Send(ctx, topic, text("last words")))
        check(log.Close())
        loops.Wait()
        fmt.Println(errors.Is(log.Send(ctx, topic, text("too late")), highwater.ErrClosed))
        // A goroutine counts for a moment after it has reported its end.
        for range 100 { if runtime.NumGoroutine() > 1 { time.Sleep(10 * time.Millisecond) } }
        fmt.Println(runtime.NumGoroutine())
    """, "runtime", "sync") == ["true", "true", "1"]
    assert node.records(name) == [("", "first"), ("", "last words")]
    assert node.committed_offsets(name) == {0: (1, 2)}


# A node whose answers say how a call has come. On a stream, it ignores the key "hangs", and ends at the key "breaks".
FAKE_NODE = """
type fake struct {
    v1.UnimplementedAdminServiceServer; v1.UnimplementedRecordServiceServer; v1.UnimplementedMultiplexServiceServer
    cancelled chan bool
}
func page(value string) *v1.ReadResponse {
    return &v1.ReadResponse{OnlyKey: true, IsAtEnd: true, Records: []*v1.StoredRecord{{Value: []byte(value)}}}
}
func (fake) DescribeCluster(context.Context, *v1.DescribeClusterRequest) (*v1.DescribeClusterResponse, error) {
    return &v1.DescribeClusterResponse{}, nil
}
func (fake) Read(context.Context, *v1.ReadRequest) (*v1.ReadResponse, error) { return page("alone"), nil }
func (f fake) Multiplex(stream v1.MultiplexService_MultiplexServer) error {
    check(stream.SendHeader(nil))
    for {
        call, err := stream.Recv()
        switch key := string(call.GetRead().GetPartitionOfKey()); {
        case err != nil || key == "breaks": return errors.New("broken")
        case call.GetCancel(): f.cancelled <- true
        case key != "hangs": check(stream.Send(&v1.MultiplexResponse{Id: call.Id, Outcome: &v1.MultiplexResponse_Read{Read: page("shared")}}))
        }
    }
}
"""


def test_calls_for_keys_share_a_stream_and_go_by_themselves_without_one(node, tmp_path):
    body = """
        listener, server, node := must(net.Listen("tcp", "127.0.0.1:0")), grpc.NewServer(), fake{cancelled: make(chan bool)}
        v1.RegisterAdminServiceServer(server, node)
        v1.RegisterRecordServiceServer(server, node)
        v1.RegisterMultiplexServiceServer(server, node)
        go server.Serve(listener)
        log = must(highwater.Connect(ctx, highwater.Options{Servers: listener.Addr().String()}))
        way := func(key string) string { return string(must(log.Latest(ctx, "accounts", key)).Value()) }
        for way("ada") != "shared" {}
        brief, cancel := context.WithTimeout(ctx, 100*time.Millisecond)
        defer cancel()
        _, err := log.Latest(brief, "accounts", "hangs")
        fmt.Println(errors.Is(err, context.DeadlineExceeded), <-node.cancelled, way("ada"), way("breaks"))
        for way("ada") != "shared" {}
        return log.Close()
    """
    source = program(body, imports=["net", "google.golang.org/grpc"]) + FAKE_NODE
    assert output_of(node, build(tmp_path, source)) == ["true true shared alone"]


def test_missed_deadlines_leave_a_node_only_if_it_answers_nothing(node, tmp_path):
    body = """
        var addresses []string
        for _, name := range []string{"first", "second"} {
            listener, server := must(net.Listen("tcp", "127.0.0.1:0")), grpc.NewServer()
            v1.RegisterAdminServiceServer(server, fake{})
            v1.RegisterRecordServiceServer(server, named{name: name})
            go server.Serve(listener)
            addresses = append(addresses, listener.Addr().String())
        }
        log = must(highwater.Connect(ctx, highwater.Options{Servers: addresses[0] + "," + addresses[1]}))
        answerer := func(key string, timeout time.Duration) string {
            brief, cancel := context.WithTimeout(ctx, timeout)
            defer cancel()
            latest, err := log.Latest(brief, "accounts", key)
            if err != nil { return "nobody" }
            return string(latest.Value())
        }
        chosen := answerer("ada", time.Minute)
        for range 30 { fmt.Println(answerer("hangs at "+chosen, 50*time.Millisecond), answerer("ada", time.Minute) == chosen) }
        for answerer("hangs at "+chosen, 50*time.Millisecond) == "nobody" {}
        return log.Close()
    """
    named = """
        type named struct { v1.UnimplementedRecordServiceServer; name string }
        func (n named) Read(ctx context.Context, request *v1.ReadRequest) (*v1.ReadResponse, error) {
            if string(request.GetPartitionOfKey()) == "hangs at " + n.name { <-ctx.Done(); return nil, ctx.Err() }
            return page(n.name), nil
        }
    """
    source = program(body, imports=["net", "google.golang.org/grpc"]) + FAKE_NODE + named
    assert set(output_of(node, build(tmp_path, source))) == {"nobody true"}


def test_a_call_on_the_stream_fails_like_one_by_itself(run, node, name):
    node.run("topic create", f"{name}.keyed", "--config=keyed=true")
    # The first call goes by itself, and opens the stream.
    assert set(run("""
        for range 50 {
            _, err := log.Latest(ctx, "missing", "ada")
            fmt.Println(errors.Is(err, highwater.ErrNotFound), status.Code(err))
            account := must(log.Latest(ctx, topic+".keyed", "ada"))
            must(log.Append(ctx, account, text("first")))
            _, err = log.Append(ctx, account, text("late"))
            fmt.Println(errors.Is(err, highwater.ErrKeyChanged), status.Code(err))
        }
    """, "google.golang.org/grpc/status")) == {"true NotFound", "true Aborted"}
