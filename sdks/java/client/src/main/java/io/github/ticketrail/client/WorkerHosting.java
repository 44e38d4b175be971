package io.github.ticketrail.client;

import io.github.ticketrail.client.internal.Hosting;
import java.util.concurrent.Semaphore;
import org.jspecify.annotations.Nullable;

/** Opens builders and workers to the Spring Boot starter. */
final class WorkerHosting extends Hosting {
    @Override
    public int concurrency(WorkerBuilder<?> builder) {
        return builder.concurrency;
    }

    @Override
    public @Nullable Transactions transactions(WorkerBuilder<?> builder) {
        return builder.transactions();
    }

    @Override
    public void shareConnections(WorkerBuilder<?> builder, Semaphore free) {
        builder.connections = free;
    }

    @Override
    public boolean hasHung(Worker worker) {
        return worker.loop.hasHung();
    }

    @Override
    public boolean hasRunningHandlers(Worker worker) {
        return worker.loop.hasRunningHandlers();
    }
}
