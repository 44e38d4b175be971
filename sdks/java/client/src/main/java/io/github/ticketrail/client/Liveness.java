package io.github.ticketrail.client;

import com.google.protobuf.Empty;
import io.grpc.Metadata;
import io.grpc.Status;
import java.util.concurrent.atomic.AtomicBoolean;

/** Finds a connection whose other end has lost power. gRPC sends its own pings at most every 10 s, so this uses health checks. */
final class Liveness {
    private static final long QUIET = Time.SECOND;
    private static final long TIMEOUT = 2 * Time.SECOND;

    private final AtomicBoolean isChecking = new AtomicBoolean();
    private volatile long heardAt = System.nanoTime();

    void heard() {
        heardAt = System.nanoTime();
    }

    /** A call waits for this node. */
    @SuppressWarnings("FutureReturnValueIgnored") // The check runs in the background, and reports to the routes.
    void watch(Routes routes, Routes.Node node) {
        if (!Time.isOver(heardAt + QUIET) || !isChecking.compareAndSet(false, true)) {
            return;
        }
        long before = heardAt;
        var check = new Attempt<>(routes, node, Calls.HEALTH, Empty.getDefaultInstance(), new Metadata(), TIMEOUT);
        check.ended.thenAcceptAsync(status -> {
            if (status.getCode() == Status.Code.DEADLINE_EXCEEDED && heardAt == before) {
                routes.silent(node);
            }
            isChecking.set(false);
        }, routes.callbacks);
    }
}
