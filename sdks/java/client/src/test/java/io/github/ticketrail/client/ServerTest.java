package io.github.ticketrail.client;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.fasterxml.jackson.databind.ObjectMapper;
import io.github.ticketrail.client.testing.TestServer;
import java.io.IOException;
import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.stream.Stream;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

/** Against a real node. The conformance suite has the failures of nodes and connections. */
@Timeout(60)
class ServerTest {
    private static TestServer server;
    private static TicketrailClient client;

    @BeforeAll
    static void start() {
        server = TestServer.start();
        client = server.client();
        server.apply("""
                sagas:
                  approval:
                    deadline: 15m
                    steps:
                      - { name: approved, signal: true }
                  slow:
                    deadline: 15m
                    steps:
                      - { name: pay, queue: slow.pay }
                """);
    }

    @AfterAll
    static void stop() {
        server.close();
    }

    @Test
    void aRefusalHasItsReasonAndDetails() {
        client.ping(Duration.ofSeconds(30));
        Commit wrong = Commit.create().enqueue("refusals", "a").publish("nowhere", Event.of("placed", "e"));
        RefusedException refused = assertThrows(RefusedException.class, () -> client.commit(wrong));
        assertEquals(List.of("TOPIC_NOT_FOUND", "publish"), List.of(refused.reason(), refused.metadata().get("part")));
        assertEquals(
                "INVALID", assertThrows(RefusedException.class, () -> client.queue("big").send(new byte[17 << 20])).reason());
    }

    @Test
    void aFailedSignalCompensates() {
        Saga sagas = client.saga("approval");
        sagas.start("a-1", "input", StartOptions.create().searchKey("c-9").deadline(Instant.now().plusSeconds(600)));
        assertEquals(SagaInfo.Phase.RUNNING, sagas.get("a-1").phase());
        sagas.fail("a-1", "approved", "NO", "too dear");
        assertEquals(SagaInfo.Phase.COMPENSATED, sagas.await("a-1", Duration.ofSeconds(30)).orElseThrow().phase());
    }

    @Test
    void handlersThatBlockRunSideBySide() throws InterruptedException {
        CountDownLatch all = new CountDownLatch(50);
        client.queue("wide").sendMany(Stream.generate(() -> "m").limit(50).toList()).forEach(SendResult::orThrow);
        Handler<String> handler = (body, task) -> {
            all.countDown();
            return all.await(30, TimeUnit.SECONDS);
        };
        try (Worker worker = client.queue("wide").worker(String.class, handler).concurrency(50).start()) {
            assertTrue(all.await(30, TimeUnit.SECONDS));
            assertTrue(worker.isRunning());
        }
    }

    @Test
    void aStopAfterTheDrainInterruptsAndCountsNoFailure() throws InterruptedException {
        BlockingQueue<Task> tasks = new LinkedBlockingQueue<>();
        client.queue("drain").send("a");
        Worker first = client.queue("drain").worker(String.class, (body, task) -> {
            tasks.add(task);
            return new CountDownLatch(1).await(30, TimeUnit.SECONDS);
        }).drain(Duration.ZERO).start();
        Task cut = tasks.take();
        first.close();
        assertEquals(List.of(true, false, Optional.empty()), List.of(cut.isStopRequested(), first.isRunning(), first.failure()));

        Worker second = client.queue("drain").worker(String.class, (body, task) -> tasks.add(task)).start();
        assertEquals(0, tasks.take().failures());
        second.close();
    }

    @Test
    void aStepThatReturnsWhenItIsToldToStopRunsAgain() throws IOException {
        AtomicInteger calls = new AtomicInteger();
        Worker worker = client.participant(Inbox.memory()).step("slow.pay", String.class, (input, call) -> {
            if (calls.incrementAndGet() > 1) {
                return "whole";
            }
            Poll.until("the timeout", call.task()::isStopRequested);
            return "unfinished";
        }).timeout(Duration.ofSeconds(1)).concurrency(1).start();
        client.saga("slow").start("s-1", "input");
        SagaInfo saga = client.saga("slow").await("s-1", Duration.ofSeconds(30)).orElseThrow();
        worker.close();
        assertEquals(List.of(Optional.of("whole"), 2), List.of(saga.output("pay", String.class), calls.get()));
        assertEquals(1, new ObjectMapper().readTree(server.rail("queue", "show", "slow.pay", "-o", "json")).at("/stats/failed").asInt());
    }

    @Test
    void aDuplicateSaysWhatBecameOfTheFirstMessage() {
        server.apply("queues: { twice: { outcome_retention: 1h } }");
        Queue queue = client.queue("twice");
        Message message = Message.of("tea").dedupId("o-1");
        Sent sent = queue.send(message);
        Sent early = queue.send(message);
        assertEquals(List.of(Optional.empty(), Sent.First.State.READY, false),
                List.of(sent.first(), early.first().orElseThrow().state(), early.isDead()));
        Worker worker = queue.worker(String.class, (body, task) -> TaskException.permanent("NO", "no")).start();
        assertTrue(client.message(sent.id()).await(Duration.ofSeconds(30)).isPresent());
        worker.close();
        for (Sent again : List.of(queue.send(message), queue.sendMany(List.of(message)).getFirst().orThrow())) {
            Sent.First first = again.first().orElseThrow();
            assertEquals(List.of(true, Sent.First.State.DEAD_LETTERED, "twice.dlq", "rejected"),
                    List.of(again.isDead(), first.state(), first.deadLetterQueue(), first.deadLetterReason()));
        }
    }
}
