package io.github.ticketrail.client;

import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.TimeUnit;
import org.jspecify.annotations.Nullable;

/**
 * The counted leases of a worker's running handlers. They outlast the worker, until the client is closed or the JVM exits. They are then
 * released, because an expiry would count a failure.
 */
final class KeptLeases {
    private static final long RELEASE_WAIT = 2 * Time.SECOND;

    private final TicketrailClient client;
    private final boolean hostClosesClient;
    private final Slots slots;
    private final Settler settler;
    private final CompletableFuture<@Nullable Void> ended = new CompletableFuture<>();

    KeptLeases(WorkerBuilder<?> options, Slots slots, Settler settler) {
        client = options.client;
        hostClosesClient = options.hostClosesClient;
        this.slots = slots;
        this.settler = settler;
    }

    boolean exist() {
        return slots.unsettled().stream().anyMatch(Job::keepsLease);
    }

    boolean isAnyHung() {
        return slots.unsettled().stream().anyMatch(job -> job.keepsLease() && job.task.cancellation.isHung());
    }

    /** Leaves the daemon threads of a worker that ends running for as long as the leases need them. */
    void outlastWorker(ExecutorService background, Runnable flush) {
        client.keptLeases.add(this);
        background.execute(() -> {
            try {
                while (exist() && !client.calls.isClosed()) {
                    Time.sleep(WorkLoop.RETRY_DELAY);
                }
                flush.run();
            } finally {
                client.keptLeases.remove(this);
                ended.complete(null);
                background.shutdownNow();
            }
        });
        if (!hostClosesClient) {
            releaseAtExit();
        }
    }

    @SuppressWarnings("FutureReturnValueIgnored") // During a shutdown the removal of the hook fails, which does no harm.
    private void releaseAtExit() {
        Thread hook = Threads.daemon("ticketrail-release", () -> release(List.of(this)));
        try {
            Runtime.getRuntime().addShutdownHook(hook);
            ended.thenRun(() -> Runtime.getRuntime().removeShutdownHook(hook));
        } catch (IllegalStateException shuttingDown) {
            release(List.of(this));
        }
    }

    /** A message whose handler is past its timeout is settled as a timeout. */
    static void release(List<KeptLeases> all) {
        all.forEach(kept -> kept.slots.unsettled().forEach(job -> kept.settler.conclude(job, Verdict.RELEASE)));
        CompletableFuture.allOf(all.stream().map(kept -> kept.ended).toArray(CompletableFuture<?>[]::new))
                .completeOnTimeout(null, RELEASE_WAIT, TimeUnit.NANOSECONDS).join();
    }
}
