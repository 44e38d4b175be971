package io.github.ticketrail.client;

import io.github.ticketrail.v1.GetClusterRequest;
import io.github.ticketrail.v1.GetClusterResponse;
import io.grpc.ManagedChannel;
import io.grpc.Metadata;
import io.grpc.netty.NettyChannelBuilder;
import io.netty.handler.ssl.SslContext;
import java.lang.System.Logger.Level;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.TimeUnit;
import org.jspecify.annotations.Nullable;

/** Where calls go: to the leader, as replies name it, or else to the configured addresses in turn. */
final class Routes {
    static final int MESSAGE_BYTES = 16 << 20;

    private static final Metadata.Key<String> LEADER = Metadata.Key.of("ticketrail-leader", Metadata.ASCII_STRING_MARSHALLER);
    private static final Metadata.Key<String> AUTHORIZATION = Metadata.Key.of("authorization", Metadata.ASCII_STRING_MARSHALLER);
    /** How long a node that could not be reached is avoided. If it leads, another node forwards the calls. */
    private static final long AVOID = 10 * Time.SECOND;
    static final long ASK_EVERY = 300 * Time.MILLISECOND;
    private static final long ASK_TIMEOUT = 700 * Time.MILLISECOND;
    /** The most connections beside those to the configured addresses. */
    private static final int LEARNED = 8;

    /** A connection. It is replaced after a failure, so that gRPC's own backoff, which grows to minutes, never applies. */
    record Node(Address address, ManagedChannel channel, long connectTimeout, long created) {}

    private final List<Address> configured;
    private final @Nullable SslContext tls;
    private final @Nullable String token;
    private final Map<Address, Node> nodes = new HashMap<>();
    private final Map<Address, Long> avoided = new HashMap<>();
    private Address current;
    private int turn;
    private int askTurn;
    private long askAt = System.nanoTime();
    private long warnAt = System.nanoTime();
    private boolean closed;

    Routes(List<Address> configured, @Nullable SslContext tls, @Nullable String token) {
        this.configured = configured;
        this.tls = tls;
        this.token = token;
        current = configured.get(0);
    }

    Metadata headers() {
        Metadata headers = new Metadata();
        if (token != null) {
            headers.put(AUTHORIZATION, "Bearer " + token);
        }
        return headers;
    }

    /** Adds all configured addresses to the text of a failed attempt, which names only its own node. */
    String withAddresses(String text) {
        List<String> all = configured.stream().map(Address::toString).toList();
        return all.size() > 1 ? text + " (addresses: " + String.join(", ", all) + ")" : text;
    }

    synchronized Node current() {
        return node(current);
    }

    private Node node(Address address) {
        if (closed) {
            throw new IllegalStateException("expected an open client, but it is closed");
        }
        if (!nodes.containsKey(address) && nodes.size() >= configured.size() + LEARNED) {
            List.copyOf(nodes.values()).stream().filter(node -> !configured.contains(node.address)).forEach(this::drop);
        }
        return nodes.computeIfAbsent(address, this::connect);
    }

    private Node connect(Address address) {
        NettyChannelBuilder channel = NettyChannelBuilder.forTarget("dns:///" + address)
                .disableRetry()
                .disableServiceConfigLookUp()
                .directExecutor()
                .maxInboundMessageSize(MESSAGE_BYTES)
                .keepAliveTime(10, TimeUnit.SECONDS)
                .keepAliveTimeout(5, TimeUnit.SECONDS)
                .keepAliveWithoutCalls(true);
        // DNS may still have the old address of a leader that has moved, and any node forwards calls.
        long timeout = (configured.contains(address) ? 3 : 1) * Time.SECOND;
        ManagedChannel built = (tls == null ? channel.usePlaintext() : channel.sslContext(tls)).build();
        return new Node(address, built, timeout, System.nanoTime());
    }

    /** Follows the leader that a reply names. Returns whether the next call goes there. */
    boolean follow(Metadata reply) {
        Address leader = leader(reply);
        return leader != null && goTo(leader);
    }

    private static @Nullable Address leader(Metadata reply) {
        String named = reply.get(LEADER);
        try {
            return named == null ? null : Address.parse(named);
        } catch (IllegalArgumentException unusable) {
            Log.LOG.log(Level.DEBUG, "the leader's address is not usable", unusable);
            return null;
        }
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
        if (!current.equals(node.address)) {
            return;
        }
        List<Address> others = configured.stream().filter(address -> !address.equals(node.address)).toList();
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
        var question = new Attempt<>(this, other, Calls.GET_CLUSTER, GetClusterRequest.getDefaultInstance(), ASK_TIMEOUT);
        question.ended.thenRunAsync(() -> {
            GetClusterResponse cluster = question.reply();
            if (cluster == null) {
                return;
            }
            Address leader = cluster.getLeaderId() == cluster.getAnsweredBy() ? other.address : leader(question.metadata);
            if (leader != null && !leader.equals(slow.address) && goTo(leader)) {
                synchronized (this) {
                    drop(slow);
                }
                slow.channel.shutdownNow();
            }
        });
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
        List<Node> open;
        synchronized (this) {
            closed = true;
            open = List.copyOf(nodes.values());
            nodes.clear();
        }
        open.forEach(node -> node.channel.shutdownNow());
    }
}
