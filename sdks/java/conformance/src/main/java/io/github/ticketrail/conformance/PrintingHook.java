package io.github.ticketrail.conformance;

import io.github.ticketrail.client.Hook;
import io.github.ticketrail.client.Outgoing;
import io.github.ticketrail.client.Output;
import io.github.ticketrail.client.Task;
import java.util.function.Supplier;

/** The hooks of {@code connect}. */
final class PrintingHook implements Hook {
    @Override
    public void send(Outgoing outgoing, Runnable next) {
        outgoing.header("hooked", outgoing.operation() + " " + outgoing.destination() + " " + outgoing.via());
        boolean failed = true;
        try {
            next.run();
            failed = false;
        } finally {
            Json.print(Json.object().put("event", "sent").put("operation", outgoing.operation().toString())
                    .put("count", outgoing.count()).put("failed", failed));
        }
    }

    @Override
    public Output handle(Task task, Supplier<Output> next) {
        Output output = null;
        try {
            output = next.get();
            return output;
        } finally {
            Json.print(Json.object().put("event", "handled").put("id", task.id()).put("failed", output == null));
        }
    }
}
