package io.github.ticketrail.spring;

import io.github.ticketrail.client.Worker;
import io.github.ticketrail.client.WorkerBuilder;
import java.util.LinkedHashMap;
import java.util.Map;
import org.springframework.beans.factory.SmartInitializingSingleton;
import org.springframework.context.SmartLifecycle;

/** Starts the workers when all beans are ready, and stops them before any is destroyed. Their threads keep the JVM alive. */
final class WorkerLifecycle implements SmartInitializingSingleton, SmartLifecycle {
    private final WorkerFinder finder;
    private final boolean autoStartup;
    private Map<String, WorkerBuilder<?>> builders = Map.of();
    private volatile Map<String, Worker> workers = Map.of();
    private volatile boolean running;

    WorkerLifecycle(WorkerFinder finder, boolean autoStartup) {
        this.finder = finder;
        this.autoStartup = autoStartup;
    }

    @Override
    public synchronized void afterSingletonsInstantiated() {
        builders = finder.find();
    }

    @Override
    public synchronized void start() {
        if (running) {
            return;
        }
        Map<String, Worker> started = new LinkedHashMap<>();
        try {
            builders.forEach((name, builder) -> started.put(name, builder.start()));
        } catch (RuntimeException error) {
            close(started);
            throw error;
        }
        workers = started;
        running = true;
    }

    /**
     * Blocks for the drain. Spring would give up on a stop with a callback after spring.lifecycle.timeout-per-shutdown-phase, and
     * close the DataSource under the handlers.
     */
    @Override
    public synchronized void stop() {
        close(workers);
        running = false;
    }

    /** All drain at the same time. */
    private static void close(Map<String, Worker> workers) {
        workers.values().forEach(Worker::stop);
        workers.values().forEach(Worker::close);
    }

    @Override
    public boolean isRunning() {
        return running;
    }

    @Override
    public boolean isAutoStartup() {
        return autoStartup;
    }

    /** Above the web server and the task executors, which handlers may need until they have ended. */
    @Override
    public int getPhase() {
        return DEFAULT_PHASE - 100;
    }

    /** The workers of the last start, by name. */
    Map<String, Worker> workers() {
        return workers;
    }
}
