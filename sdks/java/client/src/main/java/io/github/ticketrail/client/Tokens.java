package io.github.ticketrail.client;

import io.github.ticketrail.client.Renewable.Version;
import io.grpc.Metadata;
import org.jspecify.annotations.Nullable;

/** Which token an attempt carries, and what follows from its refusal. */
final class Tokens {
    private static final Metadata.Key<String> OUTAGE = Metadata.Key.of("ticketrail-outage", Metadata.ASCII_STRING_MARSHALLER);
    /** How long the previous token is used after a node could not check the latest. */
    private static final long FALLBACK = 5 * Time.SECOND;

    private final Renewable<String> source;
    private volatile @Nullable Version<String> accepted;
    private volatile long fallbackEnds = System.nanoTime();

    Tokens(Renewable<String> source) {
        this.source = source;
    }

    Version<String> choose() {
        Version<String> latest = source.current();
        Version<String> previous = accepted;
        return previous == null || Time.isOver(fallbackEnds) ? latest : previous;
    }

    boolean canChange() {
        return source.kind != Renewable.Kind.FIXED;
    }

    boolean isLatest(Version<String> token) {
        return source.isLatest(token);
    }

    /** Whether a worker that has worked waits out a refusal with this reason. */
    boolean isLate(String reason) {
        return canChange() && reason.equals("UNAUTHENTICATED");
    }

    synchronized void onAccepted(Version<String> token) {
        Version<String> previous = accepted;
        if (previous == null || token.number() > previous.number()) {
            accepted = token;
        }
    }

    void onFailed(Version<String> token, Metadata reply) {
        if ("keys".equals(reply.get(OUTAGE)) && !token.equals(accepted)) {
            fallbackEnds = System.nanoTime() + FALLBACK;
        }
    }

    /** A lease cannot wait, so the other token is tried: a provider may sign with a key before it publishes it. */
    void onLeaseRefused(Version<String> token) {
        fallbackEnds = System.nanoTime() + (token.equals(accepted) ? 0 : FALLBACK);
    }

    /** Forces a renewal, or joins one. Returns whether another attempt may fare better. */
    boolean onRefused(Version<String> token, Refusal refusal, long patience) {
        long refusedAt = System.nanoTime();
        if (!refusal.isDenied()) {
            source.onRefused(token);
        }
        // A missing permission is seldom the token's fault, so it waits for no turn.
        if (!isLatest(token) || !token.equals(choose()) || !source.force(patience, !refusal.isDenied())) {
            return true;
        }
        if (source.kind == Renewable.Kind.PROVIDER) {
            // A renewal that was already running has not heard of the refusal.
            return !isLatest(token) || source.isFailing() || !(refusal.isDenied() || source.hasAnsweredRefusalSince(refusedAt));
        }
        return source.isNew() || source.isFailing();
    }
}
