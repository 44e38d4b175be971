package io.github.ticketrail.spring;

import io.github.ticketrail.client.Hook;
import io.github.ticketrail.client.Outgoing;
import io.github.ticketrail.client.Output;
import io.github.ticketrail.client.Task;
import io.github.ticketrail.client.internal.ErrorTypes;
import io.micrometer.core.instrument.MeterRegistry;
import io.micrometer.core.instrument.Tag;
import io.micrometer.core.instrument.Tags;
import io.micrometer.core.instrument.Timer;
import java.util.function.Supplier;

/** Times sends and handlers with Micrometer. It makes no observations, whose spans would double those of the client. */
record MetricsHook(MeterRegistry registry) implements Hook {
    private static final String NO_ERROR = "none";

    @Override
    public void send(Outgoing outgoing, Runnable next) {
        // Nothing is sent yet.
        if (outgoing.via() == Outgoing.Via.ACK) {
            next.run();
            return;
        }
        Timer.Sample sample = Timer.start(registry);
        String error = NO_ERROR;
        try {
            next.run();
        } catch (RuntimeException | Error failure) {
            error = ErrorTypes.of(failure);
            throw failure;
        } finally {
            // The Micrometer of Spring Boot 3 has no overloads for Tags.
            Iterable<Tag> tags = Tags.of("operation", outgoing.operation().toString(), "destination", outgoing.destination(),
                    "via", outgoing.via().toString(), "error", error);
            sample.stop(registry.timer("ticketrail.client.send", tags));
            registry.counter("ticketrail.client.sent.messages", tags).increment(outgoing.count());
        }
    }

    @Override
    public Output handle(Task task, Supplier<Output> next) {
        Timer.Sample sample = Timer.start(registry);
        String error = NO_ERROR;
        try {
            return next.get();
        } catch (RuntimeException | Error failure) {
            error = ErrorTypes.of(failure);
            throw failure;
        } finally {
            sample.stop(registry.timer("ticketrail.client.process", "queue", task.queue(), "error", error));
        }
    }
}
