package io.github.ticketrail.spring;

import io.github.ticketrail.client.Hook;
import io.github.ticketrail.client.Output;
import io.github.ticketrail.client.Task;
import java.util.HashMap;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.function.Supplier;
import org.jspecify.annotations.Nullable;
import org.slf4j.MDC;

/** Puts the ids of a message into the MDC. As a hook, it also covers other hooks, and the callbacks of the inbox's transaction. */
final class LogContext implements Hook {
    @Override
    public @Nullable Object handle(Task task, Supplier<Output> next) throws Exception {
        return around(task, next::get);
    }

    static @Nullable Object around(Task task, Callable<@Nullable Object> work) throws Exception {
        String[] trace = task.headers().getOrDefault("traceparent", "").split("-", -1);
        Map<String, @Nullable String> before = new HashMap<>();
        before.put("message_id", set("message_id", task.id()));
        task.saga().ifPresent(saga -> before.put("saga_id", set("saga_id", saga.sagaId())));
        if (trace.length >= 4) {
            before.put("trace_id", set("trace_id", trace[1]));
        }
        try {
            return work.call();
        } finally {
            before.forEach(LogContext::set);
        }
    }

    /** Returns the earlier value. */
    private static @Nullable String set(String key, @Nullable String value) {
        String earlier = MDC.get(key);
        if (value == null) {
            MDC.remove(key);
        } else {
            MDC.put(key, value);
        }
        return earlier;
    }
}
