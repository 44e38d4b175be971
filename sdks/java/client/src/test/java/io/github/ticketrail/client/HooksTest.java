package io.github.ticketrail.client;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.ticketrail.client.testing.Outcome;
import io.github.ticketrail.client.testing.TestTask;
import io.github.ticketrail.v1.CommitResponse;
import io.grpc.Status;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.function.BiConsumer;
import java.util.function.Function;
import java.util.function.Supplier;
import java.util.stream.Stream;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

@Timeout(60)
class HooksTest {
    private static final Commit MAIL = Commit.create().enqueue("mail", "a");

    private final FakeNode node = new FakeNode();
    private final List<String> seen = new ArrayList<>();

    @AfterEach
    void stop() {
        node.close();
    }

    private static Hook sending(BiConsumer<Outgoing, Runnable> around) {
        return new Hook() {
            @Override
            public void send(Outgoing outgoing, Runnable next) {
                around.accept(outgoing, next);
            }
        };
    }

    private static Hook handling(Function<Supplier<Output>, Object> around) {
        return new Hook() {
            @Override
            public Object handle(Task task, Supplier<Output> next) {
                return around.apply(next);
            }
        };
    }

    private TicketrailClient client(Hook... hooks) {
        TicketrailClient.Builder builder = TicketrailClient.builder().environment(Map.of()).addresses(node.address);
        Stream.of(hooks).forEach(builder::hook);
        return builder.build();
    }

    private void commit(Hook... hooks) {
        try (TicketrailClient client = client(hooks)) {
            client.commit(MAIL);
        }
    }

    private Outcome run(Handler<Integer> handler, Object body, Hook... hooks) {
        try (TicketrailClient client = client(hooks)) {
            return TestTask.of(body).run(client.queue("q").worker(Integer.class, handler));
        }
    }

    private Hook named(String name) {
        return sending((outgoing, next) -> {
            seen.add(name);
            next.run();
            seen.add("/" + name);
        });
    }

    @Test
    void theFirstHookIsTheOutermost() {
        node.on("Commit", request -> CommitResponse.getDefaultInstance());
        commit(named("a"), named("b"));
        assertEquals(List.of("a", "b", "/b", "/a"), seen);
    }

    @Test
    void aSendHookCannotHideAFailure() {
        node.on("Commit", request -> {
            throw FakeNode.refusal(Status.NOT_FOUND, "TOPIC_NOT_FOUND");
        });
        Hook hiding = sending((outgoing, next) -> assertThrows(RefusedException.class, next::run));
        assertEquals("TOPIC_NOT_FOUND", assertThrows(RefusedException.class, () -> commit(named("a"), hiding)).reason());
        assertEquals(List.of("a"), seen);
    }

    @Test
    void aSendHookCanNeitherSkipNorRepeatTheCall() {
        node.on("Commit", request -> CommitResponse.getDefaultInstance());
        Hook skipping = sending((outgoing, next) -> {});
        assertTrue(assertThrows(IllegalStateException.class, () -> commit(skipping)).getMessage().contains("did neither"));
        Hook repeating = sending((outgoing, next) -> Stream.of(next, next).forEach(Runnable::run));
        assertTrue(assertThrows(IllegalStateException.class, () -> commit(repeating)).getMessage().contains("again"));
        assertEquals(1, node.requests.stream().filter(request -> request.method().equals("Commit")).count());
    }

    @Test
    void aSendHookThatFailsAfterTheCallDoesNotDenyIt() {
        node.on("Commit", request -> CommitResponse.getDefaultInstance());
        RefusedException ofAudit = new RefusedException("the audit queue is full", "QUEUE_FULL", Map.of(), null);
        Hook late = sending((outgoing, next) -> {
            next.run();
            throw ofAudit;
        });
        assertEquals(ofAudit, assertThrows(UnknownOutcomeException.class, () -> commit(named("a"), late)).getCause());
        Hook early = sending((outgoing, next) -> {
            throw ofAudit;
        });
        assertEquals(ofAudit, assertThrows(RefusedException.class, () -> commit(early)));
        assertEquals(1, node.requests.stream().filter(request -> request.method().equals("Commit")).count());
    }

    @Test
    void aRefusedCommitOfAHandlerFailsItsMessage() {
        Hook refusing = sending((outgoing, next) -> {
            throw new IllegalArgumentException("no tenant");
        });
        assertEquals("PERMANENT COMMIT a hook has refused the commit: no tenant", run((body, task) -> MAIL, 1, refusing).toString());
    }

    @Test
    void aHandlerHookSettlesTheMessage() {
        Hook forgiving = handling(next -> assertThrows(TaskException.class, next::get).code());
        assertEquals(Optional.of("DECODE"), run((body, task) -> body, "no number", forgiving).output(String.class));
        Hook refusing = handling(next -> TaskException.permanent("BANNED", "no"));
        assertEquals("PERMANENT BANNED no", run((body, task) -> seen.add("ran"), 1, refusing).toString());
        assertEquals(List.of(), seen);
    }

    @Test
    void aHandlerHookAddsToTheHandlersResult() {
        Hook auditing = handling(next -> next.get().with(Commit.create().enqueue("audit", "done")));
        Outcome outcome = run((body, task) -> Output.of(body + 1).with(MAIL), 1, named("send"), auditing);
        assertEquals(List.of(Optional.of(2), List.of("a"), List.of("done")),
                List.of(outcome.output(Integer.class), outcome.enqueued("mail", String.class), outcome.enqueued("audit", String.class)));
        assertEquals(List.of("send", "/send", "send", "/send"), seen);
    }
}
