package io.github.ticketrail.client;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.google.protobuf.ByteString;
import io.github.ticketrail.v1.Delivery;
import io.github.ticketrail.v1.ReceiveResponse;
import io.github.ticketrail.v1.Reject;
import io.github.ticketrail.v1.Retry;
import io.github.ticketrail.v1.SettleRequest;
import io.github.ticketrail.v1.SettleResponse;
import io.github.ticketrail.v1.SettleResult;
import io.github.ticketrail.v1.Settlement;
import io.grpc.Status;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.logging.Level;
import java.util.logging.Logger;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

/** How a worker settles and logs the failures that no handler has chosen. */
@Timeout(60)
class FailureTest {
    private static final Logger LOGGER = Logger.getLogger("io.github.ticketrail.client");
    private static final Delivery PLAIN = Delivery.newBuilder()
            .setLeaseToken(ByteString.copyFromUtf8("lease"))
            .setLeaseRemaining(Wire.duration(Duration.ofHours(1)))
            .setMessage(io.github.ticketrail.v1.Message.newBuilder().setId("m-1").setBody(ByteString.copyFromUtf8("tea")))
            .build();
    private static final Delivery STEP = PLAIN.toBuilder().setSaga(Delivery.getDefaultInstance().getSaga()).build();
    private static final Handler<String> COMMITS = (body, task) -> Commit.create().enqueue("mail", body);

    private final FakeNode node = new FakeNode();
    private final List<String> warnings = new CopyOnWriteArrayList<>();

    @BeforeEach
    void listen() {
        LOGGER.setFilter(record -> {
            if (record.getLevel().equals(Level.WARNING) && record.getMessage().contains(" message_id=m-1")) {
                warnings.add(record.getMessage());
            }
            return false;
        });
    }

    @AfterEach
    void stop() {
        node.close();
        LOGGER.setFilter(null);
    }

    private WorkerBuilder<?> worker(Handler<String> handler) {
        return node.client.queue("q").worker(String.class, handler);
    }

    /** Runs a worker until it has settled this delivery. */
    private Settlement settlement(Delivery delivery, WorkerBuilder<?> builder) throws InterruptedException {
        AtomicBoolean delivered = new AtomicBoolean();
        BlockingQueue<Settlement> settled = new LinkedBlockingQueue<>();
        node.on("Receive", request -> delivered.getAndSet(true)
                ? ReceiveResponse.getDefaultInstance() : ReceiveResponse.newBuilder().addDeliveries(delivery).build());
        node.on("Settle", request -> {
            settled.addAll(SettleRequest.parseFrom(request).getSettlementsList());
            return SettleResponse.newBuilder().addResults(SettleResult.getDefaultInstance()).build();
        });
        Worker worker = builder.start();
        try (worker) {
            return settled.take();
        }
    }

    private void refuseCommits(Status status, String reason) {
        node.on("Commit", request -> {
            throw FakeNode.refusal(status.withDescription("the server's text"), reason);
        });
    }

    private void assertLogged(String text) {
        Poll.until("a warning", () -> !warnings.isEmpty());
        assertEquals(1, warnings.size(), warnings.toString());
        assertTrue(warnings.remove(0).contains(text), text);
    }

    @Test
    void anInvalidCommitIsPermanent() throws InterruptedException {
        refuseCommits(Status.INVALID_ARGUMENT, "INVALID");
        assertEquals(
                Reject.newBuilder().setCode("COMMIT").setText("the server's text").build(),
                settlement(PLAIN, worker(COMMITS)).getReject());
        assertLogged("failed with COMMIT: the server's text");
    }

    @Test
    void aStepWithAnInvalidCommitWaitsForAYear() throws InterruptedException {
        refuseCommits(Status.INVALID_ARGUMENT, "INVALID");
        Retry.Builder retry = Retry.newBuilder().setCode("COMMIT").setText("the server's text");
        assertEquals(retry.setDelay(Wire.duration(Duration.ofDays(365))).build(), settlement(STEP, worker(COMMITS)).getRetry());
        assertLogged("failed with COMMIT: the server's text");
    }

    @Test
    void aCommitThatFitsNoRequestIsPermanent() throws InterruptedException {
        Reject reject = settlement(PLAIN, worker((body, task) -> Commit.create().enqueue("mail", new byte[20 << 20]))).getReject();
        assertEquals("COMMIT", reject.getCode());
        assertLogged("failed with COMMIT: expected a request of at most");
    }

    @Test
    void anotherRefusalOfACommitIsRetried() throws InterruptedException {
        refuseCommits(Status.NOT_FOUND, "TOPIC_NOT_FOUND");
        assertEquals(
                Retry.newBuilder().setCode("TOPIC_NOT_FOUND").setText("the server's text").build(),
                settlement(PLAIN, worker(COMMITS)).getRetry());
    }

    @Test
    void eachOwnCodeIsLogged() throws InterruptedException {
        for (String code : List.of("DECODE", "OUTPUT", "COMMIT", "ROLLED_BACK", "NO_SAGA", "NO_HANDLER")) {
            Task task = new Task(PLAIN, new Cancellation(), node.client.wire);
            Log.failure(task, TaskException.permanent(code, "no"));
            assertLogged("failed with " + code + ": no");
        }
        settlement(PLAIN, node.client.participant(Inbox.memory()).step("q", String.class, (input, call) -> null));
        assertLogged("failed with NO_SAGA: ");
    }

    @Test
    void aTimeoutIsLogged() throws InterruptedException {
        var worker = node.client.queue("q")
                .worker(String.class, (body, task) -> new CountDownLatch(1).await(30, TimeUnit.SECONDS))
                .timeout(Duration.ofSeconds(1));
        Retry retry = settlement(PLAIN, worker).getRetry();
        assertEquals("TIMEOUT", retry.getCode());
        assertTrue(retry.getStackTrace().contains("FailureTest.lambda$aTimeoutIsLogged"), retry.getStackTrace());
        assertLogged("is past its timeout message_id=m-1");
    }
}
