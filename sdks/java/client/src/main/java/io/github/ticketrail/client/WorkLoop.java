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
import java.util.concurrent.Executor;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.FutureTask;
import java.util.concurrent.atomic.AtomicLong;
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
    /** After this many unavailable results in a row, the worker assumes that all keys are down, and its slots rest. */
    private static final int ALL_DOWN = 20;
    /** The times of a stop: for the last receive, for handlers that were told to stop, and for the last settlements. */
    private static final long LAST_RECEIVE = 2 * Time.SECOND;
    private static final long GRACE = Time.SECOND;
    private static final long FLUSH = 5 * Time.SECOND;

    private final Calls calls;
    private final Wire wire;
    private final List<String> queues;
    private final Function<Task, Verdict> work;
    private final @Nullable FutureTask<?> upkeep;
    private final ReceiveRequest.Builder request = ReceiveRequest.newBuilder();
    private final Admission admission = new Admission();
    private final long drain;
    private final Slots slots;
    private final Settler settler;
    private final Keeper keeper;
    private final KeptLeases kept;
    private final ExecutorService background = Threads.pool(Threads.daemons("ticketrail-keeper-"));
    private final HandlerThreads handlers;
    private final @Nullable SharedPool pool;
    private final @Nullable ConnectionShare connections;
    private final AtomicLong unavailableInARow = new AtomicLong();
    private final CompletableFuture<Long> stoppedAt = new CompletableFuture<>();
    /** The thread that a stop interrupts, while it receives. */
    private @Nullable Thread receiver;
    private volatile @Nullable Exchange<ReceiveRequest, ReceiveResponse> open;
    private volatile @Nullable Throwable failure;
    private volatile boolean hasSentReceive;
    private volatile boolean hasHung;

    WorkLoop(WorkerBuilder<?> options) {
        calls = options.client.calls;
        wire = options.client.wire;
        work = options.work();
        Runnable chore = options.upkeep();
        upkeep = chore == null ? null : new FutureTask<>(watched(chore), null);
        queues = List.copyOf(options.queues);
        Settings.within("a number of queues", queues.size(), 1, QUEUES);
        request.setNamespace(wire.namespace).setQueue(queues.get(0)).addAllMoreQueues(queues.subList(1, queues.size()));
        request.setAnswersChecks(options instanceof Participant participant && participant.answersChecks());
        request.setWorker(Wire.code(options.name == null ? host() + ":" + ProcessHandle.current().pid() : options.name));
        if (options.lease != null) {
            request.setLease(Wire.duration(options.lease));
        }
        drain = options.drain.toNanos();
        slots = new Slots(options.concurrency, options.maxOverdue);
        Executor watching = task -> background.execute(watched(task));
        settler = new Settler(calls, slots, watching);
        keeper = new Keeper(calls, slots, settler, watching, options.lease, this::watchHandlers, this::fail);
        kept = new KeptLeases(options, slots, settler);
        handlers = new HandlerThreads(options, this::handle, this::watched);
        pool = options.pool;
        connections = pool == null ? null : new ConnectionShare(pool, slots);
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
                background.execute(upkeep);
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

    private void watchHandlers() {
        handlers.tick();
        slots.noteOverdue();
        if (pool != null) {
            pool.reclaimIfHung();
        }
        if (!isStopping() && slots.areAll(Cancellation::isHung)) {
            hasHung = true;
            fail(new IllegalStateException("expected handlers that end at their timeout, but all of them hang"));
        }
    }

    boolean hasHung() {
        return hasHung;
    }

    boolean hasRunningHandlers() {
        return slots.hasRunning();
    }

    Worker.State state() {
        Exchange<ReceiveRequest, ReceiveResponse> receive = open;
        if (isStopping()) {
            return Worker.State.DRAINING;
        } else if (slots.areAll(Cancellation::isOverdue) || kept.isAnyHung() || (pool != null && pool.isStalled())) {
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
                    open = nextReceive();
                } else if (poll(open)) {
                    open = null;
                }
            }
        } finally {
            interruptible(null);
            Thread.interrupted();
            if (connections != null) {
                connections.close();
            }
        }
    }

    /** Waits until a handler could begin. Null after an interrupt. */
    private @Nullable Exchange<ReceiveRequest, ReceiveResponse> nextReceive() {
        int room = connections == null ? slots.awaitRoom() : connections.reserve(slots.awaitRoom());
        if (room == 0) {
            return null;
        }
        return calls.receiving(request.setMaxMessages(room).build()).under(admission).whenSent(this::receiveSent);
    }

    private synchronized void interruptible(@Nullable Thread thread) {
        receiver = thread;
    }

    /** Returns whether there was an answer. If not, the receive is repeated under its id: it may have leased messages. */
    private boolean poll(Exchange<ReceiveRequest, ReceiveResponse> receive) {
        try {
            // The first receive does not wait: its answer shows that the token is good, before that can expire.
            boolean triesToken = calls.routes.tokens.canChange() && !admission.isAdmitted();
            long wait = triesToken || (connections != null && connections.hasReserved()) ? 0 : RECEIVE_WAIT;
            admit(receive.run(calls.timeout, wait), receive.sentAt());
            admission.onAccepted();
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
        handlers.start(connections == null || isStopping() ? jobs : connections.assign(jobs, this::giveBack));
    }

    private void giveBack(Job job) {
        settler.conclude(job, Verdict.RELEASE);
        slots.returned(job);
    }

    private void handle(Job job) {
        job.isRunning = true;
        try {
            if (pool == null) {
                conclude(job);
            } else {
                SharedPool.runAs(job, () -> conclude(job));
            }
        } finally {
            job.isRunning = false;
            // The slot comes first: other workers leave the connection to this one only if it has room.
            slots.returned(job);
            job.task.connectionFreed.complete(null);
        }
    }

    private void conclude(Job job) {
        Task task = job.task;
        if (isStopping() || task.isStopRequested()) {
            settler.conclude(job, Verdict.RELEASE);
            return;
        }
        try {
            settle(job, wire.hooks.handle(task, work));
        } catch (Throwable thrown) {
            if (task.isStopRequested()) {
                settle(job, Verdict.RELEASE);
                return;
            }
            TaskException error = TaskException.of(thrown);
            long inARow = settle(job, Verdict.failed(error, error.trace()));
            Log.failure(task, error);
            if (inARow >= (task.delivery.getHoldsKey() ? ALL_DOWN : 1) && !Job.hasDependency(task.delivery)) {
                task.connectionFreed.complete(null);
                rest();
            }
        }
    }

    /** Returns how many results in a row have been unavailable, with this one. */
    private long settle(Job job, Verdict verdict) {
        settler.conclude(job, verdict);
        return unavailableInARow.updateAndGet(before -> verdict.settlement().hasUnavailable() ? before + 1 : 0);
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
            slots.unsettled().stream().filter(job -> !job.keepsLease()).forEach(job -> settler.conclude(job, Verdict.RELEASE));
        }
        boolean keepsLeases = kept.exist();
        flush();
        if (upkeep != null) {
            upkeep.cancel(true);
        }
        handlers.close();
        if (keepsLeases) {
            kept.outlastWorker(background, this::flush);
        } else {
            background.shutdownNow();
        }
    }

    private void flush() {
        if (!slots.awaitSettled(FLUSH)) {
            Log.LOG.log(Level.WARNING, slots.unsettled().size() + " messages are not settled, and will be delivered again");
        }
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
