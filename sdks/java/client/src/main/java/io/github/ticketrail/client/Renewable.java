package io.github.ticketrail.client;

import java.lang.System.Logger.Level;
import java.util.Objects;
import java.util.function.Supplier;
import org.jspecify.annotations.Nullable;

/** A credential that can change while the program runs. While its source fails, as in the middle of a renewal, it stays as it is. */
final class Renewable<T> {
    private static final long MAX_AGE = Time.SECOND;
    /** How long the nodes may take to learn of a new token. */
    private static final long NEW_FOR = 10 * Time.SECOND;

    private final Supplier<@Nullable T> source;
    private volatile @Nullable T value;
    private volatile long readAt = System.nanoTime();
    private volatile long newUntil = readAt;
    private volatile boolean isFailing;

    /** An error of this first reading is the caller's. */
    Renewable(Supplier<@Nullable T> source) {
        this.source = source;
        value = source.get();
    }

    @Nullable T get() {
        return Time.isOver(readAt + MAX_AGE) ? renewed() : value;
    }

    /** Whether the value has replaced another so lately that a node may not know it yet. */
    boolean isNew() {
        return !Time.isOver(newUntil);
    }

    /** Whether the source has failed when it was last asked. */
    boolean isFailing() {
        return isFailing;
    }

    @Nullable T renewed() {
        // Other calls go on with the old value meanwhile.
        readAt = System.nanoTime();
        synchronized (this) {
            try {
                T current = source.get();
                if (!Objects.equals(current, value)) {
                    newUntil = System.nanoTime() + NEW_FOR;
                }
                value = current;
                isFailing = false;
            } catch (RuntimeException error) {
                if (!isFailing) {
                    Log.LOG.log(Level.WARNING, "the last credentials stay in use: " + error.getMessage());
                }
                isFailing = true;
            }
            return value;
        }
    }
}
