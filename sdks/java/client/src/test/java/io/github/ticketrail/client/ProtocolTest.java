package io.github.ticketrail.client;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.google.protobuf.ByteString;
import io.github.ticketrail.v1.Delivery;
import io.github.ticketrail.v1.EnqueueRequest;
import io.github.ticketrail.v1.GetSagaRequest;
import io.github.ticketrail.v1.GetSagaResponse;
import io.github.ticketrail.v1.ItemError;
import io.github.ticketrail.v1.ReceiveRequest;
import io.github.ticketrail.v1.ReceiveResponse;
import io.github.ticketrail.v1.RequestId;
import io.github.ticketrail.v1.SettleRequest;
import io.github.ticketrail.v1.SettleResponse;
import io.github.ticketrail.v1.SettleResult;
import io.github.ticketrail.v1.Settlement;
import io.grpc.Status;
import java.io.IOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicInteger;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

@Timeout(60)
class ProtocolTest {
    private final FakeNode node = new FakeNode();

    @AfterEach
    void stop() {
        node.close();
    }

    @Test
    void aDenialAfterAnAttemptInDoubtIsUnknown() {
        List<RequestId> ids = new CopyOnWriteArrayList<>();
        node.on("Enqueue", request -> {
            ids.add(EnqueueRequest.parseFrom(request).getRequestId());
            throw ids.size() == 1
                    ? Status.UNAVAILABLE.asRuntimeException() : FakeNode.refusal(Status.PERMISSION_DENIED, "PERMISSION_DENIED");
        });
        assertThrows(UnknownOutcomeException.class, () -> node.client.queue("q").send("a"));
        assertEquals(List.of(ids.get(0), ids.get(0).toBuilder().setRepeat(true).build()), ids);
        assertEquals("PERMISSION_DENIED", assertThrows(RefusedException.class, () -> node.client.queue("q").send("a")).reason());
    }

    @Test
    void anInterruptIsUnknownOnlyAfterTheRequestWentOut() {
        Thread caller = Thread.currentThread();
        node.on("Enqueue", request -> {
            caller.interrupt();
            return null;
        });
        assertThrows(UnknownOutcomeException.class, () -> node.client.queue("q").send("a"));
        assertThrows(UnavailableException.class, () -> node.client.queue("q").send("a"));
        assertTrue(Thread.interrupted());
    }

    @Test
    void aPortThatSpeaksNoGrpcGetsNoRequest() throws IOException {
        try (ServerSocket mute = new ServerSocket(0, 5, InetAddress.ofLiteral("127.0.0.1"));
                TicketrailClient client = TicketrailClient.builder().environment(Map.of())
                        .addresses("127.0.0.1:" + mute.getLocalPort()).timeout(Duration.ofMillis(200)).build()) {
            assertThrows(UnavailableException.class, () -> client.queue("q").send("a"));
        }
    }

    @Test
    void theErrorForAnUnreachableClusterNamesEveryAddress() throws IOException {
        try (ServerSocket mute = new ServerSocket(0, 5, InetAddress.ofLiteral("127.0.0.1"))) {
            List<String> addresses = List.of("127.0.0.1:" + mute.getLocalPort(), "localhost:" + mute.getLocalPort());
            try (TicketrailClient client = TicketrailClient.builder().environment(Map.of())
                    .addresses(addresses).timeout(Duration.ofMillis(200)).build()) {
                String text = assertThrows(UnavailableException.class, () -> client.queue("q").send("a")).getMessage();
                assertTrue(text.endsWith("(addresses: " + String.join(", ", addresses) + ")"), text);
            }
        }
    }

    @Test
    void aWaitReadsAgainUntilItsThreadIsInterrupted() {
        Thread caller = Thread.currentThread();
        AtomicInteger reads = new AtomicInteger();
        node.on("GetSaga", request -> {
            if (reads.incrementAndGet() < 3) {
                return GetSagaResponse.getDefaultInstance();
            }
            caller.interrupt();
            return null;
        });
        assertThrows(UnavailableException.class, () -> node.client.saga("order").await("o-1", Duration.ofHours(1)));
        assertTrue(Thread.interrupted());
        assertEquals(3, reads.get());
    }

    @Test
    void aWaitIsEmptyOnceItsTimeIsOver() {
        node.on("GetSaga", request -> {
            Time.sleep(Wire.nanos(GetSagaRequest.parseFrom(request).getWait()));
            return GetSagaResponse.getDefaultInstance();
        });
        assertEquals(Optional.empty(), node.client.saga("order").await("o-1", Duration.ofMillis(400)));
    }

    private void deliver(String... bodies) {
        AtomicBoolean delivered = new AtomicBoolean();
        ReceiveResponse.Builder reply = ReceiveResponse.newBuilder();
        for (String name : bodies) {
            ByteString body = ByteString.copyFromUtf8(name);
            reply.addDeliveries(Delivery.newBuilder()
                    .setLeaseToken(body)
                    .setLeaseRemaining(Wire.duration(Duration.ofHours(1)))
                    .setMessage(io.github.ticketrail.v1.Message.newBuilder().setId(name).setBody(body)));
        }
        node.on("Receive",
                request -> ReceiveRequest.parseFrom(request).getRequestId().getRepeat() ? ReceiveResponse.getDefaultInstance()
                : delivered.getAndSet(true) ? null
                : reply.build());
    }

    @Test
    void aRefusedSettlementDoesNotSinkTheOthers() {
        deliver("first", "good", "bad", "limited", "declined");
        Map<String, String> settled = new ConcurrentHashMap<>();
        AtomicBoolean limited = new AtomicBoolean();
        CountDownLatch firstIsSent = new CountDownLatch(1);
        AtomicInteger returned = new AtomicInteger();
        node.on("Settle", request -> {
            // The other verdicts gather in one batch meanwhile.
            firstIsSent.countDown();
            Poll.until("all handlers", () -> returned.get() == 5);
            List<Settlement> batch = SettleRequest.parseFrom(request).getSettlementsList();
            SettleResponse.Builder reply = SettleResponse.newBuilder();
            for (Settlement one : batch) {
                if (one.hasAck() && one.getLeaseToken().toStringUtf8().equals("bad")) {
                    throw FakeNode.refusal(Status.INVALID_ARGUMENT, "INVALID");
                }
            }
            for (Settlement one : batch) {
                String name = one.getLeaseToken().toStringUtf8();
                if (name.equals("limited") && !limited.getAndSet(true)) {
                    reply.addResults(SettleResult.newBuilder().setError(ItemError.newBuilder().setReason("RATE_LIMITED")));
                } else {
                    reply.addResults(SettleResult.getDefaultInstance());
                    settled.put(name, one.getVerdictCase() + one.getRetry().getCode());
                }
            }
            return reply.build();
        });
        node.client.queue("q").worker(String.class, (body, task) -> {
            if (!body.equals("first")) {
                firstIsSent.await();
            }
            returned.incrementAndGet();
            if (body.equals("declined")) {
                throw TaskException.noEffect("DECLINED", "no");
            }
            return null;
        }).start();
        Poll.until("five settlements", () -> settled.size() == 5);
        assertEquals(
                Map.of("first", "ACK", "good", "ACK", "bad", "RETRYINVALID", "limited", "ACK", "declined", "REJECT"), settled);
    }

    @Test
    void aRefusedWorkerEndsWithTheRefusal() {
        node.on("Receive", request -> {
            throw FakeNode.refusal(Status.UNAUTHENTICATED, "UNAUTHENTICATED");
        });
        Worker worker = node.client.queue("q").worker(String.class, (body, task) -> null).start();
        RefusedException refused = assertThrows(RefusedException.class, worker::await);
        assertEquals(List.of(Optional.of(refused), false), List.of(worker.failure(), worker.isRunning()));
    }
}
