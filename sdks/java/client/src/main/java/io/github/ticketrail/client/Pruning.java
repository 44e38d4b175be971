package io.github.ticketrail.client;

import java.lang.System.Logger.Level;
import java.util.concurrent.Semaphore;
import java.util.function.IntUnaryOperator;

/** Deletes the old rows of one inbox. Its workers take turns, so together they hold at most one connection. */
final class Pruning {
    private static final long EVERY = 3_600 * Time.SECOND;
    /** The most rows that one transaction deletes. */
    private static final int BATCH = 10_000;
    /** The time between two batches, in which handlers have the whole pool. */
    private static final long BATCH_DELAY = 100 * Time.MILLISECOND;

    private final Semaphore turn = new Semaphore(1, true);

    /** Prunes now, and then every hour, until the thread is interrupted. {@code batch} deletes up to so many rows, and counts them. */
    void keepRunning(IntUnaryOperator batch) {
        try {
            do {
                turn.acquire();
                try {
                    prune(batch);
                } finally {
                    turn.release();
                }
            } while (Time.sleep(EVERY));
        } catch (InterruptedException stopped) {
            Thread.currentThread().interrupt();
        }
    }

    private static void prune(IntUnaryOperator batch) {
        try {
            boolean hasMore = true;
            while (hasMore) {
                hasMore = batch.applyAsInt(BATCH) == BATCH && Time.sleep(BATCH_DELAY);
            }
        } catch (IllegalStateException error) {
            Level level = Thread.currentThread().isInterrupted() ? Level.DEBUG : Level.WARNING;
            Log.LOG.log(level, "old rows of the inbox are not deleted yet: " + error.getMessage());
        }
    }
}
