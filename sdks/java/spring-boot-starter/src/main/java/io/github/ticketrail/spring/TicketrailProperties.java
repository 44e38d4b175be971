package io.github.ticketrail.spring;

import java.time.Duration;
import java.util.List;
import org.jspecify.annotations.Nullable;
import org.springframework.boot.context.properties.ConfigurationProperties;
import org.springframework.boot.context.properties.bind.DefaultValue;
import org.springframework.util.unit.DataSize;

/**
 * The settings. Their names are such that Spring binds the variables of `rail` to them.
 *
 * @param addr Addresses of the nodes, each as HOST:PORT or https://HOST:PORT.
 * @param followHints Whether calls go to the leader that a node names. If not, they go only to the given addresses.
 * @param namespace Namespace of all queues, topics and sagas.
 * @param token Token that the client presents.
 * @param tokenFile File with the token. It is read at the start, unless a token is set.
 * @param timeout Deadline of a call, over all its attempts; at most 5 minutes.
 * @param createTables Whether to create or upgrade the tables of the outbox and the inbox at the start.
 */
@ConfigurationProperties("ticketrail")
record TicketrailProperties(
        @DefaultValue("127.0.0.1:50000") List<String> addr,
        @DefaultValue("true") Boolean followHints,
        @DefaultValue("default") String namespace,
        @Nullable String token,
        @Nullable String tokenFile,
        @DefaultValue("30s") Duration timeout,
        @DefaultValue("false") boolean createTables,
        @DefaultValue Tls tls,
        @DefaultValue Outbox outbox,
        @DefaultValue Workers workers,
        @DefaultValue Sagas sagas) {

    /**
     * Any of these files turns TLS on.
     *
     * @param ca PEM file with the CAs to trust, instead of those of the JVM.
     * @param cert PEM file with the certificate of the client.
     * @param key PEM file with the key of that certificate, in PKCS #8.
     */
    record Tls(@Nullable String ca, @Nullable String cert, @Nullable String key) {}

    /**
     * For the Outbox bean.
     *
     * @param maxBodySize Largest body of a message or an event, which must be the max_body_bytes of the servers.
     */
    record Outbox(@DefaultValue("1MB") DataSize maxBodySize) {}

    /**
     * For all annotated methods.
     *
     * @param autoStartup Whether the workers start with the application.
     * @param startupWait Longest time for which the workers wait for the application's runners; 0 starts them before those.
     * @param concurrency Number of calls that a worker runs at a time, unless its annotation says otherwise.
     * @param maxOverdue Number of calls past their timeout that do not count towards the concurrency of a worker.
     * @param drain Time for which running calls may go on when the application stops.
     * @param keepMarkers Time for which the processed markers of listeners in a transaction are kept.
     */
    record Workers(
            @DefaultValue("true") boolean autoStartup,
            @DefaultValue("60s") Duration startupWait,
            @DefaultValue("8") int concurrency,
            @DefaultValue("0") int maxOverdue,
            @DefaultValue("20s") Duration drain,
            @DefaultValue("30d") Duration keepMarkers) {}

    /**
     * For steps and undos. They share one timeout, because an undo in doubt waits for that of its step.
     *
     * @param timeout Time after which a step has no more effect.
     * @param createTable Whether to create or upgrade the table ticketrail_inbox. If not, a missing table fails the start.
     */
    record Sagas(@DefaultValue("60s") Duration timeout, @DefaultValue("true") boolean createTable) {}

    /** Leaves out the token. */
    @Override
    public String toString() {
        return "TicketrailProperties[addr=" + addr + ", namespace=" + namespace + "]";
    }
}
