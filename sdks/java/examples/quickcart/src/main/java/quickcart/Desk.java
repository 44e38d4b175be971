package quickcart;

import static java.nio.charset.StandardCharsets.UTF_8;
import static java.nio.file.StandardOpenOption.APPEND;
import static java.nio.file.StandardOpenOption.CREATE;

import com.fasterxml.jackson.databind.node.JsonNodeFactory;
import io.github.ticketrail.client.Call;
import io.github.ticketrail.client.StepHandler;
import io.github.ticketrail.client.TaskException;
import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicBoolean;

/**
 * What only the demo needs: a ledger with a line for each attempt, and a way to kill the worker between its effect and its ack.
 * A real worker has none of this.
 */
final class Desk {
    private final Path ledger;
    private final AtomicBoolean halt = new AtomicBoolean();

    Desk(Path dir, String worker) {
        ledger = dir.resolve(worker + ".attempts.jsonl");
    }

    /** Takes the demo's commands. When stdin is closed, the demo is gone, and the process ends. */
    void followStdin() {
        Thread follower = new Thread(() -> {
            BufferedReader commands = new BufferedReader(new InputStreamReader(System.in, UTF_8));
            commands.lines().filter("halt"::equals).forEach(line -> halt.set(true));
            Runtime.getRuntime().halt(1);
        });
        follower.setDaemon(true);
        follower.start();
    }

    /** Writes down how each call of a handler ends. After the command "halt", the next successful one never returns. */
    <T> StepHandler<T> recorded(StepHandler<T> handler) {
        return (input, call) -> {
            Object output;
            try {
                output = handler.handle(input, call);
            } catch (TaskException failure) {
                write(call, failure.code());
                throw failure;
            }
            String line = write(call, "");
            if (halt.getAndSet(false)) {
                // The demo reads this line, and then kills the process.
                System.out.println(line);
                new CompletableFuture<Void>().join();
            }
            return output;
        };
    }

    private String write(Call call, String code) throws IOException {
        // On Linux, nanoTime is the machine's monotonic clock, which all ledgers use.
        String line = JsonNodeFactory.instance.objectNode()
                .put("at_ns", System.nanoTime())
                .put("order", call.sagaId())
                .put("step", call.step())
                .put("receive_count", call.task().receiveCount())
                .put("code", code)
                .toString();
        Files.writeString(ledger, line + "\n", CREATE, APPEND);
        return line;
    }
}
