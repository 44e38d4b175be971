package io.github.ticketrail.client;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.google.protobuf.ByteString;
import io.github.ticketrail.client.testing.TestTask;
import io.github.ticketrail.v1.Delivery;
import io.github.ticketrail.v1.Extension;
import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.Optional;
import java.util.concurrent.atomic.AtomicReference;
import org.junit.jupiter.api.Test;

/** Progress and stack traces. */
class ReportsTest {
    private static IOException deepDown(int depth) {
        return depth == 0 ? whereItBegan() : deepDown(depth - 1);
    }

    private static IOException whereItBegan() {
        return new IOException("障".repeat(5_000));
    }

    @Test
    void aLongTraceKeepsWhereTheFailureBegan() {
        Throwable error = deepDown(500);
        for (int wrappers = 0; wrappers < 20; wrappers++) {
            String trace = TaskException.of(error).trace();
            assertTrue(trace.getBytes(StandardCharsets.UTF_8).length <= 4 << 10, trace);
            assertTrue(trace.startsWith(error.getClass().getName()) && trace.contains("ReportsTest.whereItBegan("), trace);
            error = new IllegalStateException("wrapper " + "é".repeat(wrappers * 20), error);
        }
    }

    @Test
    void aProgressHasALimitAndAType() {
        TestTask later = TestTask.of("a").earlierProgress(7);
        assertEquals(Optional.of(8),
                later.run(String.class, (body, task) -> task.earlierProgress(Integer.class).orElseThrow() + 1).output(Integer.class));
        assertEquals("DECODE", later.run(String.class, (body, task) -> task.earlierProgress(int[].class)).code());
        Task task = job().task;
        task.reportProgress(new byte[1_024]);
        assertThrows(IllegalArgumentException.class, () -> task.reportProgress(new byte[1_025]));
        assertThrows(IllegalArgumentException.class, () -> task.reportProgress(new byte[0]));
    }

    private static Job job() {
        Delivery delivery = Delivery.newBuilder().setLeaseRemaining(Wire.duration(Duration.ofHours(1))).build();
        return new Job(delivery, new Wire("default", new Bodies(null), Tracing.none()), System.nanoTime());
    }

    private static Extension next(Job job) {
        AtomicReference<Extension.Builder> due = new AtomicReference<>();
        Poll.until("an extension", () -> due.updateAndGet(none -> job.takeExtension()) != null);
        return due.get().build();
    }

    @Test
    void theLatestProgressIsSentUntilItArrivesAndWithARelease() {
        Job job = job();
        job.task.reportProgress(1);
        job.task.reportProgress(2);
        Extension lost = next(job);
        job.extensionEnded(lost, false);
        assertEquals(ByteString.copyFromUtf8("2"), lost.getProgress());
        assertEquals(lost, next(job));

        job.task.reportProgress(3);
        job.conclude(Verdict.RELEASE);
        assertEquals("3", job.settlement().getRelease().getProgress().toStringUtf8());
    }
}
