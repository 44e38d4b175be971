package io.github.ticketrail.client;

import io.github.ticketrail.client.internal.DataTypes;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collection;
import java.util.Iterator;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionStage;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import java.util.stream.BaseStream;
import org.jspecify.annotations.Nullable;

/** The values that stand for work instead of holding data. */
final class Returned {
    /** A collection can contain itself. */
    private static final int DEPTH = 8;

    private Returned() {}

    /** Finishes the work that a handler has left in its result. An exception that it has returned is thrown. */
    static @Nullable Object finished(@Nullable Object value) throws InterruptedException, ExecutionException {
        if (value instanceof Throwable error) {
            throw TaskException.of(error);
        } else if (value instanceof CompletionStage<?> stage) {
            // Some stages are futures that refuse get().
            CompletableFuture<@Nullable Object> future = new CompletableFuture<>();
            stage.whenComplete((result, error) -> future.complete(error == null ? result : error));
            return finished(future.get());
        } else if (value instanceof Future<?> future) {
            return finished(await(future));
        } else if (value instanceof BaseStream<?, ?> stream) {
            try (stream) {
                return finished(stream.iterator());
            }
        } else if (value instanceof Iterator<?> iterator) {
            List<@Nullable Object> items = new ArrayList<>();
            while (iterator.hasNext()) {
                items.add(finished(iterator.next()));
            }
            return items;
        } else if (value instanceof Output output) {
            Output done = Output.of(finished(output.value));
            return output.commit == null ? done : done.with(output.commit);
        }
        return value;
    }

    private static @Nullable Object await(Future<?> future) throws InterruptedException, ExecutionException {
        try {
            return future.get();
        } catch (InterruptedException interrupted) {
            future.cancel(true);
            throw interrupted;
        }
    }

    /** A codec would write such a value's fields, and report success. Only a codec knows which fields of a class it writes. */
    static void requireData(@Nullable Object value, int depth) {
        if (value == null || depth > DEPTH) {
            return;
        } else if (!DataTypes.isData(value.getClass())) {
            throw DataTypes.notData(value.getClass());
        }
        Collection<?> parts = value instanceof Collection<?> items ? items
                : value instanceof Map<?, ?> map ? map.values()
                : value instanceof Optional<?> optional ? optional.stream().toList()
                : value instanceof Object[] array ? Arrays.asList(array)
                : List.of();
        parts.forEach(part -> requireData(part, depth + 1));
    }
}
