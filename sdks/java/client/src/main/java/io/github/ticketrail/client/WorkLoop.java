package io.github.ticketrail.client;

import io.github.ticketrail.v1.ReceiveRequest;
import io.github.ticketrail.v1.ReceiveResponse;
import java.io.IOException;
import java.lang.System.Logger.Level;
import java.net.InetAddress;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentLinkedQueue;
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
    private static final long POLL = 20 * Time.SECOND;
    private static final long PAUSE = 200 * Time.MILLISECOND;
    /** How long a slot rests after its handler found something unavailable, if no breaker slows the worker down. */
    private static final long REST = Time.SECOND;
    /** The times of a stop: for the last receive, for handlers that were told to stop, and for the last settlements. */
    private static final long RECALL = 2 * Time.SECOND;
    private static final long GRACE = Time.SECOND;
    private static final long FLUSH = 5 * Time.SECOND;
    /** The codes of the SDK's own failures, which no handler has chosen. */
    private static final Set<String> UNFIT = Set.of("DECODE", "OUTPUT", "NO_SAGA", "NO_HANDLER");

    private final Calls calls;
    private final Wire wire;
    private final Function<Task, Verdict> work;
    private final ReceiveRequest.Builder request = ReceiveRequest.newBuilder();
    private final long drain;
    private final Slots slots;
    private final Settler settler;
    private final Keeper keeper;
    private final ExecutorService background = pool(daemons("ticketrail-keeper-"));
    private final ExecutorService handlers;
    private final ConcurrentLinkedQueue<Job> waiting = new ConcurrentLinkedQueue<>();
    private final AtomicBoolean summoned = new AtomicBoolean();
    private final CompletableFuture<Long> stoppedAt = new CompletableFuture<>();
    /** The thread that a stop interrupts, while it receives. */
    private @Nullable Thread receiver;

    WorkLoop(WorkerBuilder<?> options) {
        calls = options.client.calls;
        wire = options.client.wire;
        work = options.work();
        List<String> queues = List.copyOf(options.queues);
        Settings.within("a number of queues", queues.size(), 1, QUEUES);
        request.setNamespace(wire.namespace).setQueue(queues.get(0)).addAllMoreQueues(queues.subList(1, queues.size()));
        request.setWorker(Wire.code(options.name == null ? host() + ":" + ProcessHandle.current().pid() : options.name));
        if (options.lease != null) {
            request.setLease(Wire.duration(options.lease));
        }
        drain = options.drain.toNanos();
        slots = new Slots(options.concurrency);
        settler = new Settler(calls, slots, background);
        keeper = new Keeper(calls, slots, settler, background, options.lease);
        handlers = pool(options.threads == null ? daemons("ticketrail-" + queues.get(0) + "-") : options.threads);
    }

    void run() {
        try {
            background.execute(settler);
            background.execute(keeper);
            Exchange<ReceiveRequest, ReceiveResponse> open = receive();
            if (open != null && open.isInDoubt()) {
                recall(open);
            }
        } finally {
            stop();
            finish();
        }
    }

    synchronized void stop() {
        if (stoppedAt.complete(System.nanoTime()) && receiver != null) {
            receiver.interrupt();
        }
    }

    boolean isStopping() {
        return stoppedAt.isDone();
    }

    /** Receives until the stop. Returns the receive that it cut short, if any. */
    private @Nullable Exchange<ReceiveRequest, ReceiveResponse> receive() {
        Exchange<ReceiveRequest, ReceiveResponse> open = null;
        interruptible(Thread.currentThread());
        try {
            while (!isStopping() && !Thread.currentThread().isInterrupted()) {
                if (open == null) {
                    int room = slots.awaitRoom();
                    open = room == 0 ? null : calls.receiving(request.setMaxMessages(room).build());
                } else if (poll(open)) {
                    open = null;
                }
            }
            return open;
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
            admit(receive.run(calls.timeout, POLL), receive.sentAt());
            return true;
        } catch (TicketrailException error) {
            if (error instanceof RefusedException refused && refused.retryAfter().isEmpty()) {
                throw error;
            }
            Time.sleep(PAUSE);
            return false;
        }
    }

    /** Fetches what a cancelled receive has leased, to release it. Otherwise a reply in flight would cost a failure. */
    private void recall(Exchange<ReceiveRequest, ReceiveResponse> receive) {
        try {
            admit(receive.run(RECALL, 0), receive.sentAt());
        } catch (TicketrailException error) {
            Log.LOG.log(Level.DEBUG, "the last receive has no answer", error);
        }
    }

    private void admit(ReceiveResponse reply, long sentAt) {
        long since = sentAt + Wire.nanos(reply.getWaited());
        List<Job> jobs = reply.getDeliveriesList().stream().map(delivery -> new Job(delivery, wire, since)).toList();
        slots.admit(jobs);
        waiting.addAll(jobs);
        summon();
    }

    /**
     * Wakes one more thread if messages wait and none is on its way. Each does the same before it runs a handler. So handlers
     * that block get a thread each, and a batch of quick ones costs few wake-ups.
     */
    private void summon() {
        if (!waiting.isEmpty() && summoned.compareAndSet(false, true)) {
            handlers.execute(() -> {
                summoned.set(false);
                for (Job job = waiting.poll(); job != null; job = waiting.poll()) {
                    summon();
                    try {
                        handle(job);
                    } finally {
                        slots.returned(job);
                    }
                }
            });
        }
    }

    private void handle(Job job) {
        Task task = job.task;
        if (isStopping() || task.isStopRequested()) {
            settler.conclude(job, Verdict.RELEASE);
            return;
        }
        try {
            settler.conclude(job, wire.tracing.process(task, () -> work.apply(task)));
        } catch (Throwable thrown) {
            if (task.isStopRequested()) {
                settler.conclude(job, Verdict.RELEASE);
                return;
            }
            TaskException error = TaskException.of(thrown);
            settler.conclude(job, Verdict.failed(error));
            boolean held = error.kind == TaskException.Kind.UNAVAILABLE;
            String what = held ? " is held: " : " failed with " + error.code + ": ";
            // A verdict that the handler chose is no surprise.
            Level level = held || error.getCause() != null || UNFIT.contains(error.code) ? Level.WARNING : Level.DEBUG;
            Log.LOG.log(level, task.id() + " of " + task.queue() + what + error.getMessage(), held ? null : error.getCause());
            if (held && !Job.hasDependency(task.delivery)) {
                rest();
            }
        }
    }

    private void rest() {
        long until = System.nanoTime() + REST;
        while (!isStopping() && !Time.isOver(until)) {
            LockSupport.parkNanos(Math.min(PAUSE, Time.left(until)));
        }
    }

    private void finish() {
        if (!slots.awaitReturned(Time.left(stoppedAt.join() + drain))) {
            slots.unsettled().forEach(job -> job.task.attention.tell());
            slots.awaitReturned(GRACE);
            slots.unsettled().forEach(job -> settler.conclude(job, Verdict.RELEASE));
        }
        if (!slots.awaitSettled(FLUSH)) {
            Log.LOG.log(Level.WARNING, slots.unsettled().size() + " messages are not settled, and will be delivered again");
        }
        background.shutdownNow();
        handlers.shutdown();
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
