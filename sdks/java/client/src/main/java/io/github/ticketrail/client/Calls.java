package io.github.ticketrail.client;

import com.google.protobuf.Empty;
import com.google.protobuf.InvalidProtocolBufferException;
import com.google.protobuf.MessageLite;
import com.google.protobuf.Parser;
import io.github.ticketrail.client.internal.Hosting;
import io.github.ticketrail.v1.CancelRequest;
import io.github.ticketrail.v1.CancelResponse;
import io.github.ticketrail.v1.CancelResult;
import io.github.ticketrail.v1.CancelSagaRequest;
import io.github.ticketrail.v1.CancelSagaResponse;
import io.github.ticketrail.v1.CommitRequest;
import io.github.ticketrail.v1.CommitResponse;
import io.github.ticketrail.v1.CompleteStepRequest;
import io.github.ticketrail.v1.CompleteStepResponse;
import io.github.ticketrail.v1.EnqueueRequest;
import io.github.ticketrail.v1.EnqueueResponse;
import io.github.ticketrail.v1.EnqueueResult;
import io.github.ticketrail.v1.ExtendRequest;
import io.github.ticketrail.v1.ExtendResponse;
import io.github.ticketrail.v1.Extension;
import io.github.ticketrail.v1.GetClusterRequest;
import io.github.ticketrail.v1.GetClusterResponse;
import io.github.ticketrail.v1.GetQueueRequest;
import io.github.ticketrail.v1.GetQueueResponse;
import io.github.ticketrail.v1.GetRequest;
import io.github.ticketrail.v1.GetResponse;
import io.github.ticketrail.v1.GetSagaRequest;
import io.github.ticketrail.v1.GetSagaResponse;
import io.github.ticketrail.v1.ItemError;
import io.github.ticketrail.v1.PublishRequest;
import io.github.ticketrail.v1.PublishResponse;
import io.github.ticketrail.v1.PublishResult;
import io.github.ticketrail.v1.ReceiveRequest;
import io.github.ticketrail.v1.ReceiveResponse;
import io.github.ticketrail.v1.RequestId;
import io.github.ticketrail.v1.RescheduleRequest;
import io.github.ticketrail.v1.RescheduleResponse;
import io.github.ticketrail.v1.SagaKey;
import io.github.ticketrail.v1.SettleRequest;
import io.github.ticketrail.v1.SettleResponse;
import io.github.ticketrail.v1.Settlement;
import io.github.ticketrail.v1.StartSagaRequest;
import io.github.ticketrail.v1.StartSagaResponse;
import io.grpc.MethodDescriptor;
import io.grpc.Status;
import java.io.ByteArrayInputStream;
import java.io.InputStream;
import java.time.Duration;
import java.util.List;
import java.util.Optional;
import java.util.function.Consumer;
import java.util.function.Function;
import java.util.function.LongFunction;
import java.util.function.Supplier;
import org.jspecify.annotations.Nullable;

/** The calls of the API that the SDK makes, each with its retries. */
final class Calls {
    /** Only the metadata of its reply is read. */
    static final MethodDescriptor<Empty, Empty> HEALTH =
            MethodDescriptor.newBuilder(new Marshaller<>(Empty::parser), new Marshaller<>(Empty::parser))
                    .setType(MethodDescriptor.MethodType.UNARY)
                    .setFullMethodName("grpc.health.v1.Health/Check")
                    .build();
    static final MethodDescriptor<GetClusterRequest, GetClusterResponse> GET_CLUSTER =
            method("ClusterService/GetCluster", GetClusterRequest::parser, GetClusterResponse::parser);
    private static final MethodDescriptor<EnqueueRequest, EnqueueResponse> ENQUEUE =
            method("QueueService/Enqueue", EnqueueRequest::parser, EnqueueResponse::parser);
    private static final MethodDescriptor<ReceiveRequest, ReceiveResponse> RECEIVE =
            method("QueueService/Receive", ReceiveRequest::parser, ReceiveResponse::parser);
    private static final MethodDescriptor<SettleRequest, SettleResponse> SETTLE =
            method("QueueService/Settle", SettleRequest::parser, SettleResponse::parser);
    private static final MethodDescriptor<ExtendRequest, ExtendResponse> EXTEND =
            method("QueueService/Extend", ExtendRequest::parser, ExtendResponse::parser);
    private static final MethodDescriptor<GetRequest, GetResponse> GET =
            method("QueueService/Get", GetRequest::parser, GetResponse::parser);
    private static final MethodDescriptor<CancelRequest, CancelResponse> CANCEL_MESSAGE =
            method("QueueService/Cancel", CancelRequest::parser, CancelResponse::parser);
    private static final MethodDescriptor<RescheduleRequest, RescheduleResponse> RESCHEDULE =
            method("QueueService/Reschedule", RescheduleRequest::parser, RescheduleResponse::parser);
    private static final MethodDescriptor<GetQueueRequest, GetQueueResponse> GET_QUEUE =
            method("AdminService/GetQueue", GetQueueRequest::parser, GetQueueResponse::parser);
    private static final MethodDescriptor<CommitRequest, CommitResponse> COMMIT =
            method("CommitService/Commit", CommitRequest::parser, CommitResponse::parser);
    private static final MethodDescriptor<PublishRequest, PublishResponse> PUBLISH =
            method("TopicService/Publish", PublishRequest::parser, PublishResponse::parser);
    private static final MethodDescriptor<StartSagaRequest, StartSagaResponse> START =
            method("SagaService/StartSaga", StartSagaRequest::parser, StartSagaResponse::parser);
    private static final MethodDescriptor<CompleteStepRequest, CompleteStepResponse> COMPLETE =
            method("SagaService/CompleteStep", CompleteStepRequest::parser, CompleteStepResponse::parser);
    private static final MethodDescriptor<CancelSagaRequest, CancelSagaResponse> CANCEL =
            method("SagaService/CancelSaga", CancelSagaRequest::parser, CancelSagaResponse::parser);
    private static final MethodDescriptor<GetSagaRequest, GetSagaResponse> GET_SAGA =
            method("SagaService/GetSaga", GetSagaRequest::parser, GetSagaResponse::parser);

    /** The longest time for which the server is asked to hold a read. Proxies cut calls that are silent for a minute. */
    private static final long MAX_HOLD = 30 * Time.SECOND;

    final Routes routes;
    final long timeout;

    Calls(Routes routes, Duration timeout) {
        this.routes = routes;
        this.timeout = timeout.toNanos();
    }

    List<EnqueueResult> enqueue(EnqueueRequest request) {
        return enqueuing(request).run(timeout, 0).getResultsList();
    }

    EnqueueResult enqueueOne(EnqueueRequest request, Exchange.Tries earlier, Consumer<Exchange.Setback> listener) {
        return enqueuing(request)
                .withOneItem(
                        reply -> refused(reply.getResults(0).hasError(), reply.getResults(0).getError(), reply.hasPosition()))
                .whenSetBack(listener)
                .resume(timeout, earlier)
                .getResults(0);
    }

    Exchange<EnqueueRequest, EnqueueResponse> enqueuing(EnqueueRequest request) {
        return new Exchange<>(routes, ENQUEUE, (id, wait) -> request.toBuilder().setRequestId(id).build());
    }

    PublishResult publishOne(PublishRequest request, Exchange.Tries earlier, Consumer<Exchange.Setback> listener) {
        return publishing(request)
                .withOneItem(
                        reply -> refused(reply.getResults(0).hasError(), reply.getResults(0).getError(), reply.hasPosition()))
                .whenSetBack(listener)
                .resume(timeout, earlier)
                .getResults(0);
    }

    Exchange<PublishRequest, PublishResponse> publishing(PublishRequest request) {
        return new Exchange<>(routes, PUBLISH, (id, wait) -> request.toBuilder().setRequestId(id).build());
    }

    private static Exchange.@Nullable RefusedItem refused(boolean isRefused, ItemError error, boolean logged) {
        return isRefused ? new Exchange.RefusedItem(Refusal.of(error), logged) : null;
    }

    boolean isClosed() {
        return routes.isClosed();
    }

    List<String> addresses() {
        return routes.addresses();
    }

    Exchange<ReceiveRequest, ReceiveResponse> receiving(ReceiveRequest request) {
        return new Exchange<>(routes, RECEIVE,
                (id, wait) -> request.toBuilder().setRequestId(id).setWait(Wire.duration(Duration.ofNanos(wait))).build())
                .ofWorker();
    }

    Exchange<SettleRequest, SettleResponse> settling(List<Settlement> settlements) {
        return new Exchange<>(routes, SETTLE,
                (id, wait) -> SettleRequest.newBuilder().setRequestId(id).addAllSettlements(settlements).build())
                .ofWorker();
    }

    Exchange<ExtendRequest, ExtendResponse> extending(List<Extension> extensions) {
        return new Exchange<>(routes, EXTEND,
                (id, wait) -> ExtendRequest.newBuilder().setRequestId(id).addAllExtensions(extensions).build())
                .ofWorker();
    }

    GetResponse getMessage(GetRequest request, long hold) {
        return new Exchange<>(routes, GET, (id, wait) ->
                wait < Time.MILLISECOND ? request : request.toBuilder().setWait(Wire.duration(Duration.ofNanos(wait))).build())
                .run(timeout, hold);
    }

    CancelResult cancelOne(CancelRequest request) {
        return new Exchange<>(routes, CANCEL_MESSAGE, (id, wait) -> request.toBuilder().setRequestId(id).build())
                .withOneItem(
                        reply -> refused(reply.getResults(0).hasError(), reply.getResults(0).getError(), reply.hasPosition()))
                .run(timeout, 0)
                .getResults(0);
    }

    void rescheduleOne(RescheduleRequest request) {
        new Exchange<>(routes, RESCHEDULE, (id, wait) -> request.toBuilder().setRequestId(id).build())
                .withOneItem(
                        reply -> refused(reply.getResults(0).hasError(), reply.getResults(0).getError(), reply.hasPosition()))
                .run(timeout, 0);
    }

    GetQueueResponse getQueue(GetQueueRequest request) {
        return call(GET_QUEUE, id -> request);
    }

    /** A call that the server does not hold, and whose reply has no items. */
    <Q extends MessageLite, R> R call(MethodDescriptor<Q, R> method, Function<RequestId, Q> request) {
        return new Exchange<>(routes, method, (id, wait) -> request.apply(id)).run(timeout, 0);
    }

    CommitResponse commit(CommitRequest request) {
        return committing(request).run(timeout, 0);
    }

    Exchange<CommitRequest, CommitResponse> committing(CommitRequest request) {
        return new Exchange<>(routes, COMMIT, (id, wait) -> request.toBuilder().setRequestId(id).build());
    }

    StartSagaResponse startOne(StartSagaRequest request, Exchange.Tries earlier, Consumer<Exchange.Setback> listener) {
        return new Exchange<>(routes, START, (id, wait) -> request.toBuilder().setRequestId(id).build())
                .whenSetBack(listener)
                .resume(timeout, earlier);
    }

    CompleteStepResponse complete(CompleteStepRequest request) {
        return call(COMPLETE, id -> request.toBuilder().setRequestId(id).build());
    }

    CancelSagaResponse cancel(CancelSagaRequest request) {
        return call(CANCEL, id -> request.toBuilder().setRequestId(id).build());
    }

    GetSagaResponse getSaga(SagaKey key, long hold) {
        return new Exchange<>(routes, GET_SAGA, (id, wait) -> {
            GetSagaRequest.Builder request = GetSagaRequest.newBuilder().setSaga(key).setWithPayloads(true);
            return (wait < Time.MILLISECOND ? request : request.setWait(Wire.duration(Duration.ofNanos(wait)))).build();
        }).run(timeout, hold);
    }

    /** Calls {@code read} with the time for which the server may hold it, until it finds something or the time is over. */
    static <T> Optional<T> await(Duration timeout, LongFunction<Optional<T>> read) {
        Optional.ofNullable(Hosting.BEFORE_AWAIT.get()).ifPresent(Runnable::run);
        long until = System.nanoTime() + Time.nanos(timeout);
        Optional<T> found;
        do {
            found = read.apply(Math.min(Time.left(until), MAX_HOLD));
        } while (found.isEmpty() && !Time.isOver(until));
        return found;
    }

    void ping(Duration within) {
        var exchange = new Exchange<>(routes, GET_CLUSTER, (id, wait) -> GetClusterRequest.getDefaultInstance());
        if (exchange.run(Time.nanos(within), 0).getLeaderId() == 0) {
            routes.leave(routes.current());
            throw new UnavailableException(
                    "expected a cluster with a leader, but the node that answered knows none", "NO_QUORUM");
        }
    }

    static <Q extends MessageLite, R extends MessageLite> MethodDescriptor<Q, R> method(
            String name, Supplier<Parser<Q>> requests, Supplier<Parser<R>> replies) {
        return MethodDescriptor.newBuilder(new Marshaller<>(requests), new Marshaller<>(replies))
                .setType(MethodDescriptor.MethodType.UNARY)
                .setFullMethodName("ticketrail.v1." + name)
                .setSafe(name.contains("/Get") || name.contains("/List"))
                .build();
    }

    /** The parser is fetched late, so that a program loads only the classes of the calls that it makes. */
    private record Marshaller<T extends MessageLite>(Supplier<Parser<T>> parser) implements MethodDescriptor.Marshaller<T> {
        @Override
        public InputStream stream(T message) {
            return new ByteArrayInputStream(message.toByteArray());
        }

        @Override
        public T parse(InputStream bytes) {
            try {
                return parser.get().parseFrom(bytes);
            } catch (InvalidProtocolBufferException error) {
                throw Status.INTERNAL.withDescription("the reply cannot be decoded").withCause(error).asRuntimeException();
            }
        }
    }
}
