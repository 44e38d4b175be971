package io.github.ticketrail.client;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.google.protobuf.ByteString;
import com.google.protobuf.Empty;
import io.github.ticketrail.v1.Delivery;
import io.github.ticketrail.v1.ExtendRequest;
import io.github.ticketrail.v1.ExtendResponse;
import io.github.ticketrail.v1.ExtendResult;
import io.github.ticketrail.v1.Extended;
import io.github.ticketrail.v1.Extension;
import io.github.ticketrail.v1.ItemError;
import io.github.ticketrail.v1.ReceiveRequest;
import io.github.ticketrail.v1.ReceiveResponse;
import io.github.ticketrail.v1.SettleRequest;
import io.github.ticketrail.v1.SettleResponse;
import io.github.ticketrail.v1.SettleResult;
import io.github.ticketrail.v1.Settlement;
import io.grpc.Status;
import java.lang.management.ManagementFactory;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.time.Duration;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.FutureTask;
import java.util.logging.Logger;
import java.util.stream.IntStream;
import java.util.stream.Stream;
import jdk.management.VirtualThreadSchedulerMXBean;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

/** A worker's leases, threads and merged calls. The node refuses each request that has the message "bad". */
@Timeout(90)
class WorkerTest {
    private static final Logger LOGGER = Logger.getLogger("io.github.ticketrail.client");
    private static final Duration LONG = Duration.ofHours(1);
    private static final Duration SHORT = Duration.ofSeconds(6);
    private static final CompletableFuture<String> MAY_INITIALIZE = new CompletableFuture<>();

    private final FakeNode node = new FakeNode();
    private final ConcurrentLinkedQueue<Delivery> ready = new ConcurrentLinkedQueue<>();
    private final Map<String, Settlement> settled = new ConcurrentHashMap<>();
    private final Set<String> extended = ConcurrentHashMap.newKeySet();
    private final List<String> log = new CopyOnWriteArrayList<>();
    private final CompletableFuture<String> end = new CompletableFuture<>();
    private volatile String bad = "bad";

    @BeforeEach
    void serve() {
        LOGGER.setFilter(record -> !log.add(record.getMessage()));
        node.on("Check", request -> Empty.getDefaultInstance());
        node.on("Receive", bytes -> {
            ReceiveRequest request = ReceiveRequest.parseFrom(bytes);
            List<Delivery> some = Stream.generate(ready::poll).limit(Math.min(ready.size(), request.getMaxMessages())).toList();
            return some.isEmpty() && !request.getRequestId().getRepeat() ? null
                    : ReceiveResponse.newBuilder().addAllDeliveries(some).build();
        });
        node.on("Settle", bytes -> {
            List<Settlement> all = SettleRequest.parseFrom(bytes).getSettlementsList();
            if (all.stream().anyMatch(one -> one.getLeaseToken().toStringUtf8().equals(bad))) {
                throw FakeNode.refusal(Status.RESOURCE_EXHAUSTED.withDescription("the disk is full"), "DISK_LOW");
            }
            all.forEach(one -> settled.put(one.getLeaseToken().toStringUtf8(), one));
            return SettleResponse.newBuilder().addAllResults(all.stream().map(one -> SettleResult.getDefaultInstance()).toList()).build();
        });
        node.on("Extend", bytes -> {
            List<String> ids = ExtendRequest.parseFrom(bytes).getExtensionsList().stream().map(Extension::getLeaseToken)
                    .map(ByteString::toStringUtf8).toList();
            if (ids.contains(bad)) {
                throw FakeNode.refusal(Status.INVALID_ARGUMENT, "INVALID");
            }
            extended.addAll(ids);
            return ExtendResponse.newBuilder().addAllResults(ids.stream().map(id -> ExtendResult.getDefaultInstance()).toList()).build();
        });
        node.on("GetCluster", request -> Empty.getDefaultInstance());
    }

    @AfterEach
    void stop() {
        bad = "";
        end.complete("done");
        node.close();
        LOGGER.setFilter(null);
    }

    private static Delivery.Builder delivery(String id, Duration lease) {
        ByteString bytes = ByteString.copyFromUtf8(id);
        return Delivery.newBuilder().setLeaseToken(bytes).setLeaseRemaining(Wire.duration(lease))
                .setMessage(io.github.ticketrail.v1.Message.newBuilder().setId(id).setQueue(id).setBody(bytes));
    }

    private Worker.Builder worker(Handler<String> handler) {
        return node.client.queue("q").worker(String.class, handler);
    }

    private Settlement settlement(String id) {
        Poll.until("the settlement of " + id, () -> settled.containsKey(id));
        return settled.get(id);
    }

    private long logged(String text) {
        return log.stream().filter(line -> line.contains(text)).count();
    }

    @ParameterizedTest
    @ValueSource(booleans = {false, true})
    void onlyACountedLeaseOutlastsTheTimeout(boolean returnsFuture) {
        ready.add(delivery("counted", LONG).setLeaseCounted(true).build());
        ready.add(delivery("of a dependency", LONG).setLimited(true).setLeaseCounted(true).build());
        ready.add(delivery("rate only", LONG).setLimited(true).setOwnLimitsOnly(true).setLeaseCounted(false).build());
        worker((body, task) -> returnsFuture ? end : end.join()).timeout(Duration.ofSeconds(1)).start();
        assertEquals("TIMEOUT", settlement("rate only").getRetry().getCode());
        Poll.until("two warnings", () -> logged("keeps its lease") == 2);
        assertEquals(Set.of("rate only"), settled.keySet());
        end.complete("late");
        assertEquals("TIMEOUT", settlement("counted").getRetry().getCode());
        assertTrue(settlement("of a dependency").hasUnavailable());
    }

    @Test
    void aCountedLeaseOutlastsItsWorker() {
        ready.addAll(List.of(delivery("counted", SHORT).setLeaseCounted(true).build(), delivery("plain", LONG).build()));
        Worker worker = worker((body, task) -> end.join()).drain(Duration.ZERO).start();
        Poll.until("both handlers", () -> end.getNumberOfDependents() == 2);
        worker.close();
        assertTrue(settlement("plain").hasRelease());
        extended.clear();
        Poll.until("an extension", () -> extended.contains("counted"));
        end.complete("late");
        assertTrue(settlement("counted").hasRelease());
    }

    @Test
    void closingTheClientReleasesACountedLease() {
        ready.add(delivery("counted", LONG).setLeaseCounted(true).build());
        Worker worker = worker((body, task) -> end.join()).drain(Duration.ZERO).start();
        Poll.until("the handler", () -> end.getNumberOfDependents() == 1);
        worker.close();
        node.client.close();
        assertTrue(settlement("counted").hasRelease());
    }

    @Test
    void aPlainFutureKeepsItsCountedLeaseAndStallsTheWorker() {
        ready.add(delivery("counted", LONG).setLeaseCounted(true).build());
        FutureTask<String> future = new FutureTask<>(() -> "late");
        Worker worker = worker((body, task) -> future).timeout(Duration.ofSeconds(1)).start();
        Poll.until("the stall", () -> worker.state() == Worker.State.STALLED);
        assertTrue(settled.isEmpty());
        future.run();
        assertEquals("TIMEOUT", settlement("counted").getRetry().getCode());
        assertTrue(worker.isRunning() && worker.state() != Worker.State.STALLED);
    }

    /** Ends each long poll at once. Returns how many messages each receive so far has asked for. */
    private List<Integer> neverWait() {
        List<Integer> asked = new CopyOnWriteArrayList<>();
        node.on("Receive", bytes -> {
            asked.add(ReceiveRequest.parseFrom(bytes).getMaxMessages());
            return ReceiveResponse.newBuilder().addAllDeliveries(Stream.ofNullable(ready.poll()).toList()).build();
        });
        return asked;
    }

    @Test
    void upToMaxOverdueHandlersLeaveTheirSlots() {
        List<Integer> asked = neverWait();
        ready.add(delivery("plain", LONG).build());
        Worker.Builder builder = worker((body, task) -> end.join()).timeout(Duration.ofSeconds(1)).concurrency(1);
        assertThrows(IllegalArgumentException.class, () -> builder.maxOverdue(-1));
        Worker worker = builder.maxOverdue(1).start();
        Poll.until("another receive", () -> asked.size() > 1);
        assertEquals(Worker.State.WORKING, worker.state());
        ready.addAll(List.of(delivery("counted", LONG).setLeaseCounted(true).build(), delivery("third", LONG).build()));
        Poll.until("the warning and the stall", () -> logged("maxOverdue") == 1 && worker.state() == Worker.State.STALLED);
        assertEquals(1, ready.size());
        assertFalse(settled.containsKey("counted"));
        end.complete("late");
        settlement("third");
        assertEquals(Set.of(1), Set.copyOf(asked));
    }

    @Test
    void aStepKeepsItsSlotUntilItsAckIsAnswered() {
        List<Integer> asked = neverWait();
        bad = "step";
        ready.add(step(LONG, false));
        worker((body, task) -> end.complete("done")).concurrency(2).start();
        Poll.until("the handler", end::isDone);
        int before = asked.size();
        Poll.until("more receives", () -> asked.size() >= before + 20);
        assertEquals(1, Collections.frequency(asked, 2));
        bad = "";
        Poll.until("a receive for both slots", () -> asked.lastIndexOf(2) > 0);
    }

    /** Only a virtual thread could lose its socket. */
    @Test
    void theInterruptLeavesASocketOpen() throws Exception {
        ready.add(delivery("counted", LONG).setLeaseCounted(true).build());
        try (ServerSocket server = new ServerSocket(0, 1, InetAddress.getLoopbackAddress());
                Socket socket = new Socket(server.getInetAddress(), server.getLocalPort());
                Socket peer = server.accept()) {
            worker((body, task) -> socket.getInputStream().read() + end.get()).timeout(Duration.ofSeconds(2)).start();
            Poll.until("the warning", () -> logged("keeps its lease") == 1);
            peer.getOutputStream().write(1);
            assertEquals("TIMEOUT", settlement("counted").getRetry().getCode());
            assertFalse(socket.isClosed());
        }
    }

    @Test
    void theDelayOfAHoldIsClamped() {
        Stream.of("30", "999999999").forEach(id -> ready.add(delivery(id, LONG).build()));
        worker((body, task) -> TaskException.unavailable("429", Duration.ofSeconds(Long.parseLong(body)))).start();
        assertEquals(30, settlement("30").getUnavailable().getDelay().getSeconds());
        assertEquals(Wire.duration(Duration.ofDays(366)), settlement("999999999").getUnavailable().getDelay());
    }

    @Test
    void aSlotRestsForAHeldKeyOnlyWhenAllAreDown() {
        // Rests after the first 60 would outlast the poll.
        IntStream.rangeClosed(1, 81).forEach(number -> ready.add(delivery("" + number, LONG).setHoldsKey(true).build()));
        Map<String, Long> began = new ConcurrentHashMap<>();
        worker((body, task) -> {
            began.put(body, System.nanoTime());
            return Set.of("20", "40", "60").contains(body) ? null : TaskException.unavailable("down");
        }).concurrency(1).start();
        settlement("81");
        assertTrue(began.get("81") - began.get("80") >= Time.SECOND);
    }

    @Test
    void aBadExtensionOrSettlementDelaysNoOther() {
        Stream.of("bad", "good").forEach(id -> ready.add(delivery(id, SHORT).build()));
        worker((body, task) -> body.equals("bad") ? null : end.join()).start();
        Poll.until("an extension", () -> extended.contains("good"));
        Poll.until("a warning", () -> logged("cannot settle its messages, and keeps trying: the disk is full") > 0);
        end.complete("done");
        assertTrue(settlement("good").hasAck());
        bad = "";
        assertTrue(settlement("bad").hasAck());
    }

    @Test
    void aBatchEndsBeforeTheItemThatWouldPassItsSize() {
        var batches = Batches.of(List.of(100, 100, 100, 300, 1),
                kib -> Extension.newBuilder().setProgress(ByteString.copyFrom(new byte[kib << 10])).build());
        assertEquals(List.of(List.of(100, 100), List.of(100), List.of(300), List.of(1)), batches);
    }

    @ParameterizedTest
    @ValueSource(booleans = {false, true})
    void eachJobHasANewThreadThatInheritsOnlyTheClassLoader(boolean hasFactory) {
        ThreadLocal<String> user = new InheritableThreadLocal<>();
        ClassLoader loader = new ClassLoader(getClass().getClassLoader()) {};
        Map<Thread, Boolean> isClean = new ConcurrentHashMap<>();
        Stream.of("a", "b").forEach(id -> ready.add(delivery(id, LONG).build()));
        Worker.Builder worker = worker((body, task) ->
                isClean.put(Thread.currentThread(),
                        user.get() == null && loader.equals(Thread.currentThread().getContextClassLoader())));
        Thread starter = new Thread(() -> {
            user.set("ada");
            (hasFactory ? worker.threadFactory(Thread::new) : worker).concurrency(1).start();
        });
        starter.setContextClassLoader(loader);
        starter.start();
        settlement("b");
        assertEquals(List.of(true, true), List.copyOf(isClean.values()));
        isClean.keySet().forEach(thread -> assertEquals(!hasFactory, thread.isVirtual()));
    }

    @ParameterizedTest
    @ValueSource(booleans = {false, true})
    void handlersThatOccupyTheirCarriersKeepTheirConcurrencyAndLeases(boolean computes) {
        int count = Runtime.getRuntime().availableProcessors() + 6;
        CountDownLatch all = new CountDownLatch(count);
        IntStream.range(0, count).forEach(number -> ready.add(delivery("" + number, SHORT).build()));
        worker((body, task) -> {
            synchronized (task) {
                all.countDown();
                while (computes && all.getCount() > 0 && !end.isDone()) {
                    Thread.onSpinWait();
                }
                return end.join();
            }
        }).concurrency(count).start();
        Poll.until("all handlers, and their extensions", () -> all.getCount() == 0 && extended.size() == count);
    }

    /** Unlike a lock, a class's initializer keeps the threads that wait in it or for it on their carriers. */
    private static final class SlowClass {
        static final String VALUE = MAY_INITIALIZE.join();
    }

    @Test
    void pinnedHandlersKeepTheirConcurrencyAndGiveTheirCarriersBack() {
        var scheduler = ManagementFactory.getPlatformMXBean(VirtualThreadSchedulerMXBean.class);
        int before = scheduler.getParallelism();
        int count = before + 6;
        CountDownLatch all = new CountDownLatch(count);
        IntStream.range(0, count).forEach(number -> ready.add(delivery("" + number, SHORT).build()));
        Worker worker = worker((body, task) -> {
            all.countDown();
            return SlowClass.VALUE;
        }).concurrency(count).start();
        try {
            Poll.until("all handlers, and their extensions", () -> all.getCount() == 0 && extended.size() == count);
        } finally {
            MAY_INITIALIZE.complete("done");
        }
        worker.close();
        Poll.until("the scheduler's first size", () -> scheduler.getParallelism() <= before);
    }

    @ParameterizedTest
    @ValueSource(booleans = {false, true})
    void aWorkerOrAParticipantReceivesFromAllItsQueuesAtOnce(boolean isParticipant) throws Exception {
        CompletableFuture<ReceiveRequest> first = new CompletableFuture<>();
        node.on("Receive", bytes -> first.complete(ReceiveRequest.parseFrom(bytes)) ? null : ReceiveResponse.getDefaultInstance());
        StepHandler<String> any = (input, call) -> null;
        Participant participant = node.client.participant(Inbox.memory()).step("q", String.class, any).undo("refund", String.class, any);
        (isParticipant ? participant : worker((body, task) -> null).also("refund")).start();
        assertEquals(List.of("refund"), first.get().getMoreQueuesList());
    }

    /** Refuses all but overdue extensions. Returns whether each extension so far was overdue. */
    private List<Boolean> withdrawSteps(String reason) {
        List<Boolean> overdue = new CopyOnWriteArrayList<>();
        node.on("Extend", bytes -> {
            boolean isOverdue = ExtendRequest.parseFrom(bytes).getExtensions(0).getOverdue();
            overdue.add(isOverdue);
            return ExtendResponse.newBuilder().addResults(isOverdue
                    ? ExtendResult.newBuilder().setExtended(Extended.newBuilder().setLeaseRemaining(Wire.duration(LONG)))
                    : ExtendResult.newBuilder().setError(ItemError.newBuilder().setReason(reason))).build();
        });
        return overdue;
    }

    private static Delivery step(Duration lease, boolean isCounted) {
        return delivery("step", lease).setLeaseCounted(isCounted).setSaga(Delivery.getDefaultInstance().getSaga()).build();
    }

    @Test
    void aTimeoutIsReportedAtOnce() {
        List<Boolean> overdue = withdrawSteps("");
        ready.add(delivery("counted", LONG).setLeaseCounted(true).build());
        worker((body, task) -> end.join()).timeout(Duration.ofSeconds(1)).start();
        Poll.until("an overdue extension", () -> overdue.contains(true));
    }

    @Test
    void aWithdrawnStepIsToldToStopAndReleasedWhenItReturns() {
        List<Boolean> overdue = withdrawSteps("SAGA_CANCELLING");
        ready.add(step(SHORT, true));
        worker((body, task) -> {
            Poll.until("the stop, and an overdue extension", () -> task.isStopRequested() && overdue.contains(true));
            return end.complete("late");
        }).start();
        assertTrue(settlement("step").hasRelease() && end.isDone());
    }

    @Test
    void aWithdrawnStepThatEndsInTimeIsAckedAndReleasedIfThatIsRefused() {
        List<Boolean> overdue = withdrawSteps("STEP_OVERDUE");
        node.on("Settle", bytes -> {
            Settlement one = SettleRequest.parseFrom(bytes).getSettlements(0);
            settled.put(one.getVerdictCase().name(), one);
            var lost = SettleResult.newBuilder().setError(ItemError.newBuilder().setReason("LEASE_LOST"));
            return SettleResponse.newBuilder().addResults(lost).build();
        });
        ready.add(step(LONG, true));
        worker((body, task) -> {
            task.progress = ByteString.copyFromUtf8("this causes an extension");
            return end.join();
        }).start();
        Poll.until("an overdue extension", () -> overdue.contains(true));
        end.complete("in time");
        Poll.until("both verdicts", () -> settled.keySet().equals(Set.of("ACK", "RELEASE")));
    }

    @ParameterizedTest
    @ValueSource(booleans = {false, true})
    void onlyTheCountedLeaseOfAStepIsExtendedAfter20Seconds(boolean isCounted) {
        Job job = new Job(step(LONG, isCounted), node.client.wire, System.nanoTime() - 20 * Time.SECOND);
        assertEquals(isCounted, job.takeExtension() != null);
    }

    @Test
    void aRefusalIsFinalForALeaseThatIsNotCounted() {
        Job job = new Job(step(SHORT, false), node.client.wire, System.nanoTime() - SHORT.toNanos());
        job.refusedBySaga();
        assertNull(job.takeExtension());
        assertTrue(job.conclude(Verdict.DONE) && job.settlement().hasAck());
    }
}
