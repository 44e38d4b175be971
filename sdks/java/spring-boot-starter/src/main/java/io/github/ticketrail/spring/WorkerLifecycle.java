package io.github.ticketrail.spring;

import io.github.ticketrail.client.Worker;
import io.github.ticketrail.client.WorkerBuilder;
import io.github.ticketrail.client.internal.Hosting;
import java.util.LinkedHashMap;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.TimeUnit;
import org.apache.commons.logging.LogFactory;
import org.jspecify.annotations.Nullable;
import org.springframework.beans.factory.DisposableBean;
import org.springframework.beans.factory.SmartInitializingSingleton;
import org.springframework.boot.availability.AvailabilityChangeEvent;
import org.springframework.boot.availability.ReadinessState;
import org.springframework.context.ApplicationEvent;
import org.springframework.context.ApplicationListener;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.SmartLifecycle;
import org.springframework.context.event.ContextClosedEvent;
import org.springframework.context.event.ContextStoppedEvent;
import org.springframework.core.Ordered;

/**
 * Starts the workers when the application is ready, replaces one whose handlers all hang, and stops them before anything else. Their
 * threads keep the JVM alive.
 */
final class WorkerLifecycle implements SmartInitializingSingleton, SmartLifecycle, DisposableBean {
    /** The delay of a restart doubles, from 1 s, with each earlier worker that still hangs. */
    private static final int MOST_DOUBLINGS = 6;

    private final ConfigurableApplicationContext context;
    private final WorkerFinder finder;
    private final TicketrailProperties.Workers settings;
    /** The workers that have ended with handlers that hang, and their names. */
    private final Map<Worker, String> hung = new ConcurrentHashMap<>();
    private Map<String, WorkerBuilder<?>> builders = Map.of();
    private volatile Map<String, Worker> workers = Map.of();
    private volatile @Nullable StartupWait startup;
    private volatile boolean running;

    WorkerLifecycle(ConfigurableApplicationContext context, WorkerFinder finder, TicketrailProperties.Workers settings) {
        if (settings.startupWait().isNegative()) {
            throw new IllegalArgumentException("expected ticketrail.workers.startup-wait to be 0 or more, but it is negative");
        }
        this.context = context;
        this.finder = finder;
        this.settings = settings;
    }

    @Override
    public synchronized void afterSingletonsInstantiated() {
        builders = finder.find();
        builders.values().forEach(builder -> Hosting.get().promiseToCloseClient(builder));
        // Only a context of a SpringApplication has runners, and is told when it is ready.
        boolean hasRunners = context.containsLocalBean("springApplicationArguments");
        if (hasRunners && settings.autoStartup() && !settings.startupWait().isZero() && !builders.isEmpty()) {
            // A lifecycle bean may wait for the workers too, before the context is refreshed.
            startup = new StartupWait();
            startup.begin(settings.startupWait(), this::startIfWaiting);
        }
        context.addApplicationListener(new Events());
    }

    @Override
    public synchronized void start() {
        endWait();
        if (running) {
            return;
        }
        Map<String, Worker> started = new LinkedHashMap<>();
        try {
            builders.keySet().forEach(name -> started.put(name, startWorker(name)));
        } catch (RuntimeException error) {
            close(started);
            throw error;
        }
        workers = started;
        running = true;
    }

    private synchronized void startIfWaiting() {
        if (startup != null) {
            start();
        }
    }

    private void endWait() {
        if (startup != null) {
            startup.end();
            startup = null;
        }
    }

    @SuppressWarnings("FutureReturnValueIgnored") // The action handles the failure.
    private Worker startWorker(String name) {
        Worker worker = builders.get(name).start();
        worker.ended().whenComplete((none, failure) -> {
            if (Hosting.get().hasHung(worker)) {
                // A stop holds the lock while it waits for the worker's own thread.
                Thread restart = new Thread(() -> restart(name, worker), "ticketrail-restart");
                restart.setDaemon(false);
                restart.start();
            }
        });
        return worker;
    }

    private synchronized void restart(String name, Worker ended) {
        long until = System.nanoTime() + TimeUnit.SECONDS.toNanos(1L << Math.min(stillHung(name), MOST_DOUBLINGS));
        hung.put(ended, name);
        try {
            while (running && until - System.nanoTime() > 0) {
                TimeUnit.NANOSECONDS.timedWait(this, until - System.nanoTime());
            }
        } catch (InterruptedException interrupted) {
            Thread.currentThread().interrupt();
            return;
        }
        if (running && workers.get(name) == ended) {
            LogFactory.getLog(WorkerLifecycle.class).warn("The worker " + name + " starts again, because all its handlers hung");
            Map<String, Worker> replaced = new LinkedHashMap<>(workers);
            replaced.put(name, startWorker(name));
            workers = replaced;
        }
    }

    /** How many earlier workers of this name have a handler that has not returned. */
    long stillHung(String name) {
        hung.keySet().removeIf(worker -> !Hosting.get().hasRunningHandlers(worker));
        return hung.values().stream().filter(name::equals).count();
    }

    /**
     * Blocks for the drain. Spring would give up on a stop with a callback after spring.lifecycle.timeout-per-shutdown-phase, and
     * close the DataSource under the handlers.
     */
    @Override
    public synchronized void stop() {
        endWait();
        close(workers);
        running = false;
        notifyAll();
    }

    /** A context whose refresh fails announces no close. */
    @Override
    public void destroy() {
        stop();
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
        return settings.autoStartup() && startup == null;
    }

    /** Above the web server and the task executors, which handlers may need until they have ended. */
    @Override
    public int getPhase() {
        return DEFAULT_PHASE - 100;
    }

    /** The latest worker of each name. */
    Map<String, Worker> workers() {
        return workers;
    }

    /**
     * Readiness follows the runners and the listeners of ApplicationReadyEvent. A close is announced before any lifecycle bean stops,
     * and this listener hears it first.
     */
    @SuppressWarnings("ReferenceEquality") // Child contexts publish their events here too.
    private final class Events implements ApplicationListener<ApplicationEvent>, Ordered {
        @Override
        public void onApplicationEvent(ApplicationEvent event) {
            // The events of child contexts come here too.
            if (event.getSource() != context) {
                return;
            }
            if (event instanceof AvailabilityChangeEvent<?> change && change.getState() == ReadinessState.ACCEPTING_TRAFFIC) {
                startIfWaiting();
            } else if (event instanceof ContextClosedEvent || event instanceof ContextStoppedEvent) {
                stop();
            }
        }

        @Override
        public boolean supportsAsyncExecution() {
            return false;
        }

        @Override
        public int getOrder() {
            return HIGHEST_PRECEDENCE;
        }
    }
}
