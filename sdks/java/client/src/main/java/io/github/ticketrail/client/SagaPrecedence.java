package io.github.ticketrail.client;

import io.github.ticketrail.v1.Delivery;
import java.util.HashMap;
import java.util.List;
import java.util.Map;

/**
 * Decides which workers of a {@link SharedPool} go first, so that sagas finish before new ones begin. The server orders only the queues
 * of one receive. A worker gives way while another has a free slot and later work, judging by their last receives. Workers of plain
 * messages take no part.
 */
final class SagaPrecedence {
    /** A worker gives way for at most this many receives of the others, so none starves. */
    private static final int PATIENCE = 16;

    /** The workers whose last receive brought steps or undos, each with the lowest rank among those. */
    private final Map<Slots, Integer> ranks = new HashMap<>();
    private long receives;

    /** Higher for later work. A first step is enqueued at its saga's start, and a later one comes with the outputs so far. */
    private static int rank(Delivery delivery) {
        var saga = delivery.getSaga();
        if (saga.getUndo()) {
            return Integer.MAX_VALUE;
        }
        return delivery.getMessage().getEnqueuedAt().equals(saga.getStartedAt()) ? 0 : 1 + saga.getOutputsCount();
    }

    synchronized void received(Slots worker, List<Job> jobs) {
        remove(worker);
        jobs.stream().map(job -> job.task.delivery).filter(Delivery::hasSaga).mapToInt(SagaPrecedence::rank).min().ifPresent(rank -> {
            ranks.put(worker, rank);
            receives++;
        });
    }

    synchronized void remove(Slots worker) {
        ranks.remove(worker);
        notifyAll();
    }

    synchronized boolean isOutranked(Slots worker) {
        Integer own = ranks.get(worker);
        return own != null && ranks.entrySet().stream().anyMatch(other -> other.getValue() > own && other.getKey().room() > 0);
    }

    /** The number of the receive after which a worker that begins to wait now no longer gives way. */
    synchronized long latestTurn() {
        return receives + PATIENCE;
    }

    synchronized boolean hasTurn(Slots worker, long latest) {
        return receives >= latest || !isOutranked(worker);
    }

    /** Returns false after an interrupt. */
    synchronized boolean awaitTurn(Slots worker, long latest) {
        try {
            while (!hasTurn(worker, latest)) {
                wait();
            }
            return true;
        } catch (InterruptedException stopped) {
            Thread.currentThread().interrupt();
            return false;
        }
    }
}
