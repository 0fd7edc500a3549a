// The life of a client: connects, stops its loops, and closes.

// Package highwater is the client of Highwater, a distributed commit log. Begin with [Connect].
//
// Each call is repeated at one node after another, until its context ends or [Options.Timeout] has passed. It then
// returns [ErrUnavailable], or [context.Canceled] if the context was cancelled. Loops wait for any time.
package highwater

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"math"
	"sync"
	"time"

	"google.golang.org/grpc"

	pb "highwater/v1"
)

// Version is the version of this package.
const Version = "0.7.0"

// Options are for [Connect]. Each has a default.
type Options struct {
	// Servers are addresses as HOST:PORT, with commas between them. By default HIGHWATER_SERVER, those of the profile,
	// or 127.0.0.1:7400.
	Servers string
	// Profile names a file with addresses, certificates and a login. By default HIGHWATER_PROFILE.
	Profile string
	// Timeout is the time for which a call is repeated, unless its context ends earlier. By default two minutes.
	Timeout time.Duration
	// ConnectTimeout is the time within which a node must answer Connect. By default 15 seconds.
	ConnectTimeout time.Duration
	// StopTimeout is the time that a running handler has after the stop of its loop. Only then is the handler's
	// context cancelled. By default 10 seconds.
	StopTimeout time.Duration
	// NoDiscovery keeps the client from using the cluster's other nodes. Set it to use only a proxy.
	NoDiscovery bool
	// Rack is the zone of this process, as in the nodes' setting node.rack. The client prefers a node there, and its
	// consumers read from that node's replicas.
	Rack string
	// Compress sends large requests with gzip. That takes several times as much CPU time, and does not change what is
	// stored.
	Compress bool
	// Logger gets the warnings. By default [slog.Default].
	Logger *slog.Logger
}

// Client is a connection to a cluster. All goroutines of a program can share one.
type Client struct {
	nodes        *nodes
	writer       *writer
	appendTokens tokenPool[string]
	putter       *putter
	stopTimeout  time.Duration
	// Ends when Close begins.
	open      context.Context
	stopLoops context.CancelFunc
	loops     sync.WaitGroup

	mutex            sync.Mutex
	transactionalIDs map[string]*transactionalID
}

// Connect returns a client once a node has answered. The context applies only to this call. Close the client.
func Connect(ctx context.Context, options Options) (*Client, error) {
	profile, err := findProfile(options.Servers, options.Profile)
	if err != nil {
		return nil, err
	}
	timeout := min(cmp.Or(options.Timeout, 2*time.Minute), forever)
	nodes := newNodes(profile, timeout, options)
	admin := pb.NewAdminServiceClient(nodes.within(min(cmp.Or(options.ConnectTimeout, 15*time.Second), forever)))
	cluster, err := admin.DescribeCluster(ctx, &pb.DescribeClusterRequest{})
	if err != nil {
		nodes.close()
		return nil, err
	}
	if !options.NoDiscovery {
		nodes.learn(cluster)
		nodes.goroutines.Go(nodes.discover)
	}
	client := &Client{
		nodes: nodes, writer: newWriter(nodes, nil), stopTimeout: cmp.Or(options.StopTimeout, 10*time.Second),
		putter:           &putter{nodes: nodes, lines: map[destination]*putLine{}, leaders: map[destination]uint64{}},
		transactionalIDs: map[string]*transactionalID{},
	}
	client.open, client.stopLoops = context.WithCancel(nodes.life)
	return client, nil
}

// Close stops the consumers and workers, waits for their handlers and for the records of [Client.Send], and closes the
// connections. It returns the error of such a record. No goroutine of the client outlives it.
//
// A handler must not call Close, which would wait for it. To stop its loop, it cancels the loop's context.
func (c *Client) Close() error { return c.Shutdown(context.Background()) }

// Shutdown is like [Client.Close], but gives all calls up and cancels the handlers' contexts when its context ends.
func (c *Client) Shutdown(ctx context.Context) error {
	c.mutex.Lock()
	c.stopLoops()
	c.mutex.Unlock()
	defer context.AfterFunc(ctx, c.nodes.close)()
	c.loops.Wait()
	c.writer.seal()
	// If ctx ends, the waiting records fail at once.
	err := c.writer.flush(context.Background())
	c.nodes.close()
	if err != nil {
		// A deferred Close drops the error.
		c.nodes.logger.Warn("a record of Send may not be stored", "error", err)
	}
	return err
}

// TopicOptions are for [Client.CreateTopic]. 0 stands for the cluster's default.
type TopicOptions struct {
	Partitions        uint32
	ReplicationFactor uint32
	// Config has the topic's settings, such as "keyed": "true".
	Config map[string]string
}

// CreateTopic creates a topic, unless one with that name exists.
func (c *Client) CreateTopic(ctx context.Context, name string, options TopicOptions) error {
	_, err := pb.NewAdminServiceClient(c.Conn()).CreateTopic(ctx, &pb.CreateTopicRequest{
		Name: name, Partitions: options.Partitions, ReplicationFactor: options.ReplicationFactor,
		Configs: options.Config,
	})
	if errors.Is(err, ErrAlreadyExists) {
		return nil
	}
	return err
}

// Conn returns a connection for the stubs of highwater/v1, with the client's login, retries and errors.
//
// A request is repeated if its outcome is unknown. The comment of each call says what that does. A stream stays at one
// node, is not repeated, and ends with gRPC's own errors.
func (c *Client) Conn() grpc.ClientConnInterface {
	return retrier{nodes: c.nodes, timeout: c.nodes.timeout, attempt: attemptSlow}
}

// A loop has the contexts of a consumer or a worker. All have the values of the caller's context.
type loop struct {
	// Ends with the caller's context, or when Close begins.
	running context.Context
	// For calls that fetch work. It ends a moment later, so that a call in flight can return.
	fetching context.Context
	// For handlers. It ends after StopTimeout, so that a stop does not leave a record half done.
	handling context.Context
}

// runLoop runs a loop for which Close waits.
func (c *Client) runLoop(ctx context.Context, fetchGrace time.Duration, run func(loop) error) error {
	c.mutex.Lock()
	if c.open.Err() != nil {
		c.mutex.Unlock()
		return clientClosed()
	}
	c.loops.Add(1)
	c.mutex.Unlock()
	defer c.loops.Done()
	var timers sync.WaitGroup
	defer timers.Wait()
	active, end := context.WithCancel(c.nodes.life)
	defer end()
	running, stop := context.WithCancel(ctx)
	defer stop()
	defer context.AfterFunc(c.open, stop)()
	outlast := func(grace time.Duration) context.Context {
		longer, cancel := context.WithCancel(context.WithoutCancel(ctx))
		timers.Go(func() {
			defer cancel()
			<-running.Done()
			sleep(active, grace)
		})
		return longer
	}
	return run(loop{running: running, fetching: outlast(fetchGrace), handling: outlast(c.stopTimeout)})
}

// milliseconds rounds up, because 0 stands for a default. It does not wrap around, so the node sees a wrong value.
func milliseconds(duration time.Duration) uint32 {
	return uint32(min(max(math.Ceil(float64(duration)/float64(time.Millisecond)), 1), math.MaxUint32))
}
