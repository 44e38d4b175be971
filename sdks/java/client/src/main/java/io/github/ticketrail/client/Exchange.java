package io.github.ticketrail.client;

import com.google.protobuf.ByteString;
import com.google.protobuf.MessageLite;
import io.github.ticketrail.v1.ReceiveRequest;
import io.github.ticketrail.v1.RequestId;
import io.grpc.Metadata;
import io.grpc.MethodDescriptor;
import io.grpc.Status;
import java.security.SecureRandom;
import java.util.Map;
import java.util.concurrent.ThreadLocalRandom;
import java.util.function.Consumer;
import java.util.function.Function;
import java.util.function.Predicate;
import org.jspecify.annotations.Nullable;

/** One request over all its attempts. It can be run again after it gave up, and then keeps its request id. */
final class Exchange<Q extends MessageLite, R> {
    private static final long ATTEMPT = 5 * Time.SECOND;
    private static final long BACKOFF = 25 * Time.MILLISECOND;
    /** An attempt with less time than this is not begun: it could only put the call in doubt. */
    private static final long LAST_CHANCE = 100 * Time.MILLISECOND;
    private static final SecureRandom RANDOM = new SecureRandom();
    private static final Metadata.Key<String> SHARED = Metadata.Key.of("ticketrail-shared", Metadata.ASCII_STRING_MARSHALLER);

    /** Makes the request of an attempt. All but the id and the wait must be the same each time: the server hashes it. */
    interface Maker<Q> {
        Q make(RequestId id, long wait);
    }

    /** The only item of a reply is refused. {@code logged}: by the state machine, which has looked up the request id. */
    record RefusedItem(Refusal refusal, boolean logged) {}

    /** An attempt has failed, for a reason that may pass. {@code refusal} is null if no server gave one. */
    record Setback(@Nullable Refusal refusal, String text) {
        boolean is(Predicate<Refusal> kind) {
            return refusal != null && kind.test(refusal);
        }
    }

    /** When a call began, how many of its attempts have failed without effect, and the last refusal and failure of those. */
    record Tries(long began, int failed, @Nullable Refusal refusal, String last) {
        static Tries none(long began) {
            return new Tries(began, 0, null, "nothing was sent");
        }

        Tries and(Setback setback) {
            return new Tries(began, failed + 1, setback.refusal == null ? refusal : setback.refusal, setback.text);
        }
    }

    private final Routes main;
    private final MethodDescriptor<Q, R> method;
    private final Maker<Q> maker;
    private Function<R, @Nullable RefusedItem> item = reply -> null;
    private @Nullable Runnable onSent;
    private ByteString token = newToken();
    private boolean repeat;
    private long sentAt;
    private boolean isOfWorker;
    private @Nullable Admission admission;
    private int sharedItems;
    private Predicate<Setback> givesUp = any -> false;
    private Consumer<Setback> onSetback = any -> {};
    private boolean isRefusedForGood;
    private @Nullable Setback setback;
    private volatile boolean hasFailed;

    Exchange(Routes routes, MethodDescriptor<Q, R> method, Maker<Q> maker) {
        main = routes;
        this.method = method;
        this.maker = maker;
    }

    /** Treats the refusal of the request's only item as that of the call. */
    Exchange<Q, R> withOneItem(Function<R, @Nullable RefusedItem> item) {
        this.item = item;
        return this;
    }

    /** The server gives a reason, so a refusal without one is a proxy's. A worker must outlast it. */
    Exchange<Q, R> ofWorker() {
        isOfWorker = true;
        return this;
    }

    /** Marks a worker's receive. Its other calls are about leases, so the server has let it in before. */
    Exchange<Q, R> under(Admission admission) {
        this.admission = admission;
        return this;
    }

    /** Tells the server that the request stands for so many calls, which a quota counts. */
    Exchange<Q, R> sharedBy(int items) {
        sharedItems = items;
        return this;
    }

    /** Does not retry after such a setback. */
    Exchange<Q, R> givingUpAt(Predicate<Setback> kind) {
        givesUp = kind;
        return this;
    }

    /** Reports each setback, before the wait for the next attempt. */
    Exchange<Q, R> whenSetBack(Consumer<Setback> listener) {
        onSetback = listener;
        return this;
    }

    /** Runs {@code action}, which must not block, whenever an attempt has written its request to a connection. */
    Exchange<Q, R> whenSent(Runnable action) {
        onSent = action;
        return this;
    }

    /** Whether an attempt has failed. */
    boolean hasFailed() {
        return hasFailed;
    }

    /** Whether an attempt may have taken effect, and its answer did not arrive. */
    boolean isInDoubt() {
        return repeat;
    }

    /** The failure that would have been retried but for {@link #givingUpAt}. */
    @Nullable Setback setback() {
        return setback;
    }

    /** Whether an attempt was refused for a reason that does not pass. An earlier one may still be in doubt. */
    boolean isRefusedForGood() {
        return isRefusedForGood;
    }

    /** When the attempt that was answered was sent. */
    long sentAt() {
        return sentAt;
    }

    /** Tries for {@code timeout}, plus the time for which the server may hold the call. */
    R run(long timeout, long wait) {
        if (wait == 0) {
            return run(main, timeout, 0);
        }
        Lanes.Lane lane = main.lanes.enter();
        try {
            return run(lane.routes, timeout, wait);
        } finally {
            main.lanes.leave(lane);
        }
    }

    /** Tries for what is left of {@code timeout}. */
    R resume(long timeout, Tries earlier) {
        return run(main, timeout, 0, earlier);
    }

    private R run(Routes routes, long timeout, long wait) {
        // A program's first call loads gRPC here, which must not use up a short deadline.
        routes.current();
        return run(routes, timeout, wait, Tries.none(System.nanoTime()));
    }

    @SuppressWarnings("FutureReturnValueIgnored") // onSent only notifies, and the attempt does not depend on it.
    private R run(Routes routes, long timeout, long wait, Tries earlier) {
        long began = earlier.began;
        long deadline = began + timeout + wait;
        boolean inDoubt = false;
        Refusal refusal = earlier.refusal;
        String last = earlier.last;
        for (int failed = earlier.failed + 1; !Thread.currentThread().isInterrupted(); failed++) {
            long hold = failed == 1 ? wait : Time.left(began + wait);
            long limit = Math.min(Time.left(deadline), ATTEMPT + hold);
            Q request = maker.make(RequestId.newBuilder().setToken(token).setRepeat(repeat).build(), hold);
            if (!repeat) {
                checkSize(request);
            }
            Routes.Node node = routes.current();
            Renewable.Version<String> bearer = routes.tokens.choose();
            Metadata headers = routes.headers(node, bearer.value());
            if (sharedItems > 0) {
                headers.put(SHARED, Integer.toString(sharedItems));
            }
            Attempt<R> attempt = new Attempt<>(routes, node, method, request, headers, limit);
            if (onSent != null) {
                attempt.written.thenRun(onSent);
            }
            Status status = attempt.await(hold);
            R reply = attempt.reply();
            Refusal said;
            if (reply != null) {
                routes.follow(node, attempt.metadata);
                routes.tokens.onAccepted(bearer);
                RefusedItem refused = item.apply(reply);
                if (refused == null) {
                    sentAt = attempt.sentAt();
                    return reply;
                }
                said = refused.refusal;
                inDoubt &= !refused.logged;
                repeat &= !refused.logged;
            } else {
                said = attempt.wasSent() ? refusal(request, status, attempt.metadata) : null;
                routes.tokens.onFailed(bearer, attempt.metadata);
                reroute(routes, node, attempt, said, limit - hold);
            }
            hasFailed = true;
            if (said == null) {
                last = attempt.failure();
                inDoubt |= attempt.wasSent() && !method.isSafe();
                repeat |= inDoubt;
            } else {
                // Other credentials may yet come, so the call has not been refused.
                boolean mayRenew = said.isAboutCredentials() && (routes.renewTls(node) || renewToken(bearer, said, deadline));
                refusal = mayRenew ? null : said;
                last = said.text();
                if (!said.passes() && !mayRenew) {
                    isRefusedForGood = true;
                    throw failure(main, said, inDoubt && said.leavesDoubt(), last, began);
                }
                // The server may have stored the refusal as the outcome of this id.
                token = repeat ? token : newToken();
            }
            Setback latest = new Setback(said, last);
            onSetback.accept(latest);
            setback = givesUp.test(latest) ? latest : null;
            long pause = pause(failed, said);
            if (setback != null || pause + lastChance(timeout) >= Time.left(deadline)) {
                throw failure(main, refusal, inDoubt, last, began);
            }
            if (failed > 5 && (said == null || said.isNotServing())) {
                routes.warn(last);
            }
            Time.sleep(pause);
        }
        throw failure(main, null, inDoubt, "the thread was interrupted; " + last, began);
    }

    /** Waits for a renewal of a token that was refused. Returns whether to try again. */
    private boolean renewToken(Renewable.Version<String> bearer, Refusal said, long deadline) {
        Tokens tokens = main.tokens;
        boolean isLate = isOfWorker && tokens.isLate(said.reason());
        if (isLate && admission == null) {
            tokens.onLeaseRefused(bearer);
        }
        boolean mayPass = tokens.onRefused(bearer, said, Math.min(ATTEMPT, Time.left(deadline)));
        if (admission != null) {
            return (tokens.canChange() && admission.outlasts(said, bearer, tokens.isLatest(bearer))) || mayPass;
        }
        return mayPass || isLate;
    }

    private @Nullable Refusal refusal(Q request, Status status, Metadata trailers) {
        Refusal said = Refusal.of(status, trailers);
        // Of a read or a receive, it is the reply that can be too large.
        if (said == null && !method.isSafe() && !(request instanceof ReceiveRequest)) {
            return Refusal.ofSize(status, request.getSerializedSize());
        }
        return said != null && said.reason().isEmpty() && isOfWorker ? null : said;
    }

    /** How long to wait after so many attempts have failed, the last one with {@code said}. */
    static long pause(int failed, @Nullable Refusal said) {
        long backoff = ThreadLocalRandom.current().nextLong(Math.min(BACKOFF << Math.min(failed - 1, 16), Time.SECOND));
        return backoff + (said == null || said.retryAfter() == null ? 0 : Time.nanos(said.retryAfter()));
    }

    /** A call with this timeout begins no further attempt when only so much time is left. */
    static long lastChance(long timeout) {
        return Math.min(LAST_CHANCE, timeout / 10);
    }

    private void reroute(Routes routes, Routes.Node node, Attempt<R> attempt, @Nullable Refusal said, long allowed) {
        if (Thread.currentThread().isInterrupted()) {
            return;
        }
        Status.Code code = attempt.ended.join().getCode();
        boolean timedOut = code == Status.Code.DEADLINE_EXCEEDED && attempt.metadata.keys().isEmpty();
        if (!attempt.wasSent() && (timedOut || code == Status.Code.CANCELLED)) {
            routes.slowToConnect(node);
        } else if (!attempt.wasSent() || (said != null && said.isWrongCluster())) {
            routes.unreachable(node);
        } else if (timedOut && allowed >= ATTEMPT - Time.SECOND) {
            // A caller that was in a hurry proves nothing of the node.
            routes.silent(node);
        } else if (Refusal.isSealed(attempt.ended.join(), attempt.metadata)) {
            routes.sealed(node);
        } else if (said == null || (said.isLocal() && !routes.follow(node, attempt.metadata))) {
            routes.leave(node);
        }
    }

    static TicketrailException failure(Routes routes, @Nullable Refusal refusal, boolean inDoubt, String last, long began) {
        String waited = " within " + (System.nanoTime() - began) / Time.MILLISECOND + " ms, but ";
        if (inDoubt) {
            return new UnknownOutcomeException("expected an answer" + waited + "the outcome is unknown: " + last);
        }
        if (refusal != null && !refusal.isNotServing()) {
            return refusal.exception();
        }
        // A reason that a server gave earlier says more than a failed connection at the end.
        String why = refusal == null ? routes.withAddresses(last) : refusal.text();
        String text = "expected a node that accepts the call" + waited + "none did: " + why;
        return new UnavailableException(text, refusal == null ? "" : refusal.reason());
    }

    /** Sent, such a request would only break the stream, and its outcome would look unknown. */
    private static void checkSize(MessageLite request) {
        int bytes = request.getSerializedSize();
        if (bytes > Routes.MESSAGE_BYTES) {
            String text = "expected a request of at most " + Routes.MESSAGE_BYTES + " bytes, but this one has " + bytes;
            throw new RefusedException(text, "INVALID", Map.of(), null);
        }
    }

    private static ByteString newToken() {
        byte[] token = new byte[16];
        RANDOM.nextBytes(token);
        return ByteString.copyFrom(token);
    }
}
