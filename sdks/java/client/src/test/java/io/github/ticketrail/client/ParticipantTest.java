package io.github.ticketrail.client;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.google.protobuf.ByteString;
import io.github.ticketrail.client.testing.Outcome;
import io.github.ticketrail.client.testing.TestTask;
import io.github.ticketrail.v1.Ack;
import io.github.ticketrail.v1.CommitRequest;
import io.github.ticketrail.v1.Settlement;
import java.io.IOException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.OptionalInt;
import java.util.concurrent.atomic.AtomicInteger;
import org.junit.jupiter.api.Test;

class ParticipantTest {
    private static final TestTask STEP = TestTask.of("input").queue("charge").step("order", "o-1", "pay[3]");
    private static final TestTask UNDO = TestTask.of("input").queue("refund").undo("order", "o-1", "pay[3]");

    private final TicketrailClient client = TicketrailClient.builder().environment(Map.of()).namespace("shop").build();
    private final Inbox inbox = Inbox.memory();
    private final List<Call> undos = new ArrayList<>();

    private Participant charging(StepHandler<String> charge) {
        return client.participant(inbox).step("charge", String.class, charge)
                .undo("refund", String.class, (input, call) -> undos.add(call));
    }

    private Participant afterACallThatDidNotEnd() {
        Participant participant = charging((input, call) -> {
            throw new IOException("no answer");
        });
        assertEquals(Outcome.Verdict.RETRY, STEP.run(participant).verdict());
        return participant;
    }

    @Test
    void aStepThatIsDoneGivesItsFirstResultAgain() {
        AtomicInteger calls = new AtomicInteger();
        Participant participant =
                charging((input, call) -> Output.of(calls.incrementAndGet()).with(Commit.create().enqueue("mail", "m")));
        STEP.run(participant);
        Outcome again = STEP.run(participant);
        assertEquals(List.of(1, Optional.of(1)), List.of(calls.get(), again.output(Integer.class)));
        assertEquals(List.of("m"), again.enqueued("mail", String.class));

        UNDO.run(participant);
        UNDO.run(participant);
        assertEquals(1, undos.size());
        Call undo = undos.get(0);
        assertEquals(List.of("shop|order|pay[3]|undo|o-1", "shop|order|pay[3]|do|o-1"),
                List.of(undo.idempotencyKey(), undo.forwardKey()));
        assertEquals(List.of(Optional.of(1), 2L, OptionalInt.of(3)),
                List.of(undo.ownOutput(Integer.class), undo.epoch(), undo.itemIndex()));
        assertEquals("STEP_UNDONE", STEP.run(participant).code());
    }

    @Test
    void eachAckOfAnUndoCarriesItsFirstCommit() {
        AtomicInteger refunds = new AtomicInteger();
        Participant participant = client.participant(inbox).step("charge", String.class, (input, call) -> null)
                .undo("refund", String.class, (input, call) -> Commit.create().enqueue("refunds", refunds.incrementAndGet()));
        STEP.run(participant);
        UNDO.run(participant);
        assertEquals(List.of(1), UNDO.run(participant).enqueued("refunds", Integer.class));
    }

    @Test
    void aResultThatIsTooLargeForTheInboxBlamesItsLargePart() {
        Commit large = Commit.create().enqueue("mail", new byte[600_000]).enqueue("mail", new byte[600_000]);
        assertEquals("COMMIT", STEP.run(charging((input, call) -> Output.of(1).with(large))).code());
        assertEquals("OUTPUT", STEP.run(charging((input, call) -> Output.of(new byte[70_000]).with(large))).code());
    }

    @Test
    void aPermanentFailureIsNotUndone() {
        Participant participant = charging((input, call) -> {
            throw TaskException.permanent("DECLINED", "no");
        });
        STEP.run(participant);
        assertEquals(Outcome.Verdict.ACK, UNDO.run(participant).verdict());
        assertEquals(List.of(), undos);
    }

    @Test
    void anUndoInDoubtWaitsForTheTimeout() {
        Participant participant = afterACallThatDidNotEnd();
        Outcome early = UNDO.run(participant);
        assertEquals(List.of("CALL_OPEN", Optional.of(Duration.ofSeconds(60))), List.of(early.code(), early.delay()));
        letTheTimeoutPass();
        assertEquals(Outcome.Verdict.ACK, UNDO.run(participant).verdict());
        assertTrue(undos.get(0).isInDoubt());
    }

    @Test
    void anUndoRunsAtOnceIfAskFindsAnEffect() {
        assertEquals(Outcome.Verdict.ACK, UNDO.run(afterACallThatDidNotEnd().ask("refund", call -> true)).verdict());
        assertFalse(undos.get(0).isInDoubt());
    }

    @Test
    void aNoFromAskCountsOnlyAfterTheTimeout() {
        Participant participant = afterACallThatDidNotEnd().ask("refund", call -> false);
        assertEquals("CALL_OPEN", UNDO.run(participant).code());
        letTheTimeoutPass();
        assertEquals(Outcome.Verdict.ACK, UNDO.run(participant).verdict());
        assertEquals(List.of(), undos);
    }

    private void letTheTimeoutPass() {
        inbox.change("shop|order|pay[3]|do|o-1",
                (open, now) -> new StepRecord(open.state(), false, open.epoch(), null, now.minusSeconds(61), now));
    }

    @Test
    void aMessageWithoutAHandlerIsPermanent() {
        Participant participant = charging((input, call) -> null);
        assertEquals("NO_SAGA", TestTask.of("input").run(participant).code());
        assertEquals("NO_HANDLER", TestTask.of("input").queue("charge").undo("order", "o-1", "pay").run(participant).code());
    }

    @Test
    void aStoredResultKeepsTheFieldsOfNewerWorkers() {
        ByteString field99 = ByteString.copyFrom(new byte[] {(byte) 0x98, 0x06, 7});
        Settlement ack = Settlement.newBuilder().setAck(Ack.getDefaultInstance()).build();
        CommitRequest parts = CommitRequest.newBuilder().setNamespace("shop").build();
        Verdict verdict = Verdict.fromResult(parts.toBuilder().addSettle(ack).build().toByteString().concat(field99));
        assertEquals(parts.toByteString().concat(field99), verdict.commit().toByteString());
        assertEquals("INBOX", assertThrows(TaskException.class, () -> Verdict.fromResult(ByteString.EMPTY)).code());
    }
}
