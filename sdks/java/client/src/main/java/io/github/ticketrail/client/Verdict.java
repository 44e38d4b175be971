package io.github.ticketrail.client;

import com.google.protobuf.ByteString;
import com.google.protobuf.InvalidProtocolBufferException;
import io.github.ticketrail.v1.Ack;
import io.github.ticketrail.v1.CommitRequest;
import io.github.ticketrail.v1.Reject;
import io.github.ticketrail.v1.Release;
import io.github.ticketrail.v1.Retry;
import io.github.ticketrail.v1.Settlement;
import io.github.ticketrail.v1.Unavailable;
import java.time.Duration;
import java.util.function.Supplier;
import org.jspecify.annotations.Nullable;

/** What becomes of a message: a settlement without its lease token, and the changes that go with an ack. */
record Verdict(Settlement settlement, @Nullable CommitRequest commit) {
    static final Verdict DONE = ack(ByteString.EMPTY, null);
    static final Verdict RELEASE = new Verdict(Settlement.newBuilder().setRelease(Release.getDefaultInstance()).build(), null);

    private static final int OUTPUT_BYTES = 64 << 10;
    /** The most that an inbox keeps of an output with its commit. */
    private static final int RESULT_BYTES = 1 << 20;
    /** The same for an undo: as much as a request to the server. */
    private static final int UNDO_RESULT_BYTES = 16 << 20;
    private static final Duration LONGEST_DELAY = Duration.ofDays(366);

    static Verdict ack(ByteString output, @Nullable CommitRequest commit) {
        return new Verdict(Settlement.newBuilder().setAck(Ack.newBuilder().setOutput(output)).build(), commit);
    }

    /** The ack for what a handler returned. */
    static Verdict returned(@Nullable Object value, Task task) {
        if (value == null) {
            return DONE;
        }
        Output output = value instanceof Output both ? both
                : value instanceof Commit commit ? Output.of(null).with(commit)
                : Output.of(value);
        ByteString bytes = encoded("OUTPUT", task, () -> task.wire.bodies.encode(output.value));
        if (bytes.size() > OUTPUT_BYTES) {
            String text = "expected an output of at most " + OUTPUT_BYTES + " bytes, but the handler gave " + bytes.size();
            throw afterWork("OUTPUT", text, task.delivery.hasSaga());
        }
        return ack(bytes, output.commit == null ? null : encoded("COMMIT", task, () -> output.commit.toWire(task.wire)));
    }

    private static <T> T encoded(String code, Task task, Supplier<T> encoder) {
        try {
            return encoder.get();
        } catch (IllegalArgumentException error) {
            throw afterWork(code, error.getMessage(), task.delivery.hasSaga()).because(error);
        }
    }

    /**
     * The work is done, so the handler must not run again. A step that is rejected would count as one without an effect, and not
     * be undone, so it waits for an operator or for its deadline.
     */
    static TaskException afterWork(String code, String text, boolean inSaga) {
        return inSaga ? TaskException.retry(code, text, Duration.ofDays(365)) : TaskException.permanent(code, text);
    }

    /** This ack with further changes. */
    Verdict and(@Nullable CommitRequest more) {
        return more == null ? this : new Verdict(settlement, commit == null ? more : commit.toBuilder().mergeFrom(more).build());
    }

    static Verdict failed(TaskException error) {
        return failed(error, "");
    }

    static Verdict failed(TaskException error, String stackTrace) {
        String code = Wire.code(error.code);
        String text = Wire.text(Causes.text(error));
        Settlement.Builder settlement = Settlement.newBuilder();
        switch (error.kind) {
            case RETRY -> {
                Retry.Builder retry = Retry.newBuilder().setCode(code).setText(text).setStackTrace(stackTrace);
                if (error.delay != null) {
                    retry.setDelay(clamped(error.delay));
                }
                settlement.setRetry(retry);
            }
            case PERMANENT, NO_EFFECT -> settlement.setReject(Reject.newBuilder()
                    .setCode(code)
                    .setText(text)
                    .setStackTrace(stackTrace)
                    .setNoEffect(error.kind == TaskException.Kind.NO_EFFECT));
            case UNAVAILABLE -> {
                Unavailable.Builder unavailable = Unavailable.newBuilder().setDependency(error.dependency).setText(text);
                settlement.setUnavailable(error.delay == null ? unavailable : unavailable.setDelay(clamped(error.delay)));
            }
        }
        return new Verdict(settlement.build(), null);
    }

    private static com.google.protobuf.Duration clamped(Duration delay) {
        return Wire.duration(delay.compareTo(LONGEST_DELAY) > 0 ? LONGEST_DELAY : delay);
    }

    /** The settlement with the handler's last progress. An ack has no use for it. */
    Settlement withProgress(ByteString progress) {
        if (progress.isEmpty()) {
            return settlement;
        }
        Settlement.Builder changed = settlement.toBuilder();
        return switch (settlement.getVerdictCase()) {
            case RETRY -> changed.setRetry(settlement.getRetry().toBuilder().setProgress(progress)).build();
            case REJECT -> changed.setReject(settlement.getReject().toBuilder().setProgress(progress)).build();
            case RELEASE -> changed.setRelease(settlement.getRelease().toBuilder().setProgress(progress)).build();
            case UNAVAILABLE -> changed.setUnavailable(settlement.getUnavailable().toBuilder().setProgress(progress)).build();
            default -> settlement;
        };
    }

    /** The commit with the settlement in its first place. It has a namespace only if the handler returned a commit. */
    CommitRequest asCommit() {
        return (commit == null ? CommitRequest.newBuilder() : commit.toBuilder()).addSettle(0, settlement).build();
    }

    /** This ack as the inboxes of all languages keep it, so that a repeat tells the saga the same as the first call. */
    ByteString toResult(boolean inSaga) {
        return toResult(inSaga, RESULT_BYTES);
    }

    ByteString toUndoResult() {
        return toResult(true, UNDO_RESULT_BYTES);
    }

    private ByteString toResult(boolean inSaga, int limit) {
        ByteString result = asCommit().toByteString();
        if (result.size() > limit) {
            String text = "expected at most " + limit + " bytes of output and commit, but they have " + result.size();
            // The output is within its own limit, so the commit is to blame.
            throw afterWork("COMMIT", text, inSaga);
        }
        return result;
    }

    static Verdict fromResult(ByteString result) {
        String wrong;
        try {
            CommitRequest commit = CommitRequest.parseFrom(result);
            if (commit.getSettleCount() > 0 && commit.getSettle(0).hasAck()) {
                CommitRequest rest = commit.getNamespace().isEmpty() ? null : commit.toBuilder().removeSettle(0).build();
                return ack(commit.getSettle(0).getAck().getOutput(), rest);
            }
            wrong = "it has no output";
        } catch (InvalidProtocolBufferException error) {
            wrong = error.getMessage();
        }
        throw TaskException.retry("INBOX", "expected a result that an SDK wrote, but " + wrong);
    }
}
