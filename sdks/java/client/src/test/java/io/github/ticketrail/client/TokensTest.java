package io.github.ticketrail.client;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import com.google.protobuf.ByteString;
import io.github.ticketrail.v1.Delivery;
import io.github.ticketrail.v1.EnqueueResponse;
import io.github.ticketrail.v1.EnqueueResult;
import io.github.ticketrail.v1.Enqueued;
import io.github.ticketrail.v1.ReceiveResponse;
import io.github.ticketrail.v1.SettleResponse;
import io.github.ticketrail.v1.SettleResult;
import io.grpc.Metadata;
import io.grpc.Status;
import io.grpc.StatusRuntimeException;
import java.io.IOException;
import java.time.Duration;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.Semaphore;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicReference;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

/** A token provider that hangs, is late or changes its keys. */
@Timeout(value = 120, threadMode = Timeout.ThreadMode.SEPARATE_THREAD)
class TokensTest {
    private final FakeNode node = new FakeNode();
    private final List<String> seen = new CopyOnWriteArrayList<>();
    private final Map<String, String> reasons = new ConcurrentHashMap<>();
    /** Denies the next refused receive, as a node does when its token is revoked. */
    private final AtomicBoolean denies = new AtomicBoolean();
    private final Semaphore ended = new Semaphore(0);
    private volatile String token = "old";
    private final TicketrailClient client =
            TicketrailClient.builder().environment(Map.of()).addresses(node.address).tokenProvider(request -> fetch()).build();

    @BeforeEach
    void answer() {
        node.guard = this::check;
        node.on("Enqueue", request -> EnqueueResponse.newBuilder()
                .addResults(EnqueueResult.newBuilder().setEnqueued(Enqueued.newBuilder().setMessageId("m"))).build());
        node.on("Settle", request -> SettleResponse.newBuilder().addResults(SettleResult.getDefaultInstance()).build());
        AtomicBoolean delivered = new AtomicBoolean();
        node.on("Receive", request -> {
            Time.sleep(50 * Time.MILLISECOND);
            Delivery.Builder delivery = Delivery.newBuilder().setLeaseToken(ByteString.copyFromUtf8("a"))
                    .setLeaseRemaining(Wire.duration(Duration.ofHours(1)));
            ReceiveResponse.Builder reply = ReceiveResponse.newBuilder();
            return (delivered.getAndSet(true) ? reply : reply.addDeliveries(delivery)).build();
        });
    }

    @AfterEach
    void close() {
        client.close();
        ended.release();
        node.close();
    }

    private String fetch() {
        String given = token;
        if (given.equals("hang")) {
            seen.add("hangs");
            ended.acquireUninterruptibly();
        }
        return given;
    }

    private void check(FakeNode.Request request) throws IOException {
        String sent = String.valueOf(request.headers().get(Routes.AUTHORIZATION)).replace("Bearer ", "");
        boolean isDenied = reasons.containsKey(sent) && request.method().equals("Receive") && denies.getAndSet(false);
        String reason = isDenied ? "PERMISSION_DENIED" : reasons.getOrDefault(sent, "OK");
        seen.add(request.method() + " " + sent + " " + reason);
        if (reason.equals("DRAINING") || sent.equals("unpublished")) {
            StatusRuntimeException outage =
                    FakeNode.refusal(reason.equals("DRAINING") ? Status.UNAVAILABLE : Status.UNAUTHENTICATED, reason);
            outage.getTrailers().put(Metadata.Key.of("ticketrail-outage", Metadata.ASCII_STRING_MARSHALLER), "keys");
            throw outage;
        } else if (!reason.equals("OK")) {
            throw FakeNode.refusal(reason.equals("PERMISSION_DENIED") ? Status.PERMISSION_DENIED : Status.UNAUTHENTICATED, reason);
        }
    }

    private void sendUntil(String line) {
        Poll.until(line, () -> client.queue("q").send("a").id().equals("m") && seen.contains(line));
    }

    @Test
    void aProviderThatHangsHoldsUpNoCall() {
        token = "hang";
        sendUntil("hangs");
        client.queue("q").send("a");
        assertEquals(1, Collections.frequency(seen, "hangs"));
    }

    @Test
    void aRefusalByAProxyRenewsTheToken() {
        reasons.put("old", "");
        token = "new";
        sendUntil("Enqueue new OK");
    }

    @Test
    void thePreviousTokenServesWhileKeysAreMissing() {
        sendUntil("Enqueue old OK");
        reasons.put("new", "DRAINING");
        token = "new";
        sendUntil("Enqueue new DRAINING");
        reasons.clear();
        sendUntil("Enqueue new OK");
    }

    @Test
    void thePreviousTokenServesWhileAKeyIsUnpublishedAndTheProviderHangs() {
        sendUntil("Enqueue old OK");
        reasons.put("unpublished", "UNAUTHENTICATED");
        token = "unpublished";
        sendUntil("Enqueue unpublished UNAUTHENTICATED");
        token = "hang";
        sendUntil("hangs");
        seen.clear();
        sendUntil("Enqueue unpublished UNAUTHENTICATED");
    }

    @Test
    void aProviderHearsWhichTokenWasRefused() {
        AtomicReference<String> cached = new AtomicReference<>("old");
        try (TicketrailClient caching = TicketrailClient.builder().environment(Map.of()).addresses(node.address)
                .tokenProvider(request -> cached.updateAndGet(last -> last.equals(request.refused().orElse("")) ? token : last))
                .build()) {
            token = "new";
            reasons.put("old", "PERMISSION_DENIED");
            assertThrows(RefusedException.class, () -> caching.queue("q").send("a"));
            reasons.put("old", "UNAUTHENTICATED");
            caching.queue("q").send("a");
            reasons.put("new", "UNAUTHENTICATED");
            assertThrows(RefusedException.class, () -> caching.queue("q").send("a"));
        }
    }

    @Test
    void aWorkerWaitsOutALateToken() {
        denies.set(true);
        client.queue("q").worker(byte[].class, (body, task) -> reasons.put("old", "UNAUTHENTICATED")).start();
        for (String line : List.of("Receive old UNAUTHENTICATED", "Settle old UNAUTHENTICATED")) {
            Poll.until(line, () -> Collections.frequency(seen, line) >= 3);
        }
        token = "new";
        Poll.until("work with the new token", () -> seen.containsAll(List.of("Receive new OK", "Settle new OK")));
    }

    @Test
    void thePreviousTokenSettlesIfTheNewOneIsRefused() {
        reasons.put("new", "UNAUTHENTICATED");
        client.queue("q").worker(byte[].class, (body, task) -> {
            token = "new";
            Poll.until("a refusal", () -> seen.contains("Receive new UNAUTHENTICATED"));
            return null;
        }).start();
        Poll.until("the ack", () -> seen.contains("Settle old OK"));
    }

    @Test
    void aWrongTokenAtTheStartEndsTheWorker() {
        for (String reason : List.of("UNAUTHENTICATED", "PERMISSION_DENIED")) {
            reasons.put("old", reason);
            Worker worker = client.queue("q").worker(String.class, (body, task) -> null).start();
            assertEquals(reason, assertThrows(RefusedException.class, worker::await).reason());
        }
    }
}
