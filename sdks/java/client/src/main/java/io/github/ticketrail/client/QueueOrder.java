package io.github.ticketrail.client;

import io.github.ticketrail.v1.Delivery;
import java.util.ArrayList;
import java.util.Collection;
import java.util.Comparator;
import java.util.List;
import java.util.function.Predicate;

/** The order in which a worker's receives name its queues. The server serves earlier ones first. */
interface QueueOrder {
    /** The queues for a new receive. */
    List<String> next();

    /** The last receive has brought this. */
    default void received(Delivery delivery) {}

    /** Undos first, then later steps, so that sagas finish before new ones begin. Equals take turns. */
    final class OfParticipant implements QueueOrder {
        /** One of so many receives prefers the queue that has waited longest, so none starves. */
        private static final int FAIR_EVERY = 16;
        private static final Comparator<Entry> BY_RANK = Comparator.comparingLong(entry -> -entry.rank);
        private static final Comparator<Entry> BY_WAIT = Comparator.comparingLong(entry -> entry.served);

        private static final class Entry {
            final String queue;
            long rank;
            /** The number of the last receive that brought a message of it. */
            long served;

            Entry(String queue, long rank) {
                this.queue = queue;
                this.rank = rank;
            }
        }

        /** In reverse order of registration, which breaks ties. */
        private final List<Entry> entries = new ArrayList<>();
        private long receives;

        OfParticipant(Collection<String> queues, Predicate<String> hasStep) {
            queues.forEach(queue -> entries.add(0, new Entry(queue, hasStep.test(queue) ? Long.MAX_VALUE - 1 : Long.MAX_VALUE)));
        }

        @Override
        public List<String> next() {
            receives++;
            Comparator<Entry> order = receives % FAIR_EVERY == 0 ? BY_WAIT.thenComparing(BY_RANK) : BY_RANK.thenComparing(BY_WAIT);
            return entries.stream().sorted(order).map(entry -> entry.queue).toList();
        }

        @Override
        public void received(Delivery delivery) {
            for (Entry entry : entries) {
                if (entry.queue.equals(delivery.getMessage().getQueue())) {
                    entry.served = receives;
                    if (delivery.hasSaga() && !delivery.getSaga().getUndo()) {
                        entry.rank = Math.min(entry.rank, delivery.getSaga().getStepsBefore());
                    }
                }
            }
        }
    }
}
