package io.github.ticketrail.client.internal;

import io.github.ticketrail.client.Commit;
import io.github.ticketrail.client.Event;
import io.github.ticketrail.client.Message;
import io.github.ticketrail.client.Output;
import java.util.Set;
import java.util.concurrent.Callable;
import java.util.stream.Stream;

/** Tells the types that hold data from those that stand for work. */
public final class DataTypes {
    /** By name, because the libraries are optional. Our own types may come from another copy of the SDK. */
    private static final Set<String> NOT_DATA = Set.of(
            "java.lang.Thread",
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
            Event.class.getName(),
            Message.class.getName(),
            Output.class.getName());
    private static final ClassValue<Boolean> IS_DATA = new ClassValue<>() {
        @Override
        protected Boolean computeValue(Class<?> type) {
            // A job with a name of its own is sent for a worker to run.
            boolean isCode = Runnable.class.isAssignableFrom(type) || Callable.class.isAssignableFrom(type);
            return !type.isSynthetic()
                    && !(isCode && type.isAnonymousClass())
                    && !NOT_DATA.contains(type.getName())
                    && (type.getSuperclass() == null || get(type.getSuperclass()))
                    && Stream.of(type.getInterfaces()).allMatch(this::get);
        }
    };

    private DataTypes() {}

    /** Returns false for a future, a publisher, a lambda and the like. */
    public static boolean isData(Class<?> type) {
        return IS_DATA.get(type);
    }

    /** Returns the error for a value of a type that is not data. */
    public static IllegalArgumentException notData(Class<?> type) {
        return new IllegalArgumentException(
                "expected data, but it has a " + type.getName() + ", whose work may not be done; wait for it, and pass its result");
    }
}
