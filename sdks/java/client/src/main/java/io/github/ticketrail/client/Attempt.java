package io.github.ticketrail.client;

import io.grpc.Attributes;
import io.grpc.CallOptions;
import io.grpc.ClientCall;
import io.grpc.ClientStreamTracer;
import io.grpc.Metadata;
import io.grpc.MethodDescriptor;
import io.grpc.Status;
import java.time.Duration;
import java.util.Objects;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import org.jspecify.annotations.Nullable;

/** One gRPC call to one node. */
final class Attempt<R> {
    /** If an answer takes longer, the other nodes are asked for the leader. A quorum and its disks are mostly faster. */
    private static final long PATIENCE = Time.SECOND;

    final CompletableFuture<Status> ended = new CompletableFuture<>();
    /** Completes when the whole request is written to a connection that is ready. */
    final CompletableFuture<@Nullable Void> written = new CompletableFuture<>();
    /** The headers and trailers of the reply. Read it only after the end. */
    final Metadata metadata = new Metadata();

    private final Routes routes;
    private final Routes.Node node;
    private final ClientCall<?, R> call;
    private final long began = System.nanoTime();
    private volatile long sentAt;
    private volatile boolean sent;
    private @Nullable R reply;

    <Q> Attempt(Routes routes, Routes.Node node, MethodDescriptor<Q, R> method, Q request, Metadata headers, long timeout) {
        this.routes = routes;
        this.node = node;
        CallOptions options = CallOptions.DEFAULT.withDeadlineAfter(timeout, TimeUnit.NANOSECONDS);
        if (node.cluster() != null) {
            options = options.withCallCredentials(FirstConnection.ONLY);
        }
        ClientCall<Q, R> started = node.channel().newCall(method, options.withStreamTracerFactory(new Watcher()));
        call = started;
        started.start(new Listener(), headers);
        started.request(1);
        started.sendMessage(request);
        started.halfClose();
    }

    /** Waits for the end. The server may hold the call for {@code wait}. An interrupt cancels it, and the flag stays. */
    Status await(long wait) {
        long connectBy = began + node.connectTimeout();
        while (true) {
            try {
                return ended.get(Routes.ASK_EVERY, TimeUnit.NANOSECONDS);
            } catch (TimeoutException slow) {
                if (!sent && Time.isOver(connectBy)) {
                    return cancel("no connection within " + Time.text(Duration.ofNanos(node.connectTimeout())));
                }
                if (sent) {
                    node.liveness().watch(routes, node);
                }
                if (sent && Time.isOver(sentAt + wait + PATIENCE)) {
                    routes.doubt(node);
                }
            } catch (InterruptedException interrupted) {
                Thread.currentThread().interrupt();
                return cancel("the thread was interrupted");
            } catch (ExecutionException impossible) {
                throw new IllegalStateException(impossible);
            }
        }
    }

    private Status cancel(String why) {
        call.cancel(why, null);
        return ended.join();
    }

    /** Whether the request may have left this process. Once the attempt has ended, "no" is certain. */
    boolean wasSent() {
        return sent;
    }

    /** When the request left at the earliest. The time that it took to connect is no part of a lease. */
    long sentAt() {
        return sentAt;
    }

    /** The reply, if the attempt has ended well. */
    @Nullable R reply() {
        return ended.join().isOk() ? reply : null;
    }

    /** Why the attempt failed, with the node's address and the deepest cause. */
    String failure() {
        Status status = ended.join();
        Throwable cause = status.getCause();
        while (cause != null && cause.getCause() != null) {
            cause = cause.getCause();
        }
        // Netty puts a dump of its pipeline into later lines.
        String text = Objects.toString(status.getDescription(), "the call ended with " + status.getCode()).split("\n", 2)[0];
        return node.address() + ": " + text
                + (cause == null ? "" : ": " + Objects.toString(cause.getMessage(), cause.toString()));
    }

    /** gRPC creates a stream only on a connection that is ready, and before it writes any of the request. */
    private final class Watcher extends ClientStreamTracer.Factory {
        @Override
        public ClientStreamTracer newClientStreamTracer(ClientStreamTracer.StreamInfo info, Metadata headers) {
            return new ClientStreamTracer() {
                @Override
                public void streamCreated(Attributes transport, Metadata headers) {
                    sentAt = System.nanoTime();
                    sent = true;
                }

                @Override
                public void outboundMessageSent(int number, long wireSize, long uncompressedSize) {
                    written.complete(null);
                }
            };
        }
    }

    private final class Listener extends ClientCall.Listener<R> {
        @Override
        public void onHeaders(Metadata headers) {
            metadata.merge(headers);
        }

        @Override
        public void onMessage(R message) {
            reply = message;
        }

        @Override
        public void onClose(Status status, Metadata trailers) {
            metadata.merge(trailers);
            if (status.isOk() || !metadata.keys().isEmpty()) {
                node.liveness().heard();
            }
            ended.complete(status);
        }
    }
}
