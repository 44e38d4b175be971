package io.github.ticketrail.client;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertNotEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.google.protobuf.Empty;
import io.github.ticketrail.v1.EnqueueRequest;
import io.github.ticketrail.v1.EnqueueResponse;
import io.github.ticketrail.v1.EnqueueResult;
import io.github.ticketrail.v1.Enqueued;
import io.github.ticketrail.v1.ItemError;
import io.github.ticketrail.v1.Position;
import io.grpc.Metadata;
import io.grpc.Status;
import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.stream.IntStream;
import java.util.stream.Stream;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

@Timeout(value = 60, threadMode = Timeout.ThreadMode.SEPARATE_THREAD)
class SharingTest {
    private static final long NO_LIMIT = 3_600 * Time.SECOND;

    /** Returns the reply to a request, or null to stay silent. {@code number} counts the requests from 1. */
    private interface Script {
        EnqueueResponse answer(EnqueueRequest request, int number) throws IOException;
    }

    /** One send on a thread of its own. The node makes a message's body its id. */
    private record Caller(Thread thread, CompletableFuture<String> id) {
        Throwable failure() {
            return assertThrows(CompletionException.class, id::join).getCause();
        }
    }

    private final FakeNode node = new FakeNode();
    /** All but those of the calls that only stay in flight. */
    private final List<EnqueueRequest> requests = new CopyOnWriteArrayList<>();
    private final List<Caller> inFlight = new ArrayList<>();
    private volatile Script script = (request, number) -> accepted(request);
    private volatile boolean areOthersFull;
    private TicketrailClient client;

    @AfterEach
    void stop() throws InterruptedException {
        client.close();
        node.close();
        for (Caller caller : inFlight) {
            caller.thread.interrupt();
            caller.thread.join();
        }
    }

    /** Makes a client whose next items gather: the node keeps telling its first calls to try again. */
    private void connect(long longestWait) {
        Set<String> seen = ConcurrentHashMap.newKeySet();
        node.on("Check", request -> Empty.getDefaultInstance());
        node.on("Enqueue", bytes -> {
            EnqueueRequest request = EnqueueRequest.parseFrom(bytes);
            if (bodies(request).get(0).startsWith("in flight")) {
                seen.addAll(bodies(request));
                if (areOthersFull) {
                    return EnqueueResponse.newBuilder().addResults(full()).build();
                }
                throw FakeNode.refusal(Status.RESOURCE_EXHAUSTED, "RATE_LIMITED");
            }
            requests.add(request);
            return script.answer(request, requests.size());
        });
        TicketrailClient.Builder builder =
                TicketrailClient.builder().environment(Map.of()).addresses(node.address).timeout(Duration.ofMinutes(5));
        builder.longestWait = longestWait;
        client = builder.build();
        IntStream.range(0, Gatherings.IN_FLIGHT).forEach(index -> inFlight.add(send("in flight " + index)));
        Poll.until("calls in flight", () -> seen.size() == Gatherings.IN_FLIGHT);
    }

    private Caller send(String body) {
        CompletableFuture<String> id = new CompletableFuture<>();
        Thread thread = new Thread(() -> {
            try {
                id.complete(client.queue("q").send(body.getBytes(StandardCharsets.UTF_8)).id());
            } catch (RuntimeException error) {
                id.completeExceptionally(error);
            }
        });
        thread.start();
        return new Caller(thread, id);
    }

    private Caller gather(String body) {
        Caller caller = send(body);
        Poll.until("an item that gathers", () -> caller.thread.getState() == Thread.State.TIMED_WAITING);
        return caller;
    }

    private void endOneCall() {
        inFlight.get(0).thread.interrupt();
    }

    /** Sends "a" and "b" in one call. */
    private List<Caller> share(Script answers) {
        script = answers;
        connect(NO_LIMIT);
        List<Caller> callers = List.of(gather("a"), gather("b"));
        endOneCall();
        return callers;
    }

    private static List<String> bodies(EnqueueRequest request) {
        return request.getMessagesList().stream().map(message -> message.getBody().toStringUtf8()).toList();
    }

    private List<List<String>> sent() {
        return requests.stream().map(SharingTest::bodies).toList();
    }

    private static List<String> ids(List<Caller> callers) {
        return callers.stream().map(caller -> caller.id.join()).toList();
    }

    private static EnqueueResponse accepted(EnqueueRequest request) {
        EnqueueResponse.Builder reply = EnqueueResponse.newBuilder().setPosition(Position.newBuilder().setIndex(1));
        bodies(request).forEach(
                body -> reply.addResults(EnqueueResult.newBuilder().setEnqueued(Enqueued.newBuilder().setMessageId(body))));
        return reply.build();
    }

    private static EnqueueResult full() {
        ItemError.Builder error = ItemError.newBuilder().setReason("QUEUE_FULL");
        error.setRetryAfter(com.google.protobuf.Duration.newBuilder().setNanos(1));
        return EnqueueResult.newBuilder().setError(error).build();
    }

    private EnqueueRequest repeatOfFirst() {
        EnqueueRequest first = requests.get(0);
        return first.toBuilder().setRequestId(first.getRequestId().toBuilder().setRepeat(true)).build();
    }

    @Test
    void anItemThatLeavesWhileItGathersIsNeverSent() {
        connect(NO_LIMIT);
        Caller leaves = gather("leaves");
        List<Caller> stay = List.of(gather("a"), gather("b"));
        leaves.thread.interrupt();
        assertInstanceOf(UnavailableException.class, leaves.failure());
        endOneCall();
        assertEquals(List.of("a", "b"), ids(stay));
        assertEquals(List.of(List.of("a", "b")), sent());
    }

    @Test
    void aCallerThatLeavesAfterItsCallHasBegunEndsNoOther() {
        CompletableFuture<Void> hasLeft = new CompletableFuture<>();
        List<Caller> callers = share((request, number) -> {
            hasLeft.join();
            return accepted(request);
        });
        try {
            Poll.until("the shared call", () -> !requests.isEmpty());
            callers.get(0).thread.interrupt();
            assertInstanceOf(UnknownOutcomeException.class, callers.get(0).failure());
        } finally {
            hasLeft.complete(null);
        }
        assertEquals("b", callers.get(1).id.join());
    }

    @Test
    void aCallEndsWhenAllItsCallersHaveLeft() {
        List<Caller> callers = share((request, number) -> bodies(request).contains("a") ? null : accepted(request));
        Poll.until("the shared call", () -> !requests.isEmpty());
        // Only the end of the shared call lets this one go.
        Caller next = gather("next");
        callers.forEach(caller -> caller.thread.interrupt());
        callers.forEach(caller -> assertInstanceOf(UnknownOutcomeException.class, caller.failure()));
        assertEquals("next", next.id.join());
    }

    @Test
    void anItemGoesAfterTheLongestWaitThoughNoCallEnds() {
        connect(Sharing.LONGEST_WAIT);
        long began = System.nanoTime();
        assertEquals("a", send("a").id.join());
        assertTrue(System.nanoTime() - began >= 10 * Time.MILLISECOND);
        assertFalse(inFlight.stream().anyMatch(caller -> caller.id.isDone()));
    }

    @Test
    void aFullCallGoesAtOnce() {
        connect(NO_LIMIT);
        List<String> bodies = IntStream.range(0, 100).mapToObj(String::valueOf).toList();
        assertEquals(bodies, ids(bodies.stream().map(this::send).toList()));
        assertEquals(List.of(100), sent().stream().map(List::size).toList());
    }

    @Test
    void aLargeItemGoesAlone() {
        connect(NO_LIMIT);
        Caller small = gather("small");
        String large = "x".repeat(Gatherings.ITEM_BYTES + 1);
        assertEquals(large, send(large).id.join());
        endOneCall();
        assertEquals("small", small.id.join());
        assertEquals(List.of(List.of(large), List.of("small")), sent());
    }

    @Test
    void theItemsOfACallThatIsRefusedForGoodGoAloneUnderNewIds() {
        List<Caller> callers = share((request, number) -> {
            if (number == 1) {
                throw FakeNode.refusal(Status.INVALID_ARGUMENT, "INVALID");
            }
            return accepted(request);
        });
        assertEquals(List.of("a", "b"), ids(callers));
        assertEquals(List.of(2, 1, 1), sent().stream().map(List::size).toList());
        assertEquals(3, requests.stream().map(request -> request.getRequestId().getToken()).distinct().count());
    }

    @Test
    void itemsGatherAgainAfterARefusalThatPasses() {
        script = (request, number) -> {
            if (number == 1) {
                throw FakeNode.refusal(Status.RESOURCE_EXHAUSTED, "RATE_LIMITED");
            }
            return accepted(request);
        };
        connect(NO_LIMIT);
        List<String> bodies = IntStream.range(0, 100).mapToObj(String::valueOf).toList();
        assertEquals(bodies, ids(bodies.stream().map(this::send).toList()));
        assertEquals(List.of(100, 100), sent().stream().map(List::size).toList());
        assertNotEquals(requests.get(0).getRequestId().getToken(), requests.get(1).getRequestId().getToken());
    }

    @Test
    void aRefusalAfterDoubtIsUnknownAndNothingIsSentAgain() {
        List<Caller> callers = share((request, number) -> {
            throw number == 1 ? Status.UNAVAILABLE.asRuntimeException() : FakeNode.refusal(Status.NOT_FOUND, "QUEUE_NOT_FOUND");
        });
        callers.forEach(caller -> assertInstanceOf(UnknownOutcomeException.class, caller.failure()));
        assertEquals(List.of(requests.get(0), repeatOfFirst()), requests);
    }

    @Test
    void anInvalidRequestHasHadNoEffectEvenAfterDoubt() {
        List<Caller> callers = share((request, number) -> switch (number) {
            case 1 -> throw Status.UNAVAILABLE.asRuntimeException();
            case 2 -> throw FakeNode.refusal(Status.INVALID_ARGUMENT, "INVALID");
            default -> accepted(request);
        });
        assertEquals(List.of("a", "b"), ids(callers));
    }

    @Test
    void onlyTheItemThatIsTooLargeForAProxyFails() {
        List<Caller> callers = share((request, number) -> {
            if (bodies(request).contains("a")) {
                throw Status.UNKNOWN.withDescription("HTTP status code 413\ninvalid content-type: text/html").asRuntimeException();
            }
            return accepted(request);
        });
        assertTrue(assertInstanceOf(RefusedException.class, callers.get(0).failure()).getMessage().contains("too large"));
        assertEquals("b", callers.get(1).id.join());
        assertEquals(List.of(2, 1, 1), sent().stream().map(List::size).toList());
    }

    @Test
    void aRefusalForSizeLeavesAnEarlierAttemptInDoubt() {
        List<Caller> callers = share((request, number) -> {
            throw (number == 1 ? Status.UNAVAILABLE : Status.OUT_OF_RANGE.withDescription("message too large")).asRuntimeException();
        });
        callers.forEach(caller -> assertInstanceOf(UnknownOutcomeException.class, caller.failure()));
        assertEquals(List.of(requests.get(0), repeatOfFirst()), requests);
    }

    @Test
    void aCallIsFullAt256KibAndSaysHowManyItStandsFor() {
        connect(NO_LIMIT);
        List<Caller> callers = Stream.generate(() -> gather("x".repeat(30_000))).limit(9).toList();
        ids(callers.subList(0, 8));
        Metadata.Key<String> shared = Metadata.Key.of("ticketrail-shared", Metadata.ASCII_STRING_MARSHALLER);
        assertEquals(List.of("8"), node.requests.stream().flatMap(one -> Stream.ofNullable(one.headers().get(shared))).toList());
    }

    @Test
    void sendsThatWaitForRoomDelayNoOther() {
        areOthersFull = true;
        connect(NO_LIMIT);
        assertEquals("a", send("a").id.join());
    }

    @Test
    void afterDoubtOnlyAnAnswerThatTheServerKeepsLetsAnItemGoAlone() {
        List<Caller> callers = share((request, number) -> switch (number) {
            case 1 -> throw Status.UNAVAILABLE.asRuntimeException();
            case 2 -> EnqueueResponse.newBuilder().addResults(full()).addResults(full()).build();
            case 3 -> accepted(request).toBuilder().setResults(0, full()).setResults(1, full()).build();
            case 4 -> accepted(request).toBuilder().setResults(1, full()).build();
            default -> accepted(request);
        });
        assertEquals(List.of("a", "b"), ids(callers));
        assertEquals(List.of(repeatOfFirst(), repeatOfFirst(), repeatOfFirst()), requests.subList(1, 4));
        assertEquals(List.of(List.of("b")), sent().subList(4, requests.size()));
        assertNotEquals(requests.get(0).getRequestId().getToken(), requests.get(4).getRequestId().getToken());
    }

    @Test
    void anAnswerWithTooFewResultsIsUnknown() {
        List<Caller> callers = share((request, number) -> accepted(request).toBuilder().removeResults(0).build());
        callers.forEach(caller -> assertInstanceOf(UnknownOutcomeException.class, caller.failure()));
        assertEquals(List.of(List.of("a", "b")), sent());
    }

    @Test
    void closingEndsTheItemsThatGatherAndThoseInFlight() {
        List<Caller> begun = share((request, number) -> null);
        Poll.until("the shared call", () -> !requests.isEmpty());
        Caller gathers = gather("gathers");
        List<Thread> threads = sharedThreads().toList();
        assertTrue(!threads.isEmpty() && threads.stream().allMatch(Thread::isDaemon), threads.toString());
        client.close();
        assertInstanceOf(IllegalStateException.class, gathers.failure());
        begun.forEach(caller -> assertInstanceOf(UnknownOutcomeException.class, caller.failure()));
        assertEquals(List.of(List.of("a", "b")), sent().stream().distinct().toList());
        Poll.until("the end of the client's threads", () -> sharedThreads().findAny().isEmpty());
    }

    private static Stream<Thread> sharedThreads() {
        return Thread.getAllStackTraces().keySet().stream().filter(thread -> thread.getName().equals("ticketrail-shared-call"));
    }
}
