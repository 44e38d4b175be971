package io.github.ticketrail.client;

import com.google.protobuf.MessageLite;
import java.util.ArrayList;
import java.util.List;
import java.util.function.Function;

/** Divides items among merged calls. */
final class Batches {
    /** The most that the items of a merged call have together: well below the 1 MiB that proxies allow by default. */
    static final int BYTES = 256 << 10;
    /** The server's limit for settlements and extensions. */
    private static final int ITEMS = 1_000;

    private Batches() {}

    static <T> List<List<T>> of(List<T> items, Function<T, MessageLite> encoded) {
        List<List<T>> batches = new ArrayList<>();
        List<T> batch = null;
        int bytes = 0;
        for (T item : items) {
            int size = encoded.apply(item).getSerializedSize();
            if (batch == null || batch.size() == ITEMS || bytes + size > BYTES) {
                batch = new ArrayList<>();
                batches.add(batch);
                bytes = 0;
            }
            batch.add(item);
            bytes += size;
        }
        return batches;
    }

    static <T> List<List<T>> halves(List<T> items) {
        return List.of(items.subList(0, items.size() / 2), items.subList(items.size() / 2, items.size()));
    }
}
