package io.github.ticketrail.client;

import io.grpc.Metadata;
import java.lang.System.Logger.Level;
import org.jspecify.annotations.Nullable;

/** The leader that a reply names, and the cluster id of the node that names it. */
record Hint(Address leader, String cluster) {
    static final Metadata.Key<String> LEADER = Metadata.Key.of("ticketrail-leader", Metadata.ASCII_STRING_MARSHALLER);
    static final Metadata.Key<String> CLUSTER = Metadata.Key.of("ticketrail-cluster", Metadata.ASCII_STRING_MARSHALLER);

    /** Null if the reply names no usable address, or no cluster id. */
    static @Nullable Hint of(Metadata reply) {
        String named = reply.get(LEADER);
        String cluster = clusterOf(reply);
        try {
            return named == null || cluster == null ? null : new Hint(Address.parse(named), cluster);
        } catch (IllegalArgumentException unusable) {
            Log.LOG.log(Level.DEBUG, "the leader's address is not usable", unusable);
            return null;
        }
    }

    static @Nullable String clusterOf(Metadata reply) {
        String id = reply.get(CLUSTER);
        return id == null || id.isEmpty() ? null : id;
    }
}
