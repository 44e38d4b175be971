package io.github.ticketrail.client.internal;

import java.time.Duration;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.concurrent.TimeUnit;

/** The workers of this JVM whose first receive has not left yet. No server knows of them, so a test server must wait for them. */
public final class StartingWorkers {
    private record Entry(Object worker, List<String> addresses, List<String> queues) {}

    private static final List<Entry> ENTRIES = new ArrayList<>();

    private StartingWorkers() {}

    /** Notes a worker, with the addresses of its client as {@code HOST:PORT}. */
    public static void add(Object worker, List<String> addresses, List<String> queues) {
        synchronized (ENTRIES) {
            ENTRIES.add(new Entry(worker, addresses, queues));
        }
    }

    /** Forgets a worker that has sent a receive, or that will send none. */
    @SuppressWarnings("ReferenceEquality") // A worker is known by its identity.
    public static void remove(Object worker) {
        synchronized (ENTRIES) {
            // No iterator or lambda: a worker must be able to end on a full heap.
            for (int index = 0; index < ENTRIES.size(); index++) {
                if (ENTRIES.get(index).worker == worker) {
                    ENTRIES.remove(index);
                    ENTRIES.notifyAll();
                    return;
                }
            }
        }
    }

    /**
     * Waits until no worker for one of these addresses is left.
     *
     * @throws IllegalStateException if the time is over first
     */
    public static void await(List<String> addresses, Duration limit) throws InterruptedException {
        long until = System.nanoTime() + limit.toNanos();
        synchronized (ENTRIES) {
            for (List<String> queues = queues(addresses); !queues.isEmpty(); queues = queues(addresses)) {
                long left = until - System.nanoTime();
                if (left <= 0) {
                    throw new IllegalStateException("expected the workers of " + queues + " to reach the server within "
                            + limit.toSeconds() + " s, but they have sent no receive; check the settings of their client");
                }
                TimeUnit.NANOSECONDS.timedWait(ENTRIES, left);
            }
        }
    }

    private static List<String> queues(List<String> addresses) {
        return ENTRIES.stream().filter(entry -> !Collections.disjoint(entry.addresses, addresses))
                .flatMap(entry -> entry.queues.stream()).toList();
    }
}
