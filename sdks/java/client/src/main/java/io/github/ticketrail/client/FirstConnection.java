package io.github.ticketrail.client;

import io.grpc.Attributes;
import io.grpc.CallCredentials;
import io.grpc.ClientTransportFilter;
import io.grpc.Metadata;
import io.grpc.Status;
import java.util.concurrent.Executor;
import java.util.concurrent.atomic.AtomicBoolean;

/**
 * Keeps the calls of a channel on its first connection. gRPC reconnects unasked, and by then another server may listen at the
 * address.
 */
final class FirstConnection extends ClientTransportFilter {
    private static final Attributes.Key<Boolean> IS_FIRST = Attributes.Key.create("ticketrail-first-connection");

    /** Fails a call on any later connection. gRPC asks credentials after it has picked a connection, and before it writes. */
    static final CallCredentials ONLY = new CallCredentials() {
        @Override
        public void applyRequestMetadata(RequestInfo request, Executor executor, MetadataApplier applier) {
            if (Boolean.TRUE.equals(request.getTransportAttrs().get(IS_FIRST))) {
                applier.apply(new Metadata());
            } else {
                applier.fail(Status.UNAVAILABLE.withDescription("the connection that showed the cluster's id has closed"));
            }
        }
    };

    private final AtomicBoolean hasConnected = new AtomicBoolean();

    @Override
    public Attributes transportReady(Attributes transport) {
        return transport.toBuilder().set(IS_FIRST, !hasConnected.getAndSet(true)).build();
    }
}
