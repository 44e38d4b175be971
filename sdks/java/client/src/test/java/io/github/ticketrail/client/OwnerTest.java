package io.github.ticketrail.client;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.google.protobuf.ByteString;
import io.github.ticketrail.client.internal.Rehearsal;
import io.github.ticketrail.v1.Delivery;
import io.github.ticketrail.v1.SagaKey;
import io.github.ticketrail.v1.Settlement;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.Test;

/** What a participant makes of the times of a saga. */
class OwnerTest {
    private final Instant first = Instant.now().minus(Duration.ofDays(20));
    private final Instant second = first.plus(Duration.ofDays(10));
    private final Inbox inbox = Inbox.memory();
    private final List<String> keys = new ArrayList<>();
    private final Participant participant = TicketrailClient.builder().environment(Map.of()).build().participant(inbox)
            .step("q", byte[].class, (input, call) -> keys.add(call.task().saga().orElseThrow().idempotencyKey()))
            .undo("q", byte[].class, (input, call) -> keys.add(call.idempotencyKey() + " of " + call.forwardKey()));

    private static io.github.ticketrail.v1.SagaDelivery.Builder saga(Instant startedAt) {
        return io.github.ticketrail.v1.SagaDelivery.newBuilder().setSaga(SagaKey.newBuilder().setDefinition("order").setId("o-1"))
                .setStep("pay").setStartedAt(Wire.timestamp(startedAt));
    }

    private Settlement run(io.github.ticketrail.v1.SagaDelivery.Builder saga) {
        return Rehearsal.of(participant).run(Delivery.newBuilder().setSaga(saga).build()).getSettle(0);
    }

    private static String key(String kind, Instant start) {
        return "default|order|pay|" + kind + "@" + start.toEpochMilli() + "|o-1";
    }

    @Test
    void aLaterSagaHasItsOwnKeysAndAResentOneThoseOfItsTwin() {
        run(saga(first));
        run(saga(second));
        run(saga(first));
        Instant now = Instant.now();
        run(saga(now).setRepeatsUntil(Wire.timestamp(now)).setRepeatsSince(Wire.timestamp(second)));
        run(saga(now).setRepeatsUntil(Wire.timestamp(now)).setRepeatsSince(Wire.timestamp(second)).setUndo(true));
        run(saga(now).setRepeatsUntil(Wire.timestamp(now)).setRepeatsSince(Wire.timestamp(second.plusMillis(1))));
        assertEquals(
                List.of("default|order|pay|do|o-1", key("do", second), key("undo", second) + " of " + key("do", second), key("do", now)),
                keys);
    }

    private void recordWithoutOwner(Instant at) {
        ByteString result = Verdict.DONE.toResult(true);
        inbox.change("default|order|pay|do|o-1", (before, now) -> before.succeed(result, at));
    }

    @Test
    void aRecordWithoutAnOwnerAnswersOnlyForASagaThatMayHaveWrittenIt() {
        recordWithoutOwner(second.minus(Duration.ofMinutes(59)));
        assertTrue(run(saga(second)).hasAck());
        assertEquals(List.of(), keys);
    }

    @Test
    void anOlderRecordWithoutAnOwnerIsThatOfAnEarlierSaga() {
        recordWithoutOwner(first);
        run(saga(second));
        run(saga(second));
        assertEquals(List.of(key("do", second)), keys);
    }

    @Test
    void anUndoFromAMigrationRunsOnceWithoutARecord() {
        var undo = saga(first).setUndo(true).setNewUndo(true);
        assertTrue(run(undo).hasAck());
        assertTrue(run(undo).hasAck());
        assertEquals("STEP_UNDONE", run(saga(first)).getReject().getCode());
        assertEquals(List.of("default|order|pay|undo|o-1 of default|order|pay|do|o-1"), keys);
        assertEquals("CALL_OPEN", run(saga(second).setUndo(true).setNewUndo(true).setStepUnknown(true)).getRetry().getCode());
    }

    @Test
    void anUndoWhoseRecordMayBePrunedIsInDoubtUntilItsTimeIsSkipped() {
        var undo = saga(Instant.now().minus(Duration.ofDays(401))).setUndo(true);
        assertEquals("CALL_OPEN", run(undo).getRetry().getCode());
        assertTrue(run(undo.setSkipped(Wire.duration(Duration.ofSeconds(60)))).hasAck());
        assertEquals(1, keys.size());
    }
}
