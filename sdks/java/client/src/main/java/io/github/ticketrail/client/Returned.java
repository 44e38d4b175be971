package io.github.ticketrail.client;

import io.github.ticketrail.client.internal.DataTypes;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collection;
import java.util.Collections;
import java.util.Deque;
import java.util.IdentityHashMap;
import java.util.Iterator;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionStage;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import java.util.stream.BaseStream;
import java.util.stream.Stream;
import org.jspecify.annotations.Nullable;

/** The values that stand for work instead of holding data. */
final class Returned {
    private Returned() {}

    /** Finishes the work that a handler has left in its result. An exception that it has returned is thrown. */
    static @Nullable Object finished(Task task, @Nullable Object value) throws InterruptedException, ExecutionException {
        return switch (value) {
            case Throwable error -> throw TaskException.of(error);
            case CompletionStage<?> stage -> {
                // Some stages are futures that refuse get().
                CompletableFuture<@Nullable Object> future = new CompletableFuture<>();
                stage.whenComplete((result, error) -> future.complete(error == null ? result : error));
                // An interrupt would end only the wait, and not the work that a limit counts.
                yield finished(task, Job.isCounted(task.delivery) ? future.join() : future.get());
            }
            case Future<?> future -> finished(task, await(future, Job.isCounted(task.delivery)));
            case BaseStream<?, ?> stream -> {
                try (stream) {
                    yield finished(task, stream.iterator());
                }
            }
            case Iterator<?> iterator -> {
                List<@Nullable Object> items = new ArrayList<>();
                while (iterator.hasNext()) {
                    items.add(finished(task, iterator.next()));
                }
                yield items;
            }
            case Output output when output.value != null -> {
                Output done = Output.of(finished(task, output.value));
                yield output.commit == null ? done : done.with(output.commit);
            }
            case null, default -> value;
        };
    }

    /** A cancelled future is done at once, though its work may go on. So one that a limit counts is not cancelled. */
    private static @Nullable Object await(Future<?> future, boolean isCounted) throws InterruptedException, ExecutionException {
        boolean wasInterrupted = false;
        try {
            while (true) {
                try {
                    return future.get();
                } catch (InterruptedException interrupted) {
                    if (!isCounted) {
                        future.cancel(true);
                        throw interrupted;
                    }
                    wasInterrupted = true;
                }
            }
        } finally {
            if (wasInterrupted) {
                Thread.currentThread().interrupt();
            }
        }
    }

    /** A codec would write such a value's fields, and report success. Only a codec knows which fields of a class it writes. */
    static void requireData(Object output) {
        Deque<Object> open = new ArrayDeque<>(List.of(output));
        // A collection can contain itself.
        Set<Object> seen = Collections.newSetFromMap(new IdentityHashMap<>());
        while (!open.isEmpty()) {
            Object value = open.pop();
            if (!DataTypes.isData(value.getClass())) {
                throw DataTypes.notData(value.getClass());
            }
            Collection<?> parts = partsOf(value);
            if (!parts.isEmpty() && seen.add(value)) {
                parts.stream().filter(Objects::nonNull).forEach(open::push);
            }
        }
    }

    private static Collection<?> partsOf(Object value) {
        return switch (value) {
            case Collection<?> items -> items;
            case Map<?, ?> map -> Stream.concat(map.keySet().stream(), map.values().stream()).toList();
            case Optional<?> optional -> optional.stream().toList();
            case Object[] array -> Arrays.asList(array);
            default -> List.of();
        };
    }
}
