package io.github.ticketrail.client;

import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.UndeclaredThrowableException;
import java.time.Duration;
import java.util.Objects;
import java.util.concurrent.CompletionException;
import java.util.concurrent.ExecutionException;
import org.jspecify.annotations.Nullable;

/**
 * What a handler throws to say what becomes of its message. Any other exception is a {@linkplain #retry retry}, with the name of
 * its class as the code, or that of the network's exception that has caused it. One that wraps a {@code TaskException} counts as
 * that. A code is cut to 256 bytes, and a text, with that of its root cause, to 512.
 */
public final class TaskException extends RuntimeException {
    private static final long serialVersionUID = 1L;

    enum Kind { RETRY, PERMANENT, NO_EFFECT, UNAVAILABLE }

    final Kind kind;
    final String code;
    final String dependency;
    final @Nullable Duration delay;
    /** Whether it only stands for its cause, an ordinary exception. */
    private boolean isImplied;

    private TaskException(Kind kind, String code, String text, String dependency, @Nullable Duration delay) {
        super(text);
        this.kind = kind;
        this.code = Objects.requireNonNull(code, "expected a code, but it is null");
        this.dependency = Objects.requireNonNull(dependency, "expected a dependency, but it is null");
        this.delay = delay;
    }

    /** Another attempt may succeed. A failure is counted, and the message is retried after the queue's backoff. */
    public static TaskException retry(String code, String text) {
        return new TaskException(Kind.RETRY, code, text, "", null);
    }

    /** As {@link #retry(String, String)}, after {@code delay} instead of the backoff; at most 366 days. */
    public static TaskException retry(String code, String text, Duration delay) {
        return new TaskException(Kind.RETRY, code, text, "", delay);
    }

    /**
     * No attempt can succeed. The message is dead-lettered at once; in a saga, the step fails. This says that the attempt had no
     * effect: after an effect, or in doubt, throw a retry.
     */
    public static TaskException permanent(String code, String text) {
        return new TaskException(Kind.PERMANENT, code, text, "", null);
    }

    /**
     * As {@link #permanent}, and asserts that no attempt under the step's idempotency key had an effect or can have one, as when
     * a gateway answers "declined" for that key. The step counts as not done even after a timeout or a lost lease.
     */
    public static TaskException noEffect(String code, String text) {
        return new TaskException(Kind.NO_EFFECT, code, text, "", null);
    }

    /**
     * A dependency is down. No failure is counted, the message is held for up to a minute, and the queue's breakers hear of it.
     */
    public static TaskException unavailable(String text) {
        return unavailable("", text);
    }

    /** As {@link #unavailable(String)}, for one of several dependencies of the queue. */
    public static TaskException unavailable(String dependency, String text) {
        return new TaskException(Kind.UNAVAILABLE, "", text, dependency, null);
    }

    /**
     * As {@link #unavailable(String)}, but the message is held for {@code delay}, as from {@code Retry-After}; at most 366 days. In a
     * queue with keys, so are the other messages of its key.
     */
    public static TaskException unavailable(String text, Duration delay) {
        return unavailable("", text, delay);
    }

    /** As {@link #unavailable(String, Duration)}, for one of several dependencies of the queue. */
    public static TaskException unavailable(String dependency, String text, Duration delay) {
        return new TaskException(Kind.UNAVAILABLE, "", text, dependency, delay);
    }

    /** Sets the cause, for the log and the message's history, and returns this exception. */
    public TaskException because(Throwable cause) {
        initCause(cause);
        return this;
    }

    /** Returns the error code; empty for an unavailable dependency. */
    public String code() {
        return code;
    }

    /** What an exception of a handler means. */
    static TaskException of(Throwable thrown) {
        Throwable error = thrown;
        while (error.getCause() != null
                && (error instanceof CompletionException
                        || error instanceof ExecutionException
                        || error instanceof InvocationTargetException
                        || error instanceof UndeclaredThrowableException)) {
            error = error.getCause();
        }
        TaskException meant = within(error);
        if (meant != null) {
            return meant;
        }
        TaskException implied = retry(Causes.code(error), Objects.requireNonNullElse(error.getMessage(), error.getClass().getName()));
        implied.isImplied = true;
        return implied.because(error);
    }

    /** The stack trace of what the handler has thrown. */
    String trace() {
        return StackTraces.of(isImplied ? getCause() : this);
    }

    /** The outermost one in a chain of causes. */
    static @Nullable TaskException within(Throwable error) {
        return Causes.chain(error).stream().filter(TaskException.class::isInstance).map(TaskException.class::cast).findFirst()
                .orElse(null);
    }
}
