package io.github.ticketrail.client;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.google.protobuf.Empty;
import io.github.ticketrail.v1.EnqueueResponse;
import io.github.ticketrail.v1.EnqueueResult;
import io.github.ticketrail.v1.GetClusterRequest;
import io.github.ticketrail.v1.GetClusterResponse;
import io.grpc.ConnectivityState;
import io.grpc.Metadata;
import io.grpc.Status;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.ForkJoinPool;
import java.util.concurrent.Semaphore;
import java.util.logging.Logger;
import java.util.stream.IntStream;
import java.util.stream.Stream;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

/** A client talks only to the cluster that it was given. */
@Timeout(60)
class HintsTest {
    private static final String OURS = "0a0a";
    private static final String THEIRS = "0b0b";
    private static final Logger LOGGER = Logger.getLogger("io.github.ticketrail.client");

    private final List<FakeNode> nodes = new ArrayList<>();
    private final List<TicketrailClient> clients = new ArrayList<>();
    private final List<String> logged = new CopyOnWriteArrayList<>();

    @BeforeEach
    void captureLog() {
        LOGGER.setFilter(record -> !logged.add(record.getMessage()));
    }

    @AfterEach
    void stop() {
        LOGGER.setFilter(null);
        clients.forEach(TicketrailClient::close);
        nodes.forEach(FakeNode::close);
    }

    private FakeNode node(int port, Map<String, String> metadata) {
        FakeNode node = new FakeNode(port);
        nodes.add(node);
        node.replyMetadata = metadata;
        node.on("Check", request -> Empty.getDefaultInstance());
        node.on("Enqueue", request -> EnqueueResponse.newBuilder().addResults(EnqueueResult.getDefaultInstance()).build());
        node.on("GetCluster", request -> GetClusterResponse.newBuilder().setLeaderId(1).setAnsweredBy(2).build());
        return node;
    }

    private FakeNode leader(String cluster) {
        return node(0, Map.of("ticketrail-cluster", cluster));
    }

    private FakeNode follower(FakeNode leader) {
        return node(0, hint(leader, OURS));
    }

    private static Map<String, String> hint(FakeNode leader, String cluster) {
        return Map.of("ticketrail-leader", leader.address, "ticketrail-cluster", cluster);
    }

    private static TicketrailClient.Builder builder(FakeNode... given) {
        List<String> addresses = Stream.of(given).map(node -> node.address).toList();
        return TicketrailClient.builder().environment(Map.of()).token("secret").addresses(addresses);
    }

    private Queue queue(TicketrailClient.Builder builder) {
        TicketrailClient client = builder.build();
        clients.add(client);
        return client.queue("q");
    }

    private static List<String> methods(FakeNode node) {
        return node.requests.stream().map(FakeNode.Request::method).toList();
    }

    private static void sendUntilAt(FakeNode node, Queue queue) {
        Poll.until("a send to " + node.address, () -> {
            queue.send("a");
            return methods(node).contains("Enqueue");
        });
    }

    private void sendUntilWarnedOf(FakeNode node, Queue queue) {
        Poll.until("a warning", () -> {
            queue.send("a");
            return !warningsOf(node).isEmpty();
        });
        sendMany(queue);
    }

    private List<String> warningsOf(FakeNode node) {
        return logged.stream().filter(text -> text.contains("address " + node.address + ",")).toList();
    }

    private static void sendMany(Queue queue) {
        for (int sent = 0; sent < 50; sent++) {
            queue.send("a");
        }
    }

    private static void assertOnlyProbed(FakeNode node) {
        assertEquals(List.of("Check"), methods(node));
        Set<String> ofGrpc = Set.of("content-type", "user-agent", "grpc-accept-encoding", "grpc-timeout");
        assertTrue(ofGrpc.containsAll(node.requests.get(0).headers().keys()), node.requests.toString());
    }

    @Test
    void aLeaderGetsRequestsOnceItHasShownTheId() {
        FakeNode leader = leader(OURS);
        FakeNode follower = follower(leader);
        sendUntilAt(leader, queue(builder(follower)));
        assertEquals(List.of("Check", "Enqueue"), methods(leader));
        assertEquals(OURS, leader.requests.get(1).headers().get(Hint.CLUSTER));
        assertTrue(leader.requests.get(1).headers().keys().contains("authorization"));
        assertNull(follower.requests.get(0).headers().get(Hint.CLUSTER));
    }

    @Test
    void anotherClusterGetsOneProbeAndTheUserOneWarning() {
        FakeNode other = leader(THEIRS);
        sendUntilWarnedOf(other, queue(builder(follower(other))));
        assertOnlyProbed(other);
        List<String> warnings = warningsOf(other);
        assertEquals(1, warnings.size());
        assertTrue(warnings.get(0).contains(OURS) && warnings.get(0).contains(THEIRS), warnings.get(0));
    }

    @Test
    void aServerThatShowsNoIdGetsNoRequest() {
        FakeNode stranger = node(0, Map.of());
        sendUntilWarnedOf(stranger, queue(builder(follower(stranger))));
        assertOnlyProbed(stranger);
    }

    @Test
    void aHintWithoutAnIdIsIgnored() {
        FakeNode leader = leader(OURS);
        FakeNode follower = node(0, Map.of("ticketrail-leader", leader.address));
        sendMany(queue(builder(follower)));
        sendMany(queue(builder(follower, leader)));
        assertFalse(methods(leader).contains("Enqueue") || methods(leader).contains("Check"), methods(leader).toString());
    }

    @Test
    void aClientCanFollowNoHints() {
        FakeNode leader = leader(OURS);
        sendMany(queue(builder(follower(leader)).followHints(false)));
        sendMany(queue(builder(follower(leader)).environment(Map.of("TICKETRAIL_FOLLOW_HINTS", "false"))));
        assertEquals(List.of(), methods(leader));
    }

    @Test
    void aRestoredClusterIsFollowedUnderItsNewId() throws InterruptedException {
        FakeNode leader = leader(OURS);
        FakeNode follower = follower(leader);
        Queue queue = queue(builder(follower));
        sendUntilAt(leader, queue);
        FakeNode restored = replace(leader, THEIRS);
        follower.replyMetadata = hint(restored, THEIRS);
        sendUntilAt(restored, queue);
        assertEquals(List.of("Check", "Enqueue"), methods(restored));
    }

    @Test
    void aHintedNodeCannotBringInAnotherId() {
        FakeNode leader = leader(OURS);
        FakeNode other = leader(THEIRS);
        Queue queue = queue(builder(follower(leader)));
        sendUntilAt(leader, queue);
        leader.replyMetadata = hint(other, THEIRS);
        sendMany(queue);
        assertEquals(List.of(), methods(other));
    }

    private FakeNode replace(FakeNode node, String cluster) throws InterruptedException {
        node.kill();
        return node(Address.parse(node.address).port(), Map.of("ticketrail-cluster", cluster));
    }

    @Test
    void aCallThatRacesWithAReconnectIsNotSent() throws InterruptedException {
        FakeNode leader = leader(OURS);
        Routes routes = new Routes(List.of(Address.parse(follower(leader).address)), new Renewable<>(() -> null),
                new Renewable<>(() -> "secret"), true);
        try {
            Calls calls = new Calls(routes, Duration.ofSeconds(30));
            Poll.until("the route to the leader", () -> {
                calls.ping(Duration.ofSeconds(30));
                return routes.current().cluster() != null;
            });
            Routes.Node chosen = routes.current();
            FakeNode other = replace(leader, THEIRS);
            Poll.until("the end of the connection", () -> chosen.channel().getState(false) != ConnectivityState.READY);
            Poll.until("a new connection", () -> chosen.channel().getState(true) == ConnectivityState.READY);
            Metadata headers = routes.headers(chosen);
            var request = GetClusterRequest.getDefaultInstance();
            var attempt = new Attempt<>(routes, chosen, Calls.GET_CLUSTER, request, headers, 30 * Time.SECOND);
            assertEquals(Status.Code.UNAVAILABLE, attempt.ended.join().getCode());
            assertFalse(attempt.wasSent());
            assertEquals(List.of(), methods(other));
        } finally {
            routes.close();
        }
    }

    @Test
    void anAddressIsProbedAgainAfterItsConnectionHasClosed() throws InterruptedException {
        FakeNode leader = leader(OURS);
        Queue queue = queue(builder(follower(leader)));
        sendUntilAt(leader, queue);
        FakeNode other = replace(leader, THEIRS);
        sendUntilWarnedOf(other, queue);
        assertOnlyProbed(other);
    }

    @Test
    void wrongClusterMeansThatNothingHappenedAndTheAddressIsAvoided() {
        FakeNode leader = leader(OURS);
        FakeNode follower = follower(leader);
        Queue queue = queue(builder(follower));
        sendUntilAt(leader, queue);
        leader.on("Enqueue", request -> {
            throw FakeNode.refusal(Status.UNAVAILABLE, "WRONG_CLUSTER");
        });
        follower.on("Enqueue", request -> {
            throw FakeNode.refusal(Status.PERMISSION_DENIED, "PERMISSION_DENIED");
        });
        // After an attempt in doubt, this would be an UnknownOutcomeException.
        assertThrows(RefusedException.class, () -> queue.send("a"));
        follower.on("Enqueue", request -> EnqueueResponse.newBuilder().addResults(EnqueueResult.getDefaultInstance()).build());
        sendMany(queue);
        assertEquals(List.of("Check", "Enqueue", "Enqueue"), methods(leader));
    }

    /** Runs the test while all threads of the common pool are taken, as by an application's futures that block. */
    private static void whileTheCommonPoolIsBusy(Runnable test) {
        int size = ForkJoinPool.getCommonPoolParallelism();
        Semaphore gate = new Semaphore(0);
        IntStream.range(0, size).forEach(_ -> ForkJoinPool.commonPool().execute(gate::acquireUninterruptibly));
        try {
            Poll.until("a busy common pool", () -> gate.getQueueLength() == size);
            test.run();
        } finally {
            gate.release(size);
        }
    }

    @Test
    void aBusyCommonPoolDoesNotDelayAHint() {
        whileTheCommonPoolIsBusy(this::aLeaderGetsRequestsOnceItHasShownTheId);
    }

    @Test
    void aBusyCommonPoolDoesNotDelayAFailover() {
        whileTheCommonPoolIsBusy(this::aFrozenLeaderIsLeftEvenIfTheHintIsNotFollowed);
    }

    @Test
    void aBusyCommonPoolDoesNotHideASilentConnection() {
        FakeNode silent = leader(OURS);
        silent.on("Check", request -> null);
        Routes routes = new Routes(List.of(Address.parse(silent.address)), new Renewable<>(() -> null), new Renewable<>(() -> null), true);
        try {
            Routes.Node node = routes.current();
            whileTheCommonPoolIsBusy(() -> Poll.until("the end of the connection", () -> {
                node.liveness().watch(routes, node);
                return node.channel().isShutdown();
            }));
        } finally {
            routes.close();
        }
    }

    @Test
    void aFrozenLeaderIsLeftEvenIfTheHintIsNotFollowed() {
        for (boolean followsHints : List.of(true, false)) {
            FakeNode frozen = leader(OURS);
            frozen.on("Enqueue", request -> null);
            FakeNode other = leader(THEIRS);
            // The first attempt's own timeout would leave no time for a second.
            Queue queue = queue(builder(frozen, follower(other)).followHints(followsHints).timeout(Duration.ofSeconds(5)));
            queue.send("a");
            if (followsHints) {
                sendUntilWarnedOf(other, queue);
                assertOnlyProbed(other);
            } else {
                assertEquals(List.of(), methods(other));
            }
        }
    }
}
