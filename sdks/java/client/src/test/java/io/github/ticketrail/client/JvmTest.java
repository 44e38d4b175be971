package io.github.ticketrail.client;

import static org.junit.jupiter.api.Assertions.assertEquals;

import com.google.protobuf.ByteString;
import com.google.protobuf.Empty;
import io.github.ticketrail.v1.Delivery;
import io.github.ticketrail.v1.ReceiveResponse;
import io.github.ticketrail.v1.SettleRequest;
import io.github.ticketrail.v1.SettleResponse;
import io.github.ticketrail.v1.SettleResult;
import io.github.ticketrail.v1.Settlement;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.atomic.AtomicBoolean;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;

/** A worker in a JVM of its own, whose options decide on the handlers' threads. */
@Timeout(90)
class JvmTest {
    /** Its handler prints whether its thread is virtual, and ends the process. */
    static final class Program {
        static void main(String[] args) {
            TicketrailClient.builder().environment(Map.of()).addresses(args[0]).build().queue("q").worker(byte[].class, (_, _) -> {
                IO.println(Thread.currentThread().isVirtual());
                System.exit(3);
                return null;
            }).stopOnShutdown().run();
        }
    }

    @ParameterizedTest
    @CsvSource(delimiter = '|', textBlock = """
            --sun-misc-unsafe-memory-access=warn        | true
            --sun-misc-unsafe-memory-access=deny        | true
            -Djdk.virtualThreadScheduler.maxPoolSize=4  | false
            --limit-modules=java.sql,java.naming        | false
            """)
    void aWorkerPrintsNoWarningAndReportsAnExit(String option, boolean isVirtual, @TempDir Path folder) throws Exception {
        List<Settlement> settled = new CopyOnWriteArrayList<>();
        AtomicBoolean isReady = new AtomicBoolean(true);
        var delivery = Delivery.newBuilder().setLeaseToken(ByteString.copyFromUtf8("a"))
                .setLeaseRemaining(Wire.duration(Duration.ofHours(1)));
        try (FakeNode node = new FakeNode()) {
            node.on("Check", _ -> Empty.getDefaultInstance());
            node.on("Receive", _ -> isReady.getAndSet(false) ? ReceiveResponse.newBuilder().addDeliveries(delivery).build()
                    : ReceiveResponse.getDefaultInstance());
            node.on("Settle", bytes -> {
                settled.addAll(SettleRequest.parseFrom(bytes).getSettlementsList());
                return SettleResponse.newBuilder().addResults(SettleResult.getDefaultInstance()).build();
            });
            Path output = folder.resolve("output");
            Process program = new ProcessBuilder(Path.of(System.getProperty("java.home"), "bin", "java").toString(), option,
                    "-XX:TieredStopAtLevel=1", "-cp", System.getProperty("java.class.path"), Program.class.getName(), node.address)
                    .redirectErrorStream(true).redirectOutput(output.toFile()).start();
            try {
                int code = program.waitFor();
                assertEquals(List.of(String.valueOf(isVirtual)), Files.readAllLines(output));
                assertEquals(3, code);
                assertEquals(List.of("EXIT"), settled.stream().map(one -> one.getRetry().getCode()).toList());
            } finally {
                program.destroyForcibly();
            }
        }
    }
}
