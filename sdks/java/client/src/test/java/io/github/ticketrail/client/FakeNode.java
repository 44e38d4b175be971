package io.github.ticketrail.client;

import com.google.protobuf.ByteString;
import com.google.protobuf.CodedOutputStream;
import com.google.protobuf.MessageLite;
import io.grpc.HandlerRegistry;
import io.grpc.Metadata;
import io.grpc.MethodDescriptor;
import io.grpc.Server;
import io.grpc.ServerCall;
import io.grpc.ServerMethodDefinition;
import io.grpc.Status;
import io.grpc.StatusRuntimeException;
import io.grpc.netty.NettyServerBuilder;
import java.io.ByteArrayInputStream;
import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.io.InputStream;
import java.io.UncheckedIOException;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.ServerSocket;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CopyOnWriteArrayList;

/** A node that answers as a test says, for what a healthy server of this version never does. */
final class FakeNode implements AutoCloseable {
    /** Returns the reply, or null to stay silent. */
    interface Answer {
        MessageLite to(byte[] request) throws IOException;
    }

    /** Refuses a request by throwing. */
    interface Guard {
        void check(Request request) throws IOException;
    }

    record Request(String method, Metadata headers) {}

    private static final MethodDescriptor.Marshaller<byte[]> BYTES = new MethodDescriptor.Marshaller<>() {
        @Override
        public InputStream stream(byte[] bytes) {
            return new ByteArrayInputStream(bytes);
        }

        @Override
        public byte[] parse(InputStream bytes) {
            try {
                return bytes.readAllBytes();
            } catch (IOException error) {
                throw new UncheckedIOException(error);
            }
        }
    };

    private final Map<String, Answer> answers = new ConcurrentHashMap<>();
    private final Server server;
    final TicketrailClient client;
    final String address;
    final List<Request> requests = new CopyOnWriteArrayList<>();
    /** The metadata of all replies and refusals. */
    volatile Map<String, String> replyMetadata = Map.of();
    volatile Guard guard = request -> {};

    FakeNode() {
        this(0);
    }

    FakeNode(int port) {
        HandlerRegistry registry = new HandlerRegistry() {
            @Override
            public ServerMethodDefinition<?, ?> lookupMethod(String name, String authority) {
                var method = MethodDescriptor.newBuilder(BYTES, BYTES).setType(MethodDescriptor.MethodType.UNARY)
                        .setFullMethodName(name);
                return ServerMethodDefinition.create(method.build(), (call, headers) -> listen(call, headers));
            }
        };
        try {
            server = NettyServerBuilder.forAddress(new InetSocketAddress(InetAddress.ofLiteral("127.0.0.1"), port))
                    .fallbackHandlerRegistry(registry)
                    .build().start();
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
        address = "127.0.0.1:" + server.getPort();
        client = TicketrailClient.builder().environment(Map.of()).addresses(address).build();
    }

    void on(String method, Answer answer) {
        answers.put(method, answer);
    }

    private ServerCall.Listener<byte[]> listen(ServerCall<byte[], byte[]> call, Metadata headers) {
        Request head = new Request(call.getMethodDescriptor().getBareMethodName(), headers);
        requests.add(head);
        call.request(1);
        return new ServerCall.Listener<>() {
            @Override
            public void onMessage(byte[] request) {
                try {
                    guard.check(head);
                    MessageLite reply = answers.get(call.getMethodDescriptor().getBareMethodName()).to(request);
                    if (reply != null) {
                        call.sendHeaders(withReplyMetadata(new Metadata()));
                        call.sendMessage(reply.toByteArray());
                        call.close(Status.OK, new Metadata());
                    }
                } catch (StatusRuntimeException error) {
                    Metadata trailers = Objects.requireNonNullElseGet(error.getTrailers(), Metadata::new);
                    call.close(error.getStatus(), withReplyMetadata(trailers));
                } catch (IOException error) {
                    throw new UncheckedIOException(error);
                }
            }
        };
    }

    private Metadata withReplyMetadata(Metadata metadata) {
        replyMetadata.forEach((name, value) -> metadata.put(Metadata.Key.of(name, Metadata.ASCII_STRING_MARSHALLER), value));
        return metadata;
    }

    /** Stops the server, and waits until its port is free. */
    void kill() throws InterruptedException {
        var listening = server.getListenSockets().getFirst();
        server.shutdownNow().awaitTermination();
        // The JDK closes the socket only when its selector next wakes up.
        Poll.until("a free port", () -> {
            try (var socket = new ServerSocket()) {
                socket.bind(listening);
                return true;
            } catch (IOException _) {
                return false;
            }
        });
    }

    /** An error with google.rpc.ErrorInfo. */
    static StatusRuntimeException refusal(Status status, String reason) throws IOException {
        ByteString info = field(1, ByteString.copyFromUtf8(reason)).concat(field(2, ByteString.copyFromUtf8("ticketrail")));
        ByteString any = field(1, ByteString.copyFromUtf8("type.googleapis.com/google.rpc.ErrorInfo")).concat(field(2, info));
        Metadata trailers = new Metadata();
        trailers.put(Metadata.Key.of("grpc-status-details-bin", Metadata.BINARY_BYTE_MARSHALLER), field(3, any).toByteArray());
        return status.asRuntimeException(trailers);
    }

    private static ByteString field(int number, ByteString value) throws IOException {
        ByteArrayOutputStream bytes = new ByteArrayOutputStream();
        CodedOutputStream output = CodedOutputStream.newInstance(bytes);
        output.writeBytes(number, value);
        output.flush();
        return ByteString.copyFrom(bytes.toByteArray());
    }

    @Override
    public void close() {
        client.close();
        server.shutdownNow();
    }
}
