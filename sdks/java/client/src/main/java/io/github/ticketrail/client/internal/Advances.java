package io.github.ticketrail.client.internal;

import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.WeakHashMap;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.function.Supplier;

/** The test servers of this JVM that are skipping time. Their workers do not pause in real time meanwhile. */
public final class Advances {
    private static final List<List<String>> RUNNING = new CopyOnWriteArrayList<>();
    private static final Map<Object, Runnable> CHECKS = Collections.synchronizedMap(new WeakHashMap<>());

    private Advances() {}

    /** Gives a test server a check that follows each of its advances, and throws to fail it. */
    public static void checkAfterEach(Object server, Runnable check) {
        CHECKS.put(server, check);
    }

    /** Runs the check of a test server, if it has one. */
    public static void check(Object server) {
        CHECKS.getOrDefault(server, () -> {}).run();
    }

    /** Runs an advance of the server with these addresses. */
    public static <T> T during(List<String> addresses, Supplier<T> advance) {
        RUNNING.add(addresses);
        try {
            return advance.get();
        } finally {
            RUNNING.remove(addresses);
        }
    }

    /** Returns whether a server with one of these addresses is skipping time. */
    public static boolean isRunning(List<String> addresses) {
        return RUNNING.stream().anyMatch(server -> !Collections.disjoint(server, addresses));
    }
}
