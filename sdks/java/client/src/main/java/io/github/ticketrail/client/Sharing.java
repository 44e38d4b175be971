package io.github.ticketrail.client;

import com.google.protobuf.MessageLite;
import io.github.ticketrail.client.Exchange.Tries;
import io.github.ticketrail.client.Gatherings.Outcome;
import io.github.ticketrail.v1.CommitRequest;
import io.github.ticketrail.v1.CommitResponse;
import io.github.ticketrail.v1.EnqueueRequest;
import io.github.ticketrail.v1.EnqueueResponse;
import io.github.ticketrail.v1.EnqueueResult;
import io.github.ticketrail.v1.ItemError;
import io.github.ticketrail.v1.PublishRequest;
import io.github.ticketrail.v1.PublishResponse;
import io.github.ticketrail.v1.PublishResult;
import io.github.ticketrail.v1.SagaPart;
import io.github.ticketrail.v1.SagaPartResult;
import io.github.ticketrail.v1.StartSagaRequest;
import io.github.ticketrail.v1.StartSagaResponse;
import io.grpc.Status;
import java.time.Duration;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.function.Function;
import java.util.function.Predicate;
import java.util.stream.Stream;

/**
 * Shared calls: concurrent sends to one queue go in one request. So do events of one topic, and starts of one definition. The
 * rules are in docs/reference/sdks.md, "Shared calls". An item is the request with which it would go alone.
 */
final class Sharing {
    /** The longest time for which items gather. */
    static final long LONGEST_WAIT = 10 * Time.MILLISECOND;
    private static final int MOST = 100;
    /** The server's limit. */
    private static final int MOST_EVENTS = 15;

    private final Calls calls;
    private final ExecutorService threads = Executors.newCachedThreadPool(Threads.shared("ticketrail-shared-call"));
    private final Gatherings<EnqueueRequest, EnqueueResult> messages;
    private final Gatherings<PublishRequest, PublishResult> events;
    private final Gatherings<StartSagaRequest, StartSagaResponse> starts;

    Sharing(Routes routes, Calls calls, long longestWait) {
        this.calls = calls;
        var common = new Gatherings.Common(routes, threads, calls.timeout, longestWait);
        messages = new Gatherings<>(common, MOST, calls::enqueueOne, this::enqueueAll);
        events = new Gatherings<>(common, MOST_EVENTS, calls::publishOne, this::publishAll);
        starts = new Gatherings<>(common, MOST, calls::startOne, this::startAll);
    }

    EnqueueResult enqueue(EnqueueRequest item) {
        return messages.send(item.getQueue(), item);
    }

    PublishResult publish(PublishRequest item) {
        return events.send(item.getTopic(), item);
    }

    StartSagaResponse start(StartSagaRequest item) {
        return starts.send(item.getSaga().getDefinition(), item);
    }

    /** Ends the items that gather, and cancels the shared calls in flight. */
    void close() {
        threads.shutdownNow();
    }

    private List<Outcome<EnqueueResult>> enqueueAll(List<EnqueueRequest> items, Tries tries) {
        EnqueueRequest.Builder request = items.get(0).toBuilder().clearMessages();
        items.forEach(item -> request.addMessages(item.getMessages(0)));
        return call(calls.enqueuing(request.build()), items.size(), tries,
                reply -> settlesDoubt(reply.hasPosition(), reply.getResultsList().stream().map(EnqueueResult::getError)),
                EnqueueResponse::getResultsList,
                result -> result.hasEnqueued() ? Outcome.answered(result) : failed(result.hasError(), result.getError()));
    }

    private List<Outcome<PublishResult>> publishAll(List<PublishRequest> items, Tries tries) {
        PublishRequest.Builder request = items.get(0).toBuilder().clearEvents();
        items.forEach(item -> request.addEvents(item.getEvents(0)));
        return call(calls.publishing(request.build()), items.size(), tries,
                reply -> settlesDoubt(reply.hasPosition(), reply.getResultsList().stream().map(PublishResult::getError)),
                PublishResponse::getResultsList,
                result -> result.hasPublished() ? Outcome.answered(result) : failed(result.hasError(), result.getError()));
    }

    /** StartSaga takes only one, so starts go in a commit whose parts stand alone. */
    private List<Outcome<StartSagaResponse>> startAll(List<StartSagaRequest> items, Tries tries) {
        CommitRequest.Builder request =
                CommitRequest.newBuilder().setNamespace(items.get(0).getSaga().getNamespace()).setAllOrNothing(false);
        items.forEach(item -> request.addSaga(SagaPart.newBuilder().setStart(item)));
        return call(calls.committing(request.build()), items.size(), tries,
                reply -> settlesDoubt(reply.hasPosition(), reply.getSagaList().stream().map(SagaPartResult::getError)),
                CommitResponse::getSagaList,
                part -> part.hasStarted() ? Outcome.answered(part.getStarted()) : failed(part.hasError(), part.getError()));
    }

    private static <A> Outcome<A> failed(boolean isRefused, ItemError error) {
        return isRefused ? Outcome.noEffect(error.getMessage(), null)
                : Outcome.unknown("expected the result of an item or its refusal, but got neither");
    }

    /** Makes one attempt, and repeats it only while its outcome is unknown. Returns an outcome for each of {@code count} items. */
    private <Q extends MessageLite, R, T, A> List<Outcome<A>> call(Exchange<Q, R> exchange, int count, Tries tries,
            Predicate<R> settlesDoubt, Function<R, List<T>> results, Function<T, Outcome<A>> read) {
        exchange.sharedBy(count).givingUpAt(setback -> !exchange.isInDoubt())
                .withOneItem(reply -> exchange.isInDoubt() && !settlesDoubt.test(reply) ? noRoom() : null);
        Outcome<A> ofAll;
        try {
            List<T> all = results.apply(exchange.resume(calls.timeout, tries));
            if (all.size() == count) {
                return all.stream().map(read).toList();
            }
            ofAll = Outcome.unknown("expected " + count + " results, but got " + all.size());
        } catch (TicketrailException error) {
            String text = error.getMessage();
            // What is invalid now was invalid in each earlier attempt too.
            boolean isUnknown = exchange.isInDoubt() && !error.reason().equals("INVALID");
            Exchange.Setback setback = exchange.setback();
            // Some of the items may have room, so each goes alone.
            boolean isFull = setback != null && setback.is(Refusal::isAboutRoom);
            ofAll = isUnknown ? Outcome.unknown(text) : Outcome.noEffect(text, isFull ? null : setback);
        } catch (RuntimeException error) {
            ofAll = Outcome.unknown(error.toString());
        }
        return Collections.nCopies(count, ofAll);
    }

    /**
     * The server keeps no outcome of a request without effect. So an earlier attempt that is on its way could still find room. The
     * error of an accepted item is empty.
     */
    private static boolean settlesDoubt(boolean hasPosition, Stream<ItemError> errors) {
        List<ItemError> all = errors.toList();
        return hasPosition && (all.contains(ItemError.getDefaultInstance()) || all.stream().noneMatch(ItemError::hasRetryAfter));
    }

    private static Exchange.RefusedItem noRoom() {
        Refusal full = new Refusal(Status.Code.RESOURCE_EXHAUSTED, "QUEUE_FULL", "the queue is full", Map.of(), Duration.ZERO);
        return new Exchange.RefusedItem(full, false);
    }
}
