package io.github.ticketrail.client;

import java.util.ArrayList;
import java.util.Iterator;
import java.util.List;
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
    /** By name, because the libraries are optional. Our own types arrive here only from another copy of the SDK. */
    private static final Set<String> NOT_DATA = Set.of(
            "java.lang.Runnable",
            "java.util.concurrent.Callable",
            "java.util.concurrent.CompletionStage",
            "java.util.concurrent.Flow$Publisher",
            "java.util.concurrent.Future",
            "io.reactivex.rxjava3.core.CompletableSource",
            "io.reactivex.rxjava3.core.MaybeSource",
            "io.reactivex.rxjava3.core.ObservableSource",
            "io.reactivex.rxjava3.core.SingleSource",
            "io.smallrye.mutiny.Uni",
            "io.vertx.core.Future",
            "kotlin.Function",
            "kotlinx.coroutines.Job",
            "kotlinx.coroutines.flow.Flow",
            "org.reactivestreams.Publisher",
            Commit.class.getName(),
            Output.class.getName());
    private static final ClassValue<Boolean> IS_DATA = new ClassValue<>() {
        @Override
        protected Boolean computeValue(Class<?> type) {
            return !type.isSynthetic()
                    && !NOT_DATA.contains(type.getName())
                    && (type.getSuperclass() == null || get(type.getSuperclass()))
                    && Stream.of(type.getInterfaces()).allMatch(this::get);
        }
    };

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

    /** A codec would write such a value's fields, and report success. */
    static void requireData(Object value) {
        if (value instanceof List<?> items) {
            for (Object item : items) {
                if (item != null) {
                    requireData(item);
                }
            }
        } else if (!IS_DATA.get(value.getClass())) {
            throw new IllegalArgumentException("expected data, but it is a " + value.getClass().getName()
                    + ", whose work may not be done; wait for it, and pass its result");
        }
    }
}
