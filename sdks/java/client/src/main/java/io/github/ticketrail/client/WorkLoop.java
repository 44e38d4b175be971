package io.github.ticketrail.client;

import io.github.ticketrail.client.internal.Advances;
import io.github.ticketrail.client.internal.StartingWorkers;
import io.github.ticketrail.v1.ReceiveRequest;
import io.github.ticketrail.v1.ReceiveResponse;
import java.io.IOException;
import java.lang.System.Logger.Level;
import java.net.InetAddress;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.Executor;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.SynchronousQueue;
import java.util.concurrent.ThreadFactory;
import java.util.concurrent.ThreadPoolExecutor;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.locks.LockSupport;
import java.util.function.Function;
import org.jspecify.annotations.Nullable;

/** The life of a worker: it receives for its free slots, hands the messages to handlers, and stops in order. */
final class WorkLoop {
    private static final int QUEUES = 16;
    private static final long RECEIVE_WAIT = 10 * Time.SECOND;
    static final long RETRY_DELAY = 200 * Time.MILLISECOND;
    /** How long a slot rests after its handler found something unavailable, if no breaker slows the worker down. */
    private static final long REST = Time.SECOND;
    /** The times of a stop: for the last receive, for handlers that were told to stop, and for the last settlements. */
    private static final long LAST_RECEIVE = 2 * Time.SECOND;
    private static final long GRACE = Time.SECOND;
    private static final long FLUSH = 5 * Time.SECOND;

    private final Calls calls;
    private final Wire wire;
    private final List<String> queues;
    private final Function<Task, Verdict> work;
    private final @Nullable Runnable upkeep;
    private final ReceiveRequest.Builder request = ReceiveRequest.newBuilder();
    private final long drain;
    private final Slots slots;
    private final Settler settler;
    private final Keeper keeper;
    private final ExecutorService background = pool(daemons("ticketrail-keeper-"));
    private final ThreadFactory threads;
    /** Null if each message has a new thread. */
    private final @Nullable ExecutorService handlers;
    private final ConcurrentLinkedQueue<Job> waiting = new ConcurrentLinkedQueue<>();
    private final AtomicBoolean isWaking = new AtomicBoolean();
    private final CompletableFuture<Long> stoppedAt = new CompletableFuture<>();
    /** The thread that a stop interrupts, while it receives. */
    private @Nullable Thread receiver;
    private volatile @Nullable Exchange<ReceiveRequest, ReceiveResponse> open;
    private volatile @Nullable Throwable failure;
    private volatile boolean hasSentReceive;

    WorkLoop(WorkerBuilder<?> options) {
        calls = options.client.calls;
        wire = options.client.wire;
        work = options.work();
        upkeep = options.upkeep();
        queues = List.copyOf(options.queues);
        Settings.within("a number of queues", queues.size(), 1, QUEUES);
        request.setNamespace(wire.namespace).setQueue(queues.get(0)).addAllMoreQueues(queues.subList(1, queues.size()));
        request.setWorker(Wire.code(options.name == null ? host() + ":" + ProcessHandle.current().pid() : options.name));
        if (options.lease != null) {
            request.setLease(Wire.duration(options.lease));
        }
        drain = options.drain.toNanos();
        slots = new Slots(options.concurrency);
        Executor watching = task -> background.execute(watched(task));
        settler = new Settler(calls, slots, watching);
        keeper = new Keeper(calls, slots, settler, watching, options.lease, this::fail);
        threads = options.threads == null ? daemons("ticketrail-" + queues.get(0) + "-") : options.threads;
        handlers = options.reuseThreads ? pool(threads) : null;
    }

    /** Makes test servers wait for the first receive, which asks for all the queues. */
    void announce() {
        StartingWorkers.add(this, calls.addresses(), queues);
    }

    private void receiveSent() {
        if (!hasSentReceive) {
            hasSentReceive = true;
            StartingWorkers.remove(this);
        }
    }

    void run() {
        try {
            background.execute(watched(settler));
            background.execute(watched(keeper));
            if (upkeep != null) {
                background.execute(watched(upkeep));
            }
            receive();
            stop();
            if (open != null && open.isInDoubt()) {
                receiveLast(open);
            }
        } finally {
            finishDespiteFullHeap();
        }
        if (failure instanceof Error error) {
            throw error;
        } else if (failure instanceof RuntimeException error) {
            throw error;
        }
    }

    /** A worker whose own thread has failed would look alive while its leases lapse, so it ends. */
    private Runnable watched(Runnable task) {
        return () -> {
            try {
                task.run();
            } catch (RuntimeException | Error error) {
                fail(error);
            }
        };
    }

    /** This needs no memory. */
    private synchronized void fail(Throwable error) {
        if (failure == null && !isStopping()) {
            failure = error;
            if (receiver != null) {
                receiver.interrupt();
            }
        }
    }

    Worker.State state() {
        Exchange<ReceiveRequest, ReceiveResponse> receive = open;
        if (isStopping()) {
            return Worker.State.DRAINING;
        } else if (slots.areAll(Cancellation::isOverdue)) {
            return Worker.State.STALLED;
        }
        return receive != null && receive.hasFailed() ? Worker.State.DISCONNECTED : Worker.State.WORKING;
    }

    synchronized void stop() {
        StartingWorkers.remove(this);
        if (stoppedAt.complete(System.nanoTime()) && receiver != null) {
            receiver.interrupt();
        }
    }

    boolean isStopping() {
        return stoppedAt.isDone();
    }

    /** Receives until the stop. A receive that it cuts short stays {@link #open}. */
    private void receive() {
        interruptible(Thread.currentThread());
        try {
            while (!isStopping() && failure == null && !Thread.currentThread().isInterrupted()) {
                if (open == null) {
                    int room = slots.awaitRoom();
                    open = room == 0 ? null : calls.receiving(request.setMaxMessages(room).build()).whenSent(this::receiveSent);
                } else if (poll(open)) {
                    open = null;
                }
            }
        } finally {
            interruptible(null);
            Thread.interrupted();
        }
    }

    private synchronized void interruptible(@Nullable Thread thread) {
        receiver = thread;
    }

    /** Returns whether there was an answer. If not, the receive is repeated under its id: it may have leased messages. */
    private boolean poll(Exchange<ReceiveRequest, ReceiveResponse> receive) {
        try {
            admit(receive.run(calls.timeout, RECEIVE_WAIT), receive.sentAt());
            return true;
        } catch (TicketrailException error) {
            if (error instanceof RefusedException refused && refused.retryAfter().isEmpty()) {
                throw error;
            }
            Time.sleep(RETRY_DELAY);
            return false;
        }
    }

    /** Fetches what a cancelled receive has leased, to release it. Otherwise a reply in flight would cost a failure. */
    private void receiveLast(Exchange<ReceiveRequest, ReceiveResponse> receive) {
        try {
            admit(receive.run(LAST_RECEIVE, 0), receive.sentAt());
        } catch (TicketrailException error) {
            Log.LOG.log(Level.DEBUG, "the last receive has no answer", error);
        }
    }

    private void admit(ReceiveResponse reply, long sentAt) {
        long since = sentAt + Wire.nanos(reply.getWaited());
        List<Job> jobs = reply.getDeliveriesList().stream().map(delivery -> new Job(delivery, wire, since)).toList();
        slots.admit(jobs);
        if (handlers == null) {
            jobs.forEach(job -> threads.newThread(watched(() -> handle(job))).start());
        } else {
            waiting.addAll(jobs);
            wakeHandler(handlers);
        }
    }

    /**
     * Wakes one more thread if messages wait and none is on its way. Each does the same before it runs a handler. So handlers
     * that block get a thread each, and a batch of quick ones costs few wake-ups.
     */
    private void wakeHandler(Executor pool) {
        if (!waiting.isEmpty() && isWaking.compareAndSet(false, true)) {
            pool.execute(watched(() -> {
                isWaking.set(false);
                for (Job job = waiting.poll(); job != null; job = waiting.poll()) {
                    wakeHandler(pool);
                    handle(job);
                }
            }));
        }
    }

    private void handle(Job job) {
        try {
            conclude(job);
        } finally {
            slots.returned(job);
        }
    }

    private void conclude(Job job) {
        Task task = job.task;
        if (isStopping() || task.isStopRequested()) {
            settler.conclude(job, Verdict.RELEASE);
            return;
        }
        try {
            settler.conclude(job, wire.hooks.handle(task, work));
        } catch (Throwable thrown) {
            if (task.isStopRequested()) {
                settler.conclude(job, Verdict.RELEASE);
                return;
            }
            TaskException error = TaskException.of(thrown);
            settler.conclude(job, Verdict.failed(error, error.trace()));
            Log.failure(task, error);
            if (error.kind == TaskException.Kind.UNAVAILABLE && !Job.hasDependency(task.delivery)) {
                rest();
            }
        }
    }

    private void rest() {
        long until = System.nanoTime() + REST;
        while (!isStopping() && !Time.isOver(until) && !Advances.isRunning(calls.addresses())) {
            LockSupport.parkNanos(Math.min(RETRY_DELAY, Time.left(until)));
        }
    }

    private void finishDespiteFullHeap() {
        while (true) {
            try {
                stop();
                finish();
                return;
            } catch (OutOfMemoryError full) {
                Time.sleep(RETRY_DELAY);
            }
        }
    }

    private void finish() {
        for (Job job : slots.unsettled()) {
            // Released, such a message would end one process after another.
            if (job.task.cancellation.isExiting()) {
                settler.conclude(job, Verdict.failed(TaskException.retry("EXIT", "the handler has ended the process")));
                slots.returned(job);
            }
        }
        if (!slots.areAll(Cancellation::isHung) && !slots.awaitReturned(Time.left(stoppedAt.join() + drain))) {
            slots.unsettled().forEach(job -> job.task.cancellation.cancel());
            slots.awaitReturned(GRACE);
            slots.unsettled().forEach(job -> settler.conclude(job, Verdict.RELEASE));
        }
        if (!slots.awaitSettled(FLUSH)) {
            Log.LOG.log(Level.WARNING, slots.unsettled().size() + " messages are not settled, and will be delivered again");
        }
        background.shutdownNow();
        if (handlers != null) {
            handlers.shutdown();
        }
    }

    /** The slots bound the threads. What comes after the end is dropped. */
    private static ExecutorService pool(ThreadFactory threads) {
        return new ThreadPoolExecutor(0, Integer.MAX_VALUE, 1, TimeUnit.MINUTES, new SynchronousQueue<>(), threads,
                new ThreadPoolExecutor.DiscardPolicy());
    }

    private static ThreadFactory daemons(String prefix) {
        AtomicInteger count = new AtomicInteger();
        return work -> {
            Thread thread = new Thread(work, prefix + count.incrementAndGet());
            thread.setDaemon(true);
            return thread;
        };
    }

    private static String host() {
        try {
            // The JDK's way asks DNS, which can take seconds.
            Path linux = Path.of("/proc/sys/kernel/hostname");
            return Files.isReadable(linux) ? Files.readAllLines(linux).get(0) : InetAddress.getLocalHost().getHostName();
        } catch (IOException nameless) {
            return "java";
        }
    }
}
