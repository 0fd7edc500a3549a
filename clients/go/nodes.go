// The addresses of a cluster, the connections to them, and the goroutines that use them. Nothing starts after close.

package highwater

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/keepalive"

	pb "highwater/v1"
)

const (
	// The node's own limit, so that no record is too large to be read.
	messageBytesMax   = 64 << 20
	discoveryInterval = 5 * time.Second
	// Well below the 256 calls that a connection carries, and nginx's 128.
	waitingCallsPerLane = 100
	// A page arrives within one round trip.
	streamWindowBytes, connectionWindowBytes = 8 << 20, 32 << 20
	// Each read or write of a socket is a system call, and may wake the other end.
	socketBufferBytes = 256 << 10
)

var dialOptions = []grpc.DialOption{
	grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(messageBytesMax)),
	// To size the windows itself, gRPC would follow almost each response with a ping, which wakes the node again.
	grpc.WithStaticStreamWindowSize(streamWindowBytes),
	grpc.WithStaticConnWindowSize(connectionWindowBytes),
	grpc.WithReadBufferSize(socketBufferBytes),
	grpc.WithWriteBufferSize(socketBufferBytes),
	// By default, gRPC may wait two minutes before it connects again.
	grpc.WithConnectParams(grpc.ConnectParams{
		Backoff: backoff.Config{
			BaseDelay: 100 * time.Millisecond, Multiplier: 1.6, Jitter: 0.2, MaxDelay: time.Second,
		},
		MinConnectTimeout: 10 * time.Second,
	}),
	// Ends the connection to a machine that has vanished.
	grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: 20 * time.Second}),
}

// A lane has one connection to each node. Calls that wait never use lane 0, so that they cannot hold up the others.
type lane int

type link struct {
	lane    lane
	address string
}

type nodes struct {
	profile    *profile
	timeout    time.Duration
	logger     *slog.Logger
	rack       string
	compresses bool
	// Ends with close.
	life       context.Context
	end        context.CancelFunc
	closing    sync.Once
	goroutines sync.WaitGroup

	mutex        sync.Mutex
	connections  map[link]*grpc.ClientConn
	multiplexers map[string]*multiplexer
	// By lane, from lane 1 on.
	waitingCalls []int
	// By node id. Empty without discovery, and for a single node.
	members   map[uint64]*clusterNode
	addresses []string
	clusterID string
	current   string
	// Whether the current node is known to belong to the cluster. A learned address may have passed to another one.
	isTrusted bool
	// When the first answer was due that the current node has not given. Zero if it has answered anything since.
	silentSince time.Time
	warnedAt    time.Time
}

func newNodes(profile *profile, timeout time.Duration, options Options) *nodes {
	life, end := context.WithCancel(context.Background())
	return &nodes{
		profile: profile, timeout: timeout, logger: cmp.Or(options.Logger, slog.Default()),
		rack: options.Rack, compresses: options.Compress, life: life, end: end,
		connections: map[link]*grpc.ClientConn{}, multiplexers: map[string]*multiplexer{},
		// Clients with the same list spread over its nodes.
		addresses: distinct(profile.servers), current: profile.servers[rand.N(len(profile.servers))], isTrusted: true,
	}
}

func clientClosed() *Error { return newError(ErrClosed, "the client is closed") }

// spawn starts a goroutine for which close waits.
func (n *nodes) spawn(work func()) error {
	n.mutex.Lock()
	defer n.mutex.Unlock()
	if n.life.Err() != nil {
		return clientClosed()
	}
	n.goroutines.Go(work)
	return nil
}

// spawnAlways is for work that ends at once after close.
func (n *nodes) spawnAlways(work func()) {
	if n.spawn(work) != nil {
		go work()
	}
}

func (n *nodes) close() {
	n.closing.Do(func() {
		n.mutex.Lock()
		n.end()
		connections := slices.Collect(maps.Values(n.connections))
		n.mutex.Unlock()
		for _, connection := range connections {
			_ = connection.Close() // It fails only if it is closed already.
		}
		n.goroutines.Wait()
	})
}

// enterWaitingLane returns a lane that has room for a call that waits, and the function that gives it back.
func (n *nodes) enterWaitingLane() (entered lane, leave func()) {
	n.mutex.Lock()
	defer n.mutex.Unlock()
	place := slices.IndexFunc(n.waitingCalls, func(calls int) bool { return calls < waitingCallsPerLane })
	if place < 0 {
		place, n.waitingCalls = len(n.waitingCalls), append(n.waitingCalls, 0)
	}
	n.waitingCalls[place]++
	return lane(place + 1), func() {
		n.mutex.Lock()
		defer n.mutex.Unlock()
		n.waitingCalls[place]--
	}
}

func (n *nodes) connection(over lane, address string) (*grpc.ClientConn, *Error) {
	n.mutex.Lock()
	defer n.mutex.Unlock()
	if n.life.Err() != nil {
		return nil, clientClosed()
	}
	if n.connections[link{over, address}] == nil {
		connection, err := n.dial(address)
		if err != nil {
			return nil, newError(ErrUnavailable, "%v", err)
		}
		n.connections[link{over, address}] = connection
	}
	return n.connections[link{over, address}], nil
}

func (n *nodes) dial(address string) (*grpc.ClientConn, error) {
	// With passthrough, each reconnect resolves the name. gRPC's own resolver keeps an answer for 30 seconds.
	return grpc.NewClient("passthrough:///"+address, append(slices.Clip(dialOptions),
		grpc.WithTransportCredentials(n.profile.transport), grpc.WithPerRPCCredentials(n.profile))...)
}

// choose returns the node for the next attempt, and the number of nodes.
func (n *nodes) choose() (address string, isTrusted bool, count int) {
	n.mutex.Lock()
	defer n.mutex.Unlock()
	return n.current, n.isTrusted, len(n.addresses)
}

// moveOn chooses the next node. Concurrent calls that fail at the same node move on only once.
func (n *nodes) moveOn(failed string) {
	n.mutex.Lock()
	defer n.mutex.Unlock()
	for _, node := range n.members {
		if node.address == failed {
			node.isReachable, node.probedAt = false, time.Now()
		}
	}
	if n.current == failed {
		n.current = n.addresses[(slices.Index(n.addresses, failed)+1)%len(n.addresses)]
		n.isTrusted, n.silentSince = slices.Contains(n.profile.servers, n.current), time.Time{}
	}
}

func (n *nodes) noteAnswer(address string) {
	n.mutex.Lock()
	defer n.mutex.Unlock()
	if n.current == address {
		n.silentSince = time.Time{}
	}
}

// noteMissedDeadline returns for how long the node has not answered any call, since one was due.
func (n *nodes) noteMissedDeadline(address string, dueAt time.Time) time.Duration {
	n.mutex.Lock()
	defer n.mutex.Unlock()
	if n.current != address {
		return 0
	}
	if n.silentSince.IsZero() {
		n.silentSince = dueAt
	}
	return time.Since(n.silentSince)
}

// trust returns whether the node at an address has named the right cluster.
func (n *nodes) trust(address, clusterID string) bool {
	n.mutex.Lock()
	defer n.mutex.Unlock()
	if clusterID == n.clusterID && address == n.current {
		n.isTrusted = true
	}
	return clusterID == n.clusterID
}

func (n *nodes) learn(cluster *pb.DescribeClusterResponse) {
	external, addresses := cluster.ExternalAddresses, slices.Clone(n.profile.servers)
	isOutside := slices.ContainsFunc(slices.Collect(maps.Values(external)), func(address string) bool {
		return slices.Contains(n.profile.servers, address)
	})
	if !isOutside {
		external = nil
	}
	n.mutex.Lock()
	defer n.mutex.Unlock()
	members := map[uint64]*clusterNode{}
	for _, node := range cluster.Nodes {
		address := cmp.Or(external[node.Address], node.Address)
		addresses = append(addresses, address)
		known := n.members[node.NodeId]
		if known == nil || known.address != address {
			known = &clusterNode{address: address}
		}
		if known.rack = node.Rack; len(cluster.Nodes) > 1 {
			members[node.NodeId] = known
		}
	}
	n.clusterID, n.addresses, n.members = cluster.ClusterId, distinct(addresses), members
	n.moveToRack()
}

func (n *nodes) discover() {
	admin := pb.NewAdminServiceClient(n.within(discoveryInterval))
	for sleep(n.life, discoveryInterval) {
		if cluster, err := admin.DescribeCluster(n.life, &pb.DescribeClusterRequest{}); err == nil {
			n.learn(cluster)
		}
	}
}

// distinct keeps the order.
func distinct(texts []string) (kept []string) {
	seen := map[string]bool{}
	for _, text := range texts {
		if !seen[text] {
			seen[text], kept = true, append(kept, text)
		}
	}
	return kept
}

// sleep returns false if the context ends first.
func sleep(ctx context.Context, duration time.Duration) bool {
	select {
	case <-time.After(duration):
		return true
	case <-ctx.Done():
		return false
	}
}
