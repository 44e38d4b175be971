package io.github.ticketrail.client;

import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.TimeUnit;
import java.util.function.Consumer;

/**
 * One worker's use of the database connections that several workers share. While its queues have messages, it reserves connections
 * and then receives without waiting. A long poll reserves none, or idle workers would block busy ones, so it asks for one message.
 * Only the receiver's thread uses this.
 */
final class ConnectionShare {
    /** How long the message of a long poll waits for its turn before it is given back. */
    private static final long TURN_WAIT = Time.SECOND;

    private final SharedPool pool;
    private final Slots slots;
    private int reserved;
    /** Whether the last receive brought a message. */
    private boolean isBusy;

    ConnectionShare(SharedPool pool, Slots slots) {
        this.pool = pool;
        this.slots = slots;
    }

    /** Waits for a free connection. Returns how many messages to ask for, up to {@code room}; 0 after an interrupt. */
    int reserve(int room) {
        if (room == 0 || !reserveInTurn()) {
            return 0;
        }
        if (!isBusy) {
            releaseUnused();
            return 1;
        }
        boolean hasMore = !pool.precedence.isOutranked(slots);
        while (hasMore && reserved < room) {
            hasMore = reserveOne(0);
        }
        return reserved;
    }

    /** Later work may turn up during the wait for a connection, and then gets that connection. */
    private boolean reserveInTurn() {
        long latest = pool.precedence.latestTurn();
        while (pool.precedence.awaitTurn(slots, latest) && reserveOne(Long.MAX_VALUE)) {
            if (pool.precedence.hasTurn(slots, latest)) {
                return true;
            }
            releaseUnused();
        }
        return false;
    }

    boolean hasReserved() {
        return reserved > 0;
    }

    /** Returns the jobs of a receive that have a connection. */
    List<Job> assign(List<Job> jobs, Consumer<Job> giveBack) {
        isBusy = !jobs.isEmpty();
        pool.precedence.received(slots, jobs);
        List<Job> served = new ArrayList<>();
        for (Job job : jobs) {
            if (hasReserved() || reserveOne(TURN_WAIT)) {
                reserved--;
                pool.lend(job);
                served.add(job);
            } else {
                giveBack.accept(job);
            }
        }
        releaseUnused();
        return served;
    }

    void close() {
        pool.precedence.remove(slots);
        releaseUnused();
    }

    private void releaseUnused() {
        pool.free.release(reserved);
        reserved = 0;
    }

    private boolean reserveOne(long nanos) {
        try {
            if (pool.free.tryAcquire(nanos, TimeUnit.NANOSECONDS)) {
                reserved++;
                return true;
            }
        } catch (InterruptedException stopped) {
            Thread.currentThread().interrupt();
        }
        return false;
    }
}
