package io.github.ticketrail.client;

import com.google.protobuf.MessageLite;
import io.github.ticketrail.client.Exchange.Setback;
import io.github.ticketrail.client.Exchange.Tries;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.RejectedExecutionException;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.Consumer;
import org.jspecify.annotations.Nullable;

/** Decides when items of one kind go alone, and which share a call. An item is an {@code I}, and its answer an {@code A}. */
final class Gatherings<I extends MessageLite, A> {
    /** While so many calls to a destination are unanswered, further items gather for the next one. */
    static final int IN_FLIGHT = 4;
    /** A larger item goes alone. */
    static final int ITEM_BYTES = 32 << 10;
    /** An item with less time than this does not gather. */
    private static final long LEAST_TIME = 100 * Time.MILLISECOND;
    /** How much longer than its deadline an item waits for its call, which may know that it has had no effect. */
    private static final long CALL_FIRST = 100 * Time.MILLISECOND;

    /** What all kinds of a client have in common. The client is closed when {@code threads} is shut down. */
    record Common(Routes routes, ExecutorService threads, long timeout, long longestWait) {}

    /** Makes a call, within what is left of the client's timeout. */
    interface Sender<Q, R> {
        R send(Q request, Tries earlier);
    }

    /** Sends one item alone, with retries, and tells the listener of each failed attempt. */
    interface SingleSender<Q, R> {
        R send(Q request, Tries earlier, Consumer<Setback> listener);
    }

    /**
     * What became of an item that has gathered. With neither an answer nor doubt, it has had no effect: it gathers again after a
     * setback, and otherwise goes alone.
     */
    record Outcome<A>(@Nullable A answer, boolean isUnknown, String text, @Nullable Setback setback) {
        static <A> Outcome<A> answered(A answer) {
            return new Outcome<>(answer, false, "", null);
        }

        static <A> Outcome<A> noEffect(String text, @Nullable Setback setback) {
            return new Outcome<>(null, false, text, setback);
        }

        static <A> Outcome<A> unknown(String text) {
            return new Outcome<>(null, true, text, null);
        }
    }

    private final Common common;
    private final int most;
    private final SingleSender<I, A> alone;
    private final Sender<List<I>, List<Outcome<A>>> shared;
    private final Outcome<A> notSent = Outcome.noEffect("nothing was sent", null);
    private final Outcome<A> begun = Outcome.unknown("the wait ended after the call had begun");
    private final Object lock = new Object();
    private final Map<String, Gathering> gatherings = new HashMap<>();

    Gatherings(Common common, int most, SingleSender<I, A> alone, Sender<List<I>, List<Outcome<A>>> shared) {
        this.common = common;
        this.most = most;
        this.alone = alone;
        this.shared = shared;
    }

    /** Sends an item to the queue, topic or definition {@code name}, and waits for its answer. */
    A send(String name, I item) {
        // A program's first call loads gRPC here, which must not use up a short deadline.
        common.routes.current();
        Tries tries = Tries.none(System.nanoTime());
        long deadline = tries.began() + common.timeout;
        while (item.getSerializedSize() <= ITEM_BYTES && Time.left(deadline) >= LEAST_TIME
                && !Thread.currentThread().isInterrupted()) {
            Gathering gathering;
            Waiting waiting;
            synchronized (lock) {
                gathering = gatherings.computeIfAbsent(name, Gathering::new);
                waiting = gathering.enter(item, deadline);
            }
            if (waiting == null) {
                return sendInFlight(gathering, item, tries);
            }
            Outcome<A> outcome = waiting.await();
            if (outcome.answer != null) {
                return outcome.answer;
            }
            if (outcome.isUnknown) {
                throw new UnknownOutcomeException("the outcome of a shared call is unknown: " + outcome.text);
            }
            if (common.threads.isShutdown()) {
                throw Routes.closedError();
            }
            if (outcome.setback == null) {
                requireTime(0, deadline, tries, outcome.text);
                break;
            }
            tries = tries.and(outcome.setback);
            long pause = Exchange.pause(tries.failed(), outcome.setback.refusal());
            requireTime(pause, deadline, tries, tries.last());
            Time.sleep(pause);
        }
        // After an interrupt, this sends nothing.
        return alone.send(item, tries, setback -> {});
    }

    /** An item stops counting as in flight once it waits for room: those of other keys need not wait. */
    private A sendInFlight(Gathering gathering, I item, Tries tries) {
        AtomicBoolean counts = new AtomicBoolean(true);
        try {
            return alone.send(item, tries, setback -> {
                if (setback.is(Refusal::isAboutRoom) && counts.getAndSet(false)) {
                    gathering.callEnded();
                }
            });
        } finally {
            if (counts.get()) {
                gathering.callEnded();
            }
        }
    }

    /** Fails an item that has had no effect, unless there is time for another attempt after {@code pause}. */
    private void requireTime(long pause, long deadline, Tries tries, String last) {
        if (pause + Exchange.lastChance(common.timeout) >= Time.left(deadline)) {
            throw Exchange.failure(common.routes, tries.refusal(), false, last, tries.began());
        }
    }

    /** Returns false if the time is over first, or the thread is interrupted; it keeps its flag. */
    private static boolean opens(CountDownLatch latch, long until) {
        try {
            return latch.await(Time.left(until), TimeUnit.NANOSECONDS);
        } catch (InterruptedException interrupted) {
            Thread.currentThread().interrupt();
            return false;
        }
    }

    /** The calls to one destination. It exists while one is in flight. */
    private final class Gathering {
        private final String name;
        private int inFlight;
        private @Nullable SharedCall next;

        Gathering(String name) {
            this.name = name;
        }

        /** Needs the lock. Null: the item goes at once, and counts as in flight. */
        @Nullable Waiting enter(I item, long deadline) {
            if (inFlight < IN_FLIGHT) {
                inFlight++;
                return null;
            }
            if (next != null && next.bytes + item.getSerializedSize() > Batches.BYTES) {
                release();
            }
            if (next == null) {
                SharedCall call = new SharedCall(this);
                try {
                    common.threads.execute(call);
                } catch (RejectedExecutionException closed) {
                    throw Routes.closedError();
                }
                next = call;
            }
            Waiting waiting = new Waiting(next, item, deadline);
            next.waiting.add(waiting);
            next.bytes += item.getSerializedSize();
            if (next.waiting.size() == most) {
                release();
            }
            return waiting;
        }

        /** Lets what has gathered go. Needs the lock. */
        void release() {
            inFlight++;
            next.released.countDown();
            next = null;
        }

        void callEnded() {
            synchronized (lock) {
                inFlight--;
                if (inFlight < IN_FLIGHT && next != null) {
                    release();
                } else if (inFlight == 0) {
                    gatherings.remove(name);
                }
            }
        }
    }

    /** It runs on a pooled thread from its first item on, so no caller's interrupt or context reaches it. */
    private final class SharedCall implements Runnable {
        private final Gathering gathering;
        private final long releaseAt = System.nanoTime() + common.longestWait;
        private final CountDownLatch released = new CountDownLatch(1);
        private final CountDownLatch ended = new CountDownLatch(1);
        /** The items whose callers have not left. */
        private final List<Waiting> waiting = new ArrayList<>();
        private int bytes;
        /** Set while the call is in flight. */
        private @Nullable Thread thread;

        SharedCall(Gathering gathering) {
            this.gathering = gathering;
        }

        @Override
        public void run() {
            opens(released, releaseAt);
            try {
                List<Waiting> list = begin();
                if (!list.isEmpty()) {
                    List<I> items = list.stream().map(one -> one.item).toList();
                    long left = list.stream().mapToLong(one -> Time.left(one.deadline)).max().orElseThrow();
                    List<Outcome<A>> outcomes = shared.send(items, Tries.none(System.nanoTime() + left - common.timeout));
                    for (int index = 0; index < list.size(); index++) {
                        list.get(index).outcome = outcomes.get(index);
                    }
                }
            } finally {
                synchronized (lock) {
                    thread = null;
                    gathering.callEnded();
                }
                ended.countDown();
            }
        }

        /** Returns the items to send. From now on, a caller that leaves cannot know that nothing happened. */
        private List<Waiting> begin() {
            synchronized (lock) {
                if (gathering.next == this) {
                    gathering.release();
                }
                waiting.removeIf(one -> Time.isOver(one.deadline) || common.threads.isShutdown());
                waiting.forEach(one -> one.outcome = begun);
                thread = Thread.currentThread();
                return List.copyOf(waiting);
            }
        }

        /** Returns the outcome as the caller leaves. The last one to leave cancels the call. */
        Outcome<A> leave(Waiting one) {
            synchronized (lock) {
                if (waiting.remove(one) && waiting.isEmpty() && thread != null) {
                    thread.interrupt();
                }
                return one.outcome;
            }
        }
    }

    /** An item that has gathered. */
    private final class Waiting {
        private final SharedCall call;
        private final I item;
        private final long deadline;
        private volatile Outcome<A> outcome = notSent;

        Waiting(SharedCall call, I item, long deadline) {
            this.call = call;
            this.item = item;
            this.deadline = deadline;
        }

        Outcome<A> await() {
            return opens(call.ended, deadline + CALL_FIRST) ? outcome : call.leave(this);
        }
    }
}
