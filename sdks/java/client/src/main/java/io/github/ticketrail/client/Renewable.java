package io.github.ticketrail.client;

import java.lang.System.Logger.Level;
import java.util.Objects;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ThreadFactory;
import java.util.concurrent.TimeUnit;
import java.util.function.Function;
import java.util.function.Supplier;
import org.jspecify.annotations.Nullable;

/** A credential that can change while the program runs. While its source fails, as in the middle of a renewal, it stays as it is. */
final class Renewable<T> {
    private static final long MAX_AGE = Time.SECOND;
    /** How long the nodes may take to learn of a new token from a file. */
    private static final long NEW_FOR = 10 * Time.SECOND;

    /** A provider may be slow, so it runs on a thread of its own, and the last value serves meanwhile. */
    enum Kind { FIXED, FILE, PROVIDER }

    /** A value, and how many came before it. */
    record Version<T>(@Nullable T value, long number) {}

    final Kind kind;

    /** Gets the value that was refused, if any. */
    private final Function<@Nullable T, @Nullable T> source;
    private final ThreadFactory threads = Threads.daemons("ticketrail-token-");
    private volatile Version<T> latest;
    /** Set until the source has answered that refusal. */
    private volatile @Nullable Version<T> refused;
    private volatile long answeredAt = System.nanoTime() - MAX_AGE;
    private volatile long readAt = System.nanoTime();
    private volatile long newUntil = readAt;
    private volatile boolean isFailing;
    private long forcedAt = readAt - MAX_AGE;
    /** Above zero while the function runs. */
    private CountDownLatch renewal = new CountDownLatch(0);

    Renewable(Supplier<@Nullable T> files) {
        this(files, Kind.FILE);
    }

    Renewable(Supplier<@Nullable T> source, Kind kind) {
        this(kind, _ -> source.get());
    }

    /** An error of this first reading is the caller's. */
    Renewable(Kind kind, Function<@Nullable T, @Nullable T> source) {
        this.source = source;
        this.kind = kind;
        latest = new Version<>(source.apply(null), 0);
    }

    @Nullable T get() {
        return current().value;
    }

    Version<T> current() {
        if (Time.isOver(readAt + MAX_AGE)) {
            synchronized (this) {
                if (Time.isOver(readAt + MAX_AGE) && renewal.getCount() == 0) {
                    renew(0);
                }
            }
        }
        return latest;
    }

    boolean isLatest(Version<T> version) {
        return version.equals(latest);
    }

    /** Whether the value has replaced another so lately that a node may not know it yet. */
    boolean isNew() {
        return !Time.isOver(newUntil);
    }

    /** Whether the source has failed when it was last asked. */
    boolean isFailing() {
        return isFailing;
    }

    /** The next call of the source hears of this. */
    synchronized void onRefused(Version<T> version) {
        if (version.equals(latest)) {
            refused = version;
        }
    }

    boolean hasAnsweredRefusalSince(long time) {
        return answeredAt - time >= 0;
    }

    /** Reads files now. */
    synchronized @Nullable T renewed() {
        renew(0);
        return latest.value;
    }

    /**
     * Forces a renewal, or joins one, and returns whether it has ended in time. Forced calls of a function are a second apart. Without
     * {@code awaitsTurn}, the result of the last one stands until then.
     */
    boolean force(long patience, boolean awaitsTurn) {
        CountDownLatch running;
        synchronized (this) {
            long delay = kind == Kind.PROVIDER ? Time.left(forcedAt + MAX_AGE) : 0;
            if (renewal.getCount() == 0 && (delay == 0 || awaitsTurn)) {
                forcedAt = System.nanoTime() + delay;
                renew(delay);
            }
            running = renewal;
        }
        try {
            return running.getCount() == 0 || running.await(patience, TimeUnit.NANOSECONDS);
        } catch (InterruptedException interrupted) {
            Thread.currentThread().interrupt();
            return false;
        }
    }

    private void renew(long delay) {
        readAt = System.nanoTime() + delay;
        if (kind != Kind.PROVIDER) {
            read();
            return;
        }
        CountDownLatch running = new CountDownLatch(1);
        threads.newThread(() -> {
            try {
                Time.sleep(delay);
                read();
            } finally {
                running.countDown();
            }
        }).start();
        renewal = running;
    }

    private void read() {
        try {
            boolean isRefused = latest.equals(refused);
            T value = source.apply(isRefused ? latest.value : null);
            if (isRefused) {
                refused = null;
                answeredAt = System.nanoTime();
            }
            if (!Objects.equals(value, latest.value)) {
                newUntil = System.nanoTime() + NEW_FOR;
                latest = new Version<>(value, latest.number + 1);
            }
            isFailing = false;
        } catch (Exception error) {
            // A provider in Kotlin throws checked exceptions too.
            if (!isFailing) {
                Log.LOG.log(Level.WARNING, "the last credentials stay in use: " + error.getMessage());
            }
            isFailing = true;
        }
    }
}
