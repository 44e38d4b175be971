package io.github.ticketrail.client;

import com.google.protobuf.Empty;
import io.github.ticketrail.v1.GetClusterRequest;
import io.github.ticketrail.v1.GetClusterResponse;
import io.grpc.ConnectivityState;
import io.grpc.ManagedChannel;
import io.grpc.Metadata;
import io.grpc.netty.NettyChannelBuilder;
import io.netty.channel.ChannelOption;
import io.netty.handler.ssl.SslContext;
import java.lang.System.Logger.Level;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import org.jspecify.annotations.Nullable;

/**
 * Where calls go: to the leader, as replies name it, or else to the configured addresses in turn. From where the client stands, the
 * leader's address may lead to another cluster, so an address that is not configured must first show the cluster's id.
 */
final class Routes {
    static final int MESSAGE_BYTES = 16 << 20;

    static final Metadata.Key<String> AUTHORIZATION = Metadata.Key.of("authorization", Metadata.ASCII_STRING_MARSHALLER);
    /** How long a node that could not be reached is avoided. If it leads, another node forwards the calls. */
    private static final long AVOID = 10 * Time.SECOND;
    static final long ASK_EVERY = 300 * Time.MILLISECOND;
    private static final long ASK_TIMEOUT = 700 * Time.MILLISECOND;
    /** A name or a load balancer may lead to a node without power, and the next dial to another. Later dials suit a slow link. */
    private static final int QUICK_DIALS = 5;
    private static final int QUICK_DIAL_MILLIS = 350;
    private static final int DIAL_MILLIS = 3_000;
    /** The most connections beside those to the configured addresses. */
    private static final int LEARNED = 8;
    /** How long a hinted address has to connect and show its cluster id. No call waits for that. */
    private static final long PROBE_TIMEOUT = 2 * Time.SECOND;
    /** The most warnings about other clusters that are remembered, so as not to repeat them. */
    private static final int REMEMBERED_WARNINGS = 64;

    /**
     * A connection. It is replaced after a failure, so that gRPC's own backoff, which grows to minutes, never applies.
     * {@code cluster} is the id that a hinted address must have, and null for a configured one.
     */
    record Node(Address address, ManagedChannel channel, long connectTimeout, long created, @Nullable String cluster,
            @Nullable SslContext tls, Liveness liveness) {}

    final Lanes lanes = new Lanes(this);
    final Tokens tokens;
    /** Acts on the answers of checks. The common pool may have a single thread, which the application's futures can block. */
    final ExecutorService callbacks = Threads.pool(Threads.shared("ticketrail-routes"));

    private final List<Address> configured;
    private final Renewable<SslContext> tls;
    private final boolean followsHints;
    /** The connections that may get requests: to configured addresses, and to hinted ones that have shown their id. */
    private final Map<Address, Node> nodes = new HashMap<>();
    private final Map<Address, Node> probing = new HashMap<>();
    /** Until when an address that has shown another id is not probed again. */
    private final Map<Address, Long> foreign = new HashMap<>();
    private final Set<String> warnings = new HashSet<>();
    private final Map<Address, Long> avoided = new HashMap<>();
    /** Since the last reply. */
    private final AtomicInteger failedDials = new AtomicInteger();
    private Address current;
    private int turn;
    private int askTurn;
    private long askAt = System.nanoTime();
    private long warnAt = System.nanoTime();
    private boolean closed;

    Routes(List<Address> configured, Renewable<SslContext> tls, Renewable<String> token, boolean followsHints) {
        this(configured, tls, new Tokens(token), followsHints);
    }

    private Routes(List<Address> configured, Renewable<SslContext> tls, Tokens tokens, boolean followsHints) {
        this.configured = configured;
        this.tls = tls;
        this.tokens = tokens;
        this.followsHints = followsHints;
        current = configured.get(0);
    }

    /** The configured addresses, as {@code HOST:PORT} in lower case. */
    List<String> addresses() {
        return configured.stream().map(address -> address.toString().toLowerCase(Locale.ROOT)).toList();
    }

    /** Routes to the same cluster, with connections of their own. */
    Routes another() {
        return new Routes(configured, tls, tokens, followsHints);
    }

    /** Drops the connection to {@code node} if the certificates have changed since it was opened. Returns whether it did. */
    @SuppressWarnings("ReferenceEquality") // The context is the same object for as long as its files are the same.
    boolean renewTls(Node node) {
        if (tls.renewed() == node.tls) {
            return false;
        }
        synchronized (this) {
            drop(node);
        }
        return true;
    }

    Metadata headers(Node node) {
        return headers(node, tokens.choose().value());
    }

    Metadata headers(Node node, @Nullable String bearer) {
        Metadata headers = new Metadata();
        if (bearer != null) {
            headers.put(AUTHORIZATION, "Bearer " + bearer);
        }
        if (node.cluster != null) {
            // A proxy can change the server behind a connection. One of another cluster then refuses the request.
            headers.put(Hint.CLUSTER, node.cluster);
        }
        return headers;
    }

    /** Adds all configured addresses to the text of a failed attempt, which names only its own node. */
    String withAddresses(String text) {
        List<String> all = configured.stream().map(Address::toString).toList();
        return all.size() > 1 ? text + " (addresses: " + String.join(", ", all) + ")" : text;
    }

    synchronized Node current() {
        if (!configured.contains(current)) {
            Node proven = proven(current);
            if (proven != null) {
                return proven;
            }
            leave(current);
        }
        return node(current);
    }

    /** The connection to a configured address. */
    private Node node(Address address) {
        if (closed) {
            throw closedError();
        }
        return nodes.computeIfAbsent(address, absent -> connect(absent, null));
    }

    synchronized boolean isClosed() {
        return closed;
    }

    static IllegalStateException closedError() {
        return new IllegalStateException("expected an open client, but it is closed");
    }

    /** The connection over which a hinted address has shown its id, if that is still open. */
    private @Nullable Node proven(Address address) {
        Node node = nodes.get(address);
        if (node != null && node.channel.getState(false) != ConnectivityState.READY) {
            drop(node);
            return null;
        }
        return node;
    }

    private Node connect(Address address, @Nullable String cluster) {
        // The address is the path of a URI, where the brackets of IPv6 need escapes.
        String target = "dns:///" + address.toString().replace("[", "%5B").replace("]", "%5D");
        boolean isQuick = cluster == null && failedDials.get() < QUICK_DIALS;
        NettyChannelBuilder channel = NettyChannelBuilder.forTarget(target)
                .withOption(ChannelOption.CONNECT_TIMEOUT_MILLIS, isQuick ? QUICK_DIAL_MILLIS : DIAL_MILLIS)
                .disableRetry()
                .disableServiceConfigLookUp()
                .directExecutor()
                .maxInboundMessageSize(MESSAGE_BYTES)
                .keepAliveTime(10, TimeUnit.SECONDS)
                .keepAliveTimeout(5, TimeUnit.SECONDS)
                .keepAliveWithoutCalls(true);
        if (cluster != null) {
            channel.addTransportFilter(new FirstConnection());
        }
        // DNS may still have the old address of a leader that has moved, and any node forwards calls.
        long timeout = (configured.contains(address) ? 3 : 1) * Time.SECOND;
        SslContext context = tls.get();
        ManagedChannel built = (context == null ? channel.usePlaintext() : channel.sslContext(context)).build();
        return new Node(address, built, timeout, System.nanoTime(), cluster, context, new Liveness());
    }

    /** Follows the leader that a reply of {@code from} names. Returns whether the next call goes there already. */
    @SuppressWarnings("FutureReturnValueIgnored") // No call waits for the probe.
    boolean follow(Node from, Metadata reply) {
        failedDials.set(0);
        Hint hint = followsHints ? Hint.of(reply) : null;
        // Only a configured address may bring in a new cluster id.
        if (hint == null || (from.cluster != null && !from.cluster.equals(hint.cluster()))) {
            return false;
        }
        Address leader = hint.leader();
        if (configured.contains(leader)) {
            return goTo(leader);
        }
        Node candidate;
        synchronized (this) {
            foreign.values().removeIf(Time::isOver);
            if (closed || avoids(leader) || foreign.containsKey(leader)) {
                return false;
            }
            Node proven = proven(leader);
            if (proven != null) {
                if (hint.cluster().equals(proven.cluster)) {
                    return goTo(leader);
                }
                drop(proven);
            }
            if (probing.containsKey(leader) || probing.size() >= LEARNED) {
                return false;
            }
            candidate = connect(leader, hint.cluster());
            probing.put(leader, candidate);
        }
        var probe = new Attempt<>(this, candidate, Calls.HEALTH, Empty.getDefaultInstance(), new Metadata(), PROBE_TIMEOUT);
        probe.ended.thenRunAsync(() -> endProbe(candidate, probe), callbacks);
        return false;
    }

    private void endProbe(Node candidate, Attempt<?> probe) {
        String found = Hint.clusterOf(probe.metadata);
        String warning;
        synchronized (this) {
            if (!probing.remove(candidate.address, candidate)) {
                return;
            }
            if (candidate.cluster.equals(found)) {
                if (nodes.size() >= configured.size() + LEARNED) {
                    List.copyOf(nodes.values()).stream().filter(node -> node.cluster != null).forEach(this::drop);
                }
                nodes.put(candidate.address, candidate);
                goTo(candidate.address);
                return;
            }
            candidate.channel.shutdownNow();
            if (probe.metadata.keys().isEmpty()) {
                avoid(candidate);
                return;
            }
            foreign.put(candidate.address, System.nanoTime() + AVOID);
            warning = "expected the cluster " + candidate.cluster + " at the leader's address " + candidate.address + ", but found "
                    + (found == null ? "no cluster id" : "the cluster " + found) + "; calls stay with the configured addresses";
            if (warnings.size() >= REMEMBERED_WARNINGS) {
                warnings.clear();
            }
            if (!warnings.add(warning)) {
                return;
            }
        }
        Log.LOG.log(Level.WARNING, warning);
    }

    private synchronized boolean goTo(Address leader) {
        if (avoids(leader)) {
            return false;
        }
        current = leader;
        return true;
    }

    private boolean avoids(Address address) {
        avoided.values().removeIf(Time::isOver);
        return avoided.containsKey(address);
    }

    /** Sends the next calls to another node. */
    synchronized void leave(Node node) {
        leave(node.address);
    }

    private void leave(Address left) {
        if (!current.equals(left)) {
            return;
        }
        List<Address> others = configured.stream().filter(address -> !address.equals(left)).toList();
        List<Address> hopeful = others.stream().filter(address -> !avoids(address)).toList();
        List<Address> choice = hopeful.isEmpty() ? others : hopeful;
        for (int tried = 0; !choice.isEmpty() && !choice.contains(current) && tried < configured.size(); tried++) {
            turn = (turn + 1) % configured.size();
            current = configured.get(turn);
        }
    }

    /** There was no connection to this node. */
    synchronized void unreachable(Node node) {
        // Otherwise another call has found that out, and the node may be back by now.
        if (drop(node)) {
            failedDials.incrementAndGet();
            avoid(node);
        }
    }

    /** The connection to this node is not ready yet. A young one may go on: on a busy machine, a new one would be no quicker. */
    synchronized void slowToConnect(Node node) {
        if (Time.isOver(node.created + AVOID)) {
            unreachable(node);
        } else {
            avoid(node);
        }
    }

    /** The successor's nodes were unreachable a moment ago, and may serve now. */
    synchronized void sealed(Node node) {
        avoided.clear();
        leave(node);
    }

    private void avoid(Node node) {
        avoided.put(node.address, System.nanoTime() + AVOID);
        leave(node);
    }

    /** This node has a connection, but does not answer. The calls that wait for it are repeated elsewhere. */
    void silent(Node node) {
        unreachable(node);
        node.channel.shutdownNow();
    }

    private boolean drop(Node node) {
        node.channel.shutdown();
        return nodes.remove(node.address, node);
    }

    /** Asks another node for the leader, while a call waits for {@code slow}: a frozen node keeps its connections open. */
    @SuppressWarnings("FutureReturnValueIgnored") // No call waits for the other node's reply.
    void doubt(Node slow) {
        Node other;
        synchronized (this) {
            List<Address> others = configured.stream().filter(address -> !address.equals(slow.address)).toList();
            if (closed || others.isEmpty() || !Time.isOver(askAt)) {
                return;
            }
            askAt = System.nanoTime() + ASK_EVERY;
            askTurn = (askTurn + 1) % others.size();
            other = node(others.get(askTurn));
        }
        var question = new Attempt<>(
                this, other, Calls.GET_CLUSTER, GetClusterRequest.getDefaultInstance(), headers(other), ASK_TIMEOUT);
        question.ended.thenRunAsync(() -> {
            GetClusterResponse cluster = question.reply();
            // The slow node may be the successor of a sealed cluster.
            if (cluster == null || cluster.getRaftGroupsList().stream().anyMatch(group -> group.getSealed())) {
                return;
            }
            boolean leads = cluster.getLeaderId() == cluster.getAnsweredBy();
            if (leads ? goTo(other.address) : leaveReplaced(slow, other, question.metadata)) {
                synchronized (this) {
                    drop(slow);
                }
                slow.channel.shutdownNow();
            }
        }, callbacks);
    }

    /** Leaves {@code slow} if the reply of {@code follower} names another leader. Returns whether it did. */
    private boolean leaveReplaced(Node slow, Node follower, Metadata reply) {
        Hint hint = Hint.of(reply);
        if (hint == null || hint.leader().equals(slow.address)) {
            return false;
        }
        synchronized (this) {
            if (avoids(hint.leader())) {
                return false;
            }
        }
        if (follow(follower, reply)) {
            return true;
        }
        // The follower forwards calls while the hint is not followed.
        synchronized (this) {
            if (!goTo(follower.address)) {
                return false;
            }
            // Otherwise calls would go round in circles while all nodes wait for a slow leader.
            avoid(slow);
            return true;
        }
    }

    /** Logs that calls fail, twice a minute at most. */
    void warn(String why) {
        synchronized (this) {
            if (!Time.isOver(warnAt)) {
                return;
            }
            warnAt = System.nanoTime() + 30 * Time.SECOND;
        }
        Log.LOG.log(Level.WARNING, "the cluster does not answer; trying again: " + why);
    }

    void close() {
        lanes.close();
        List<Node> open;
        synchronized (this) {
            closed = true;
            open = new ArrayList<>(nodes.values());
            open.addAll(probing.values());
            nodes.clear();
            probing.clear();
        }
        open.forEach(node -> node.channel.shutdownNow());
        callbacks.shutdown();
    }
}
