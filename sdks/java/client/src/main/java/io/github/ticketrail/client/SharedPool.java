package io.github.ticketrail.client;

import java.sql.Connection;
import java.util.List;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Semaphore;
import java.util.function.Predicate;
import java.util.function.Supplier;
import org.jspecify.annotations.Nullable;

/** The permits for the database connections that several workers share, and the jobs that hold them. */
final class SharedPool {
    private static final ThreadLocal<@Nullable Job> CURRENT = new ThreadLocal<>();

    /** The permits. The semaphore is fair, so workers that wait for one take turns. */
    final Semaphore free;
    final SagaPrecedence precedence = new SagaPrecedence();
    private final int size;
    private final Set<Job> holders = ConcurrentHashMap.newKeySet();

    SharedPool(int size) {
        this.size = size;
        free = new Semaphore(size, true);
    }

    /** Passes a permit that the caller has acquired to a job. */
    @SuppressWarnings("FutureReturnValueIgnored") // The action cannot fail.
    void lend(Job job) {
        holders.add(job);
        job.task.connectionFreed.thenRun(() -> {
            holders.remove(job);
            free.release();
        });
    }

    boolean isStalled() {
        return areAll(Cancellation::isOverdue);
    }

    /** If hung handlers hold all the permits, closes their connections, which frees the permits too. */
    void reclaimIfHung() {
        if (areAll(Cancellation::isHung)) {
            for (Job job : holders) {
                StatementCanceller transaction = job.transaction;
                if (transaction != null && job.task.cancellation.isHung()) {
                    job.task.cancellation.includeIfFirst(transaction);
                }
            }
        }
    }

    private boolean areAll(Predicate<Cancellation> test) {
        List<Job> jobs = List.copyOf(holders);
        return jobs.size() >= size && jobs.stream().allMatch(job -> test.test(job.task.cancellation));
    }

    static void runAs(Job job, Runnable handler) {
        CURRENT.set(job);
        try {
            handler.run();
        } finally {
            CURRENT.remove();
        }
    }

    static @Nullable Runnable transactionBegan(Supplier<Connection> connection) {
        Job job = CURRENT.get();
        if (job == null || job.transaction != null) {
            return null;
        }
        StatementCanceller transaction = new StatementCanceller(connection.get(), job.task);
        job.transaction = transaction;
        return () -> {
            job.transaction = null;
            transaction.close();
        };
    }
}
