package io.github.ticketrail.client;

import io.github.ticketrail.client.Outgoing.Operation;
import io.github.ticketrail.client.Outgoing.Via;
import io.github.ticketrail.client.internal.DirectCalls;
import io.github.ticketrail.v1.CommitRequest;
import java.util.List;
import java.util.Locale;
import java.util.function.Function;
import org.jspecify.annotations.Nullable;

/** Runs calls and handlers within the hooks of a client. */
record Hooks(List<Hook> all) {
    /** Makes a call to the cluster. Encode inside {@code call}, so that a message carries the span that a hook has begun. */
    <T extends @Nullable Object> T direct(Operation operation, String destination, int count, Function<Headers, T> call) {
        DirectCalls.requireNoTransaction(operation.name().toLowerCase(Locale.ROOT));
        return send(new Outgoing(operation, destination, count, Via.DIRECT), call);
    }

    <T extends @Nullable Object> T send(Outgoing outgoing, Function<Headers, T> call) {
        return new Sending<>(outgoing, call).run();
    }

    /** One call on its way through the hooks. Its result does not pass through them, so none can change it. */
    private final class Sending<T extends @Nullable Object> {
        private final Outgoing outgoing;
        private final Function<Headers, T> call;
        private int entered;
        private boolean isDone;
        private @Nullable T result;
        private @Nullable RuntimeException failure;

        Sending(Outgoing outgoing, Function<Headers, T> call) {
            this.outgoing = outgoing;
            this.call = call;
        }

        T run() {
            enter(0);
            return result;
        }

        private void enter(int index) {
            if (index < entered) {
                var again = new IllegalStateException("expected a hook that runs next once, but it has run it again");
                failure = failure == null ? again : failure;
                throw again;
            }
            entered++;
            try {
                if (index == all.size()) {
                    result = call.apply(new Headers(outgoing.headers));
                    isDone = true;
                } else {
                    all.get(index).send(outgoing, () -> enter(index + 1));
                }
            } catch (RuntimeException error) {
                failure = failure == null ? forCaller(error) : failure;
            }
            if (failure == null && !isDone) {
                failure = new IllegalStateException("expected a hook that runs next or throws, but "
                        + all.get(index).getClass().getName() + " did neither");
            }
            if (failure != null) {
                throw failure;
            }
        }

        /** After a direct call, a hook's own exception would pass for a refusal, and the caller would send again. */
        private RuntimeException forCaller(RuntimeException error) {
            if (!isDone || outgoing.via() != Via.DIRECT) {
                return error;
            }
            RuntimeException late = new UnknownOutcomeException("a send hook failed after the call: " + error);
            late.initCause(error);
            return late;
        }
    }

    /** A failure comes out as a {@link TaskException}. */
    Verdict handle(Task task, Function<Task, Verdict> work) {
        // For a check, a hook that drops an error would turn a refusal into proof.
        return all.isEmpty() || task.delivery.getSaga().getCheck() ? work.apply(task) : handle(0, task, work);
    }

    private Verdict handle(int index, Task task, Function<Task, Verdict> work) {
        try {
            if (index == all.size()) {
                return withAck(work.apply(task), task);
            }
            Object result =
                    Returned.finished(task, all.get(index).handle(task, () -> Output.encoded(handle(index + 1, task, work))));
            Verdict own = withAck(Verdict.returned(result, task), task);
            return result instanceof Output output && output.encoded != null ? output.encoded.and(own.commit()) : own;
        } catch (Throwable thrown) {
            throw TaskException.of(thrown);
        }
    }

    private Verdict withAck(Verdict verdict, Task task) {
        CommitRequest commit = verdict.commit();
        if (commit == null) {
            return verdict;
        }
        int count = commit.getEnqueueCount() + commit.getPublishCount() + commit.getSagaCount();
        try {
            Outgoing outgoing = new Outgoing(Operation.COMMIT, "", count, Via.ACK);
            return new Verdict(verdict.settlement(), send(outgoing, headers -> headers.addTo(commit)));
        } catch (RuntimeException refused) {
            String text = "a hook has refused the commit: " + refused.getMessage();
            throw Verdict.afterWork("COMMIT", text, task.delivery.hasSaga()).because(refused);
        }
    }
}
