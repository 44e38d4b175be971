package io.github.ticketrail.client;

import io.github.ticketrail.client.internal.Hosting;
import java.sql.Connection;
import java.util.List;
import java.util.function.Supplier;
import org.jspecify.annotations.Nullable;

/** Opens builders and workers to the Spring Boot starter. */
final class WorkerHosting extends Hosting {
    @Override
    public int maxHandlers(WorkerBuilder<?> builder) {
        return builder.concurrency + builder.maxOverdue;
    }

    @Override
    public @Nullable Transactions transactions(WorkerBuilder<?> builder) {
        return builder.transactions();
    }

    @Override
    public void shareConnections(List<WorkerBuilder<?>> builders, int connections) {
        SharedPool pool = new SharedPool(connections);
        builders.forEach(builder -> builder.pool = pool);
    }

    @Override
    public @Nullable Runnable transactionBegan(Supplier<Connection> connection) {
        return SharedPool.transactionBegan(connection);
    }

    @Override
    public void promiseToCloseClient(WorkerBuilder<?> builder) {
        builder.hostClosesClient = true;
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
