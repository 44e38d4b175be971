package io.github.ticketrail.client;

import org.jspecify.annotations.Nullable;

/** What a handler returns if it has both an output and a commit: {@code return Output.of(receipt).with(commit)}. */
public final class Output {
    final @Nullable Object value;
    final @Nullable Commit commit;
    /** The result of a handler on its way through the hooks. */
    final @Nullable Verdict encoded;

    private Output(@Nullable Object value, @Nullable Commit commit, @Nullable Verdict encoded) {
        this.value = value;
        this.commit = commit;
        this.encoded = encoded;
    }

    static Output encoded(Verdict verdict) {
        return new Output(null, null, verdict);
    }

    /** Returns an output of at most 64 KiB: a {@code byte[]} as it is, anything else as JSON, and {@code null} for none. */
    public static Output of(@Nullable Object value) {
        return new Output(value, null, null);
    }

    /**
     * Returns this output with changes that happen together with the ack. If one is refused, nothing happens, and the message is
     * retried with the refusal's reason as its code. In a {@link Hook}, they are added to the handler's own changes.
     */
    public Output with(Commit commit) {
        return new Output(value, commit, encoded);
    }
}
