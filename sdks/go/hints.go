package ticketrail

// A node that does not lead names the leader's address in its replies. From where the client stands, that address may lead to
// another cluster, so it gets no request and no token before it has shown the cluster id that came with the hint.

import (
	"cmp"
	"context"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"
)

const (
	leaderKey         = "ticketrail-leader"
	clusterKey        = "ticketrail-cluster"
	methodHealthCheck = "/grpc.health.v1.Health/Check"
	// These are short, since any node forwards calls.
	hintConnectTimeout = time.Second
	probeTimeout       = 2 * time.Second
)

// A hint is what a reply says about the leader. One that lacks a part is ignored.
type hint struct{ address, cluster string }

// A trust says whether a node may get requests.
type trust int

const (
	trustConfigured trust = iota // its address says which cluster is meant
	trustProbing                 // it was hinted at, and has not answered the probe yet
	trustVerified                // it has shown the cluster id on its only connection
	trustDropped                 // its connection is closed; a later hint replaces the node
)

func hintIn(reply metadata.MD) hint {
	_, address, _ := parseAddress(firstValue(reply, leaderKey)) // empty if it is invalid
	return hint{address: address, cluster: firstValue(reply, clusterKey)}
}

func firstValue(md metadata.MD, key string) string {
	if values := md.Get(key); len(values) > 0 {
		return values[0]
	}
	return ""
}

func (n *node) usable() bool {
	return n.trust == trustConfigured || n.trust == trustVerified && n.conn.GetState() == connectivity.Ready
}

// drop closes the connection of a hinted node. It leaves a configured one alone.
func (n *node) drop() {
	if n.trust == trustProbing || n.trust == trustVerified {
		n.trust = trustDropped
		go n.conn.Close()
	}
}

// invoke sends a request. One to a hinted node names its cluster, since a proxy may switch servers behind one connection.
func (n *node) invoke(ctx context.Context, method string, in, out proto.Message, options ...grpc.CallOption) error {
	if n.cluster != "" {
		ctx = metadata.AppendToOutgoingContext(ctx, clusterKey, n.cluster)
	}
	return n.conn.Invoke(ctx, method, in, out, options...)
}

// follow sends the next requests to the leader that from has named, and reports whether that is a change. If the address
// needs a probe, follow starts it and reports false.
func (r *routes) follow(from *node, leader hint) bool {
	if !r.followHints || leader.address == "" || leader.cluster == "" || r.current == nil {
		return false
	}
	if from.trust != trustConfigured && (from.trust != trustVerified || leader.cluster != from.cluster) {
		return false
	}
	// After a restore, the configured addresses lead to a cluster with a new id. The old cluster may still be running.
	for _, n := range r.nodes {
		if n.cluster != leader.cluster {
			n.drop()
		}
	}
	r.hinted = leader.address
	known := r.find(leader.address)
	switch {
	case known != nil && (known.trust == trustProbing || time.Now().Before(known.avoidedUntil)):
	case known != nil && known.usable() && (known.trust == trustConfigured || known.cluster == leader.cluster):
		changed := r.current != known
		r.current = known
		return changed
	default:
		r.startProbe(leader, known)
	}
	return false
}

// startProbe adds a node for the hint. It replaces former, an earlier node at that address, unless that is nil.
func (r *routes) startProbe(leader hint, former *node) {
	added, err := r.newNode(leader.address, hintConnectTimeout, true)
	if err != nil {
		return
	}
	added.trust, added.cluster = trustProbing, leader.cluster
	if former != nil {
		added.mismatch = former.mismatch
	} else if len(r.nodes) >= r.configured+maxLearned {
		former = r.nodes[r.configured]
	}
	if former != nil {
		former.drop()
		r.nodes = slices.DeleteFunc(r.nodes, func(n *node) bool { return n == former })
	}
	r.nodes = append(r.nodes, added)
	go r.probe(added)
}

// probe asks a hinted node for its cluster id, without the token or any other metadata.
func (r *routes) probe(n *node) {
	ctx, cancel := context.WithTimeout(context.Background(), probeTimeout)
	defer cancel()
	var header metadata.MD
	err := n.conn.Invoke(ctx, methodHealthCheck, &emptypb.Empty{}, &emptypb.Empty{}, grpc.Header(&header))
	shown := firstValue(header, clusterKey)
	if r.endProbe(n, shown, err) {
		r.log().Warn("ticketrail: the leader's address leads to another cluster, so calls stay at the configured addresses",
			"address", n.address, "expected_cluster", n.cluster, "found_cluster", cmp.Or(shown, "none"))
	} else if err != nil {
		r.log().Debug("ticketrail: the leader's address did not answer the probe", "address", n.address, "error", err)
	}
}

// endProbe goes to the node if it has shown the right id. It reports whether the probe found a new mismatch.
func (r *routes) endProbe(n *node, shown string, err error) (newMismatch bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if n.trust != trustProbing {
		return false
	}
	if err == nil && shown == n.cluster {
		n.trust = trustVerified
		if r.hinted == n.address {
			r.current = n
		}
		return false
	}
	n.avoidedUntil = time.Now().Add(avoidFor)
	n.drop()
	if ids := [2]string{n.cluster, shown}; err == nil && ids != n.mismatch {
		n.mismatch = ids
		return true
	}
	return false
}
