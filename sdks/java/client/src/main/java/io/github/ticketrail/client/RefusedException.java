package io.github.ticketrail.client;

import java.time.Duration;
import java.util.HashMap;
import java.util.Map;
import java.util.Optional;
import org.jspecify.annotations.Nullable;

/** The server refused a call. Nothing happened, and {@link #reason} says why. */
public final class RefusedException extends TicketrailException {
    private static final long serialVersionUID = 1L;

    private final HashMap<String, String> metadata;
    private final @Nullable Duration retryAfter;

    RefusedException(String text, String reason, Map<String, String> metadata, @Nullable Duration retryAfter) {
        super(text, reason);
        this.metadata = new HashMap<>(metadata);
        this.retryAfter = retryAfter;
    }

    /** Returns details of the reason, such as the {@code queue} that is full. */
    public Map<String, String> metadata() {
        return Map.copyOf(metadata);
    }

    /** Returns when to try again; empty if waiting does not help. */
    public Optional<Duration> retryAfter() {
        return Optional.ofNullable(retryAfter);
    }
}
