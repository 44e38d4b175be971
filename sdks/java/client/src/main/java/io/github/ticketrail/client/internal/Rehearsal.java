package io.github.ticketrail.client.internal;

import com.google.protobuf.ByteString;
import io.github.ticketrail.client.TypeRef;
import io.github.ticketrail.client.WorkerBuilder;
import io.github.ticketrail.v1.CommitRequest;
import io.github.ticketrail.v1.Delivery;
import java.util.Objects;
import java.util.function.Function;
import org.jspecify.annotations.Nullable;

/** What the package {@code testing} needs of a worker's builder, and the public API does not offer. */
public abstract class Rehearsal {
    private static volatile @Nullable Function<WorkerBuilder<?>, Rehearsal> factory;

    /** Only the SDK extends this class. */
    protected Rehearsal() {}

    /** Called when the class of the builders is loaded. */
    public static void install(Function<WorkerBuilder<?>, Rehearsal> installed) {
        factory = installed;
    }

    /** Returns the rehearsal of a builder. */
    public static Rehearsal of(WorkerBuilder<?> builder) {
        return Objects.requireNonNull(factory).apply(builder);
    }

    /** Encodes a value with the client's codec. */
    public abstract ByteString encode(Object value);

    /** Decodes a value with the client's codec. */
    public abstract <T> T decode(ByteString bytes, String contentType, TypeRef<T> type);

    /** Runs the handler. Returns its commit, with its verdict as the first settlement. Empty names get the builder's. */
    public abstract CommitRequest run(Delivery delivery);
}
