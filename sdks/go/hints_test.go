package ticketrail

import (
	"context"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"

	"github.com/ticketrail/ticketrail/sdks/go/internal/wire"
)

// A fakeNode answers each send with its name, and records all that it gets.
type fakeNode struct {
	net.Listener
	name, address string

	mu       sync.Mutex
	cluster  string // empty: its replies have no id
	leader   string // empty: it leads
	delay    time.Duration
	conns    []net.Conn
	requests []string // the method's name, the token, and the cluster id
}

func startFake(t *testing.T, name, cluster, leader string) *fakeNode {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	n := &fakeNode{Listener: listener, name: name, address: listener.Addr().String(), cluster: cluster, leader: leader}
	server := grpc.NewServer(grpc.UnknownServiceHandler(n.serve))
	go server.Serve(n)
	t.Cleanup(server.Stop)
	return n
}

func (n *fakeNode) Accept() (net.Conn, error) {
	conn, err := n.Listener.Accept()
	if err == nil {
		n.change(func() { n.conns = append(n.conns, conn) })
	}
	return conn, err
}

func (n *fakeNode) change(apply func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	apply()
}

// restartIn is what a client sees when a node of this cluster takes over the address.
func (n *fakeNode) restartIn(cluster string) {
	n.change(func() {
		for _, conn := range n.conns {
			conn.Close()
		}
		n.cluster, n.conns, n.requests = cluster, nil, nil
	})
}

func (n *fakeNode) got() (requests []string) {
	n.change(func() { requests = slices.Clone(n.requests) })
	return requests
}

func (n *fakeNode) serve(_ any, stream grpc.ServerStream) error {
	method, _ := grpc.MethodFromServerStream(stream)
	in, _ := metadata.FromIncomingContext(stream.Context())
	expected := firstValue(in, "ticketrail-cluster")
	n.mu.Lock()
	cluster, leader, delay := n.cluster, n.leader, n.delay
	request := slices.Concat([]string{method[strings.LastIndex(method, "/")+1:]}, in["authorization"], in["ticketrail-cluster"])
	n.requests = append(n.requests, strings.Join(request, " "))
	n.mu.Unlock()
	out, probed := metadata.MD{}, method == "/grpc.health.v1.Health/Check"
	if leader != "" {
		out.Set("ticketrail-leader", leader)
	}
	if cluster != "" && (leader != "" || probed) {
		out.Set("ticketrail-cluster", cluster)
	}
	if err := stream.SetHeader(out); err != nil {
		return err
	}
	switch {
	case expected != "" && expected != cluster:
		return refusal(codes.Unavailable, "WRONG_CLUSTER")
	case probed:
		return stream.SendMsg(&wire.GetClusterRequest{})
	case method == wire.MethodGetCluster && leader == "":
		return stream.SendMsg(&wire.GetClusterResponse{LeaderId: 1, AnsweredBy: 1})
	case method == wire.MethodGetCluster:
		return stream.SendMsg(&wire.GetClusterResponse{LeaderId: 1, AnsweredBy: 2})
	}
	sleep(stream.Context(), delay)
	return stream.SendMsg(enqueued(n.name))
}

// A sender is a client with a token, and the warnings that it has logged.
type sender struct {
	*Client
	t *testing.T

	mu       sync.Mutex
	warnings []string
}

func newSender(t *testing.T, options ...ClientOption) *sender {
	t.Helper()
	s := &sender{t: t}
	logger := slog.New(slog.NewTextHandler(s, &slog.HandlerOptions{Level: slog.LevelWarn}))
	var err error
	if s.Client, err = NewClient(append(options, WithoutEnvironment(), WithToken("t"), WithLogger(logger))...); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { same(t, "the error of Close", s.Close(), nil) })
	return s
}

func (s *sender) Write(line []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.warnings = append(s.warnings, string(line))
	return len(line), nil
}

func (s *sender) warned() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.warnings)
}

// send returns the name of the node that has answered.
func (s *sender) send() string {
	s.t.Helper()
	sent, err := s.Send(s.t.Context(), "orders", Message{})
	if err != nil {
		s.t.Fatal(err)
	}
	return sent.ID
}

func (s *sender) sendUntil(done func(answeredBy string) bool) {
	s.t.Helper()
	for deadline := time.Now().Add(time.Minute); !done(s.send()); sleep(context.Background(), time.Millisecond) {
		if time.Now().After(deadline) {
			s.t.Fatal("expected the condition to come true, but it did not")
		}
	}
}

func (s *sender) reach(n *fakeNode) {
	s.t.Helper()
	s.sendUntil(func(name string) bool { return name == n.name })
}

func (s *sender) staysAt(n *fakeNode) {
	s.t.Helper()
	for range 20 {
		same(s.t, "the node that answers", s.send(), n.name)
	}
}

func (s *sender) awaitWarning() {
	s.t.Helper()
	s.sendUntil(func(string) bool { return len(s.warned()) > 0 })
}

func TestAHintIsFollowedAfterAProbeWithoutTheToken(t *testing.T) {
	t.Parallel()
	leader := startFake(t, "leader", "aa", "")
	s := newSender(t, WithAddresses(startFake(t, "follower", "aa", leader.address).address))
	s.reach(leader)
	same(t, "requests", slices.Compact(leader.got()), []string{"Check", "Enqueue Bearer t aa"})
}

func TestAnotherClusterGetsOnlyAProbe(t *testing.T) {
	t.Parallel()
	for id, printed := range map[string]string{"bb": "bb", "": "none"} {
		other := startFake(t, "other", id, "")
		follower := startFake(t, "follower", "aa", other.address)
		s, began := newSender(t, WithAddresses(follower.address)), time.Now()
		s.awaitWarning()
		s.staysAt(follower)
		got, warned := other.got(), s.warned()
		same(t, "probes beyond one in 10 s", len(got) > 1+int(time.Since(began)/(10*time.Second)), false)
		same(t, "requests", slices.Compact(got), []string{"Check"})
		if len(warned) != 1 || !strings.Contains(warned[0], other.address+" expected_cluster=aa found_cluster="+printed) {
			t.Errorf("expected one warning with the address and both ids, but got %q", warned)
		}
	}
}

func TestAHintWithoutAnIDIsIgnored(t *testing.T) {
	t.Parallel()
	leader := startFake(t, "leader", "aa", "")
	follower := startFake(t, "follower", "", leader.address)
	newSender(t, WithAddresses(follower.address)).staysAt(follower)
	newSender(t, WithAddresses(follower.address, leader.address)).staysAt(follower)
	same(t, "requests at the hinted address", len(leader.got()), 0)
}

func TestAProbeHoldsForOneConnection(t *testing.T) {
	t.Parallel()
	leader := startFake(t, "leader", "aa", "")
	follower := startFake(t, "follower", "aa", leader.address)
	s := newSender(t, WithAddresses(follower.address))
	s.reach(leader)
	leader.restartIn("aa")
	s.reach(leader)
	same(t, "requests after a restart", slices.Compact(leader.got()), []string{"Check", "Enqueue Bearer t aa"})

	s.routes.mu.Lock()
	verified := s.routes.current
	s.routes.mu.Unlock()
	leader.restartIn("bb")
	// As for attempts that chose the node just before its connection ended.
	for range 3 {
		err := verified.invoke(t.Context(), wire.MethodEnqueue, &wire.EnqueueRequest{}, &wire.EnqueueResponse{})
		same(t, "a failure on the old connection", err != nil, true)
	}
	s.awaitWarning()
	same(t, "requests at another cluster", slices.Compact(leader.got()), []string{"Check"})
}

func TestWrongClusterCountsAsUnreachable(t *testing.T) {
	t.Parallel()
	leader, othersLeader := startFake(t, "leader", "aa", ""), startFake(t, "other", "bb", "")
	follower := startFake(t, "follower", "aa", leader.address)
	s := newSender(t, WithAddresses(follower.address))
	s.reach(leader)
	leader.change(func() { leader.cluster, leader.leader = "bb", othersLeader.address })
	id := newRequestID()
	err := s.do(t.Context(), &request{
		method: wire.MethodEnqueue, in: &wire.EnqueueRequest{RequestId: id}, out: &wire.EnqueueResponse{}, id: id,
	})
	same(t, "the error, and doubt", []any{err, id.Repeat}, []any{nil, false})
	s.staysAt(follower)
	same(t, "requests at the leader that the refusal names", len(othersLeader.got()), 0)
}

func TestARestoredClusterIsFollowed(t *testing.T) {
	t.Parallel()
	leader := startFake(t, "leader", "aa", "")
	follower := startFake(t, "follower", "aa", leader.address)
	s := newSender(t, WithAddresses(follower.address))
	s.reach(leader)
	follower.restartIn("cc")
	leader.restartIn("cc")
	s.reach(leader)
	same(t, "requests", slices.Compact(leader.got()), []string{"Check", "Enqueue Bearer t cc"})
}

func TestASilentNodeIsLeftForAFollowerIfTheHintLeadsElsewhere(t *testing.T) {
	t.Parallel()
	silent, other := startFake(t, "silent", "aa", ""), startFake(t, "other", "bb", "")
	silent.change(func() { silent.delay = attemptTimeout - time.Second })
	s := newSender(t, WithAddresses(silent.address, startFake(t, "follower", "aa", other.address).address))
	same(t, "the answer", s.send(), "follower")
	s.awaitWarning()
	same(t, "requests at another cluster", slices.Compact(other.got()), []string{"Check"})
}

func TestASlowLeaderUnderAnotherAddressGetsTimeToAnswer(t *testing.T) {
	t.Parallel()
	leader := startFake(t, "leader", "aa", "")
	follower := startFake(t, "follower", "aa", startFake(t, "unknown", "bb", "").address)
	for _, n := range []*fakeNode{leader, follower} {
		n.change(func() { n.delay = 2 * patience })
	}
	if name := newSender(t, WithAddresses(leader.address, follower.address)).send(); name == "unknown" {
		t.Error("expected an answer from a configured node, but got one from the hinted address")
	}
}

func TestAClientCanFollowNoHints(t *testing.T) {
	t.Parallel()
	leader := startFake(t, "leader", "aa", "")
	follower := startFake(t, "follower", "aa", leader.address)
	newSender(t, WithAddresses(follower.address), WithFollowHints(false)).staysAt(follower)
	newSender(t, WithAddresses(follower.address, leader.address), WithFollowHints(false)).staysAt(follower)
	same(t, "sends and probes at the leader", slices.ContainsFunc(leader.got(), func(request string) bool {
		return !strings.HasPrefix(request, "GetCluster")
	}), false)
}

func TestFollowHintsInTheEnvironment(t *testing.T) {
	read := func(value string, options ...ClientOption) any {
		t.Setenv("TICKETRAIL_FOLLOW_HINTS", value)
		client, err := NewClient(options...)
		if err != nil {
			return err.Error()
		}
		defer client.Close()
		return client.routes.followHints
	}
	for value, want := range map[string]any{
		"1": true, "True": true, "0": false, "FALSE": false,
		"no": `ticketrail: expected true, false, 1 or 0 in TICKETRAIL_FOLLOW_HINTS, but got "no"`,
	} {
		same(t, value, read(value), want)
	}
	same(t, "with an option", read("false", WithFollowHints(true)), true)
	same(t, "without the environment", read("false", WithoutEnvironment()), true)
}
