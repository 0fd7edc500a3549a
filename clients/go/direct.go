// Finds out which nodes the client can call directly: the leaders of its partitions, and the nodes in its rack.
//
// A learned address can be unreachable from here, or belong to another cluster. No call waits to find that out: it goes
// to the current node, which forwards it, until a probe in the background has succeeded.

package highwater

import (
	"context"
	"math/rand/v2"
	"slices"
	"time"

	pb "highwater/v1"
)

type clusterNode struct {
	address, rack string
	// Whether it has answered a probe, and no call has failed there since.
	isReachable bool
	probedAt    time.Time
}

// direct returns the address of a node, or "" if calls for it must go to the current one.
func (n *nodes) direct(id uint64) string {
	n.mutex.Lock()
	defer n.mutex.Unlock()
	if node := n.members[id]; node != nil && n.reaches(node) {
		return node.address
	}
	return ""
}

// reaches starts a probe if one is due. The caller has the mutex.
func (n *nodes) reaches(node *clusterNode) bool {
	if !node.isReachable && time.Since(node.probedAt) >= discoveryInterval && n.life.Err() == nil {
		node.probedAt = time.Now()
		n.goroutines.Go(func() {
			clusterID := n.probe(node.address)
			n.mutex.Lock()
			defer n.mutex.Unlock()
			node.isReachable = clusterID == n.clusterID
			n.moveToRack()
		})
	}
	return node.isReachable
}

// probe returns the id of the cluster at an address, or "". Its connection ends, because gRPC would go on dialling.
func (n *nodes) probe(address string) string {
	connection, err := n.dial(address)
	if err != nil {
		return ""
	}
	defer connection.Close()
	ctx, cancel := context.WithTimeout(n.life, probeTimeout)
	defer cancel()
	cluster, _ := pb.NewAdminServiceClient(connection).DescribeCluster(ctx, &pb.DescribeClusterRequest{})
	return cluster.GetClusterId()
}

// moveToRack makes a node in the client's rack the current one, if it can. The caller has the mutex.
func (n *nodes) moveToRack() {
	var near []string
	for _, node := range n.members {
		if n.rack != "" && node.rack == n.rack && n.reaches(node) {
			near = append(near, node.address)
		}
	}
	if len(near) > 0 && !slices.Contains(near, n.current) {
		n.current, n.isTrusted, n.silentSince = near[rand.N(len(near))], true, time.Time{}
	}
}
