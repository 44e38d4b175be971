package io.github.ticketrail.client;

import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collection;
import java.util.Iterator;
import java.util.List;
import java.util.Map;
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
            "org.springframework.web.context.request.async.DeferredResult",
            "org.springframework.web.context.request.async.WebAsyncTask",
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

    static boolean isData(Class<?> type) {
        return IS_DATA.get(type);
    }

    static IllegalArgumentException notData(Class<?> type) {
        return new IllegalArgumentException(
                "expected data, but it has a " + type.getName() + ", whose work may not be done; wait for it, and pass its result");
    }

    /** A codec would write such a value's fields, and report success. Only a codec knows which fields of a class it writes. */
    static void requireData(@Nullable Object value, int depth) {
        if (value == null || depth > DEPTH) {
            return;
        } else if (!isData(value.getClass())) {
            throw notData(value.getClass());
        }
        Collection<?> parts = value instanceof Collection<?> items ? items
                : value instanceof Map<?, ?> map ? map.values()
                : value instanceof Optional<?> optional ? optional.stream().toList()
                : value instanceof Object[] array ? Arrays.asList(array)
                : List.of();
        parts.forEach(part -> requireData(part, depth + 1));
    }
}
