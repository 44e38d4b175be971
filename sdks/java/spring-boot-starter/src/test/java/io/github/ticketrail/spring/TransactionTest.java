package io.github.ticketrail.spring;

import static io.github.ticketrail.spring.Servers.RAIL;
import static io.github.ticketrail.spring.Servers.eventually;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.github.ticketrail.client.Call;
import io.github.ticketrail.client.Commit;
import io.github.ticketrail.client.Event;
import io.github.ticketrail.client.Message;
import io.github.ticketrail.client.Outbox;
import io.github.ticketrail.client.Queue;
import io.github.ticketrail.client.SagaInfo;
import io.github.ticketrail.client.TaskException;
import jakarta.persistence.Entity;
import jakarta.persistence.EntityManager;
import jakarta.persistence.Id;
import java.sql.Connection;
import java.sql.SQLException;
import java.sql.Statement;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.context.ApplicationEventPublisher;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.annotation.Import;
import org.springframework.dao.DataIntegrityViolationException;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.orm.jpa.EntityManagerFactoryUtils;
import org.springframework.transaction.annotation.Propagation;
import org.springframework.transaction.annotation.Transactional;
import org.springframework.transaction.event.TransactionPhase;
import org.springframework.transaction.event.TransactionalEventListener;
import org.springframework.transaction.interceptor.TransactionAspectSupport;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/** A whole application with JPA, whose steps and listeners are in Spring's transactions. */
class TransactionTest {
    private static ConfigurableApplicationContext context;
    private static JdbcTemplate sql;
    /** The bodies of the calls of {@link Desk}. */
    private static final List<String> CALLS = new CopyOnWriteArrayList<>();

    @Entity(name = "booking")
    static class Booking {
        @Id
        String id;

        String note;
    }

    @EnableAutoConfiguration
    @Import({Hotel.class, Spa.class, Audit.class, Desk.class})
    static class Application {}

    @Transactional
    static class Spa {
        void book() {
            throw new UnsupportedOperationException("the spa is closed");
        }
    }

    @Transactional
    static class Hotel {
        private final EntityManager entities;
        private final JdbcTemplate jdbc;
        private final Outbox outbox;
        private final Spa spa;

        Hotel(EntityManager entities, JdbcTemplate jdbc, Outbox outbox, Spa spa) {
            this.spa = spa;
            this.outbox = outbox;
            this.entities = entities;
            this.jdbc = jdbc;
        }

        @SagaStep(value = "hotel.book", inTransaction = true)
        String book(String how, Call call, Connection db) throws SQLException {
            Booking booking = new Booking();
            booking.id = call.sagaId();
            booking.note = how.equals("too-long") ? "more than ten characters" : "";
            entities.persist(booking);
            jdbc.update("INSERT INTO ledger VALUES (?)", call.sagaId());
            switch (how) {
                case "refuse" -> {
                    entities.flush();
                    throw TaskException.permanent("FULL", "no room");
                }
                case "mark" -> TransactionAspectSupport.currentTransactionStatus().setRollbackOnly();
                case "catch" -> assertThatThrownBy(spa::book).isInstanceOf(UnsupportedOperationException.class);
                case "mark-session" -> session().getTransaction().setRollbackOnly();
                case "undo-session" -> session().getTransaction().rollback();
                case "close-session" -> session().close();
                case "close" -> db.close();
                case "close-and-use" -> {
                    db.close();
                    entities.flush();
                }
                case "veto" -> TransactionSynchronizationManager.registerSynchronization(new TransactionSynchronization() {
                    @Override
                    public void beforeCommit(boolean readOnly) {
                        throw new ArithmeticException("the books do not balance");
                    }
                });
                default -> {}
            }
            return "room of " + call.sagaId();
        }

        /** The injected one is a proxy, which ignores a close and hides its transaction. */
        private EntityManager session() {
            return EntityManagerFactoryUtils.getTransactionalEntityManager(entities.getEntityManagerFactory());
        }

        @SagaUndo(value = "hotel.cancel", inTransaction = true)
        void cancel(Call call, Connection db) throws SQLException {
            entities.remove(entities.find(Booking.class, call.sagaId()));
            try (Statement statement = db.createStatement()) {
                statement.execute("INSERT INTO ledger VALUES ('freed " + call.ownOutput(String.class).orElseThrow() + "')");
            }
        }

        /** The ack is refused for as long as the topic is missing, so the message comes again. */
        @TicketrailListener(value = "hotel.walk-ins", inTransaction = true)
        Commit walkIn(String guest) {
            checkIn(guest);
            return Commit.create().publish("hotel.events", Event.of("arrived", guest));
        }

        void checkIn(String guest) {
            Booking booking = new Booking();
            booking.id = guest;
            booking.note = guest.startsWith("long") ? "more than ten characters" : "";
            entities.persist(booking);
            jdbc.update("INSERT INTO ledger VALUES (?)", guest);
            outbox.saga("stay").start(guest, guest);
        }

        @TicketrailListener("hotel.notes")
        void note(String text) {
            jdbc.update("INSERT INTO ledger VALUES (?)", text);
            if (text.equals("bad note")) {
                throw TaskException.permanent("BAD_NOTE", text);
            }
        }
    }

    static class Audit {
        private final Outbox outbox;

        Audit(Outbox outbox) {
            this.outbox = outbox;
        }

        @Transactional(readOnly = true, propagation = Propagation.REQUIRES_NEW)
        void write() {
            outbox.queue("hotel.audit").send("seen");
        }
    }

    record Desk(JdbcTemplate jdbc, Audit audit, ApplicationEventPublisher events) {
        record Served(String how) {}

        @SagaStep(value = "desk.step", inTransaction = true)
        @TicketrailListener(value = "desk.messages", inTransaction = true)
        void serve(String how) {
            boolean isFirst = !CALLS.contains(how);
            CALLS.add(how);
            jdbc.update("INSERT INTO ledger VALUES (?)", how);
            events.publishEvent(new Served(how));
            if (how.startsWith("read-only-call")) {
                audit.write();
            } else if (how.startsWith("read-only-inbox") && isFirst) {
                jdbc.execute("SET TRANSACTION READ ONLY; DELETE FROM ledger");
            } else if (how.startsWith("after-commit")) {
                TransactionSynchronizationManager.registerSynchronization(new TransactionSynchronization() {
                    @Override
                    public void afterCommit() {
                        throw TaskException.permanent("TOO_LATE", "it has committed");
                    }
                });
            }
        }

        @SagaUndo(value = "desk.step", inTransaction = true)
        void undo() {}

        @TransactionalEventListener(phase = TransactionPhase.BEFORE_COMMIT)
        void check(Served served) {
            if (served.how.startsWith("verdict")) {
                throw TaskException.permanent("BANNED", served.how);
            } else if (served.how.startsWith("wrapped-verdict")) {
                throw new IllegalStateException(TaskException.permanent("BANNED", served.how));
            } else if (served.how.startsWith("read-only-event")) {
                audit.write();
            }
        }
    }

    @BeforeAll
    static void start() throws Exception {
        String url = Servers.database("hotel");
        sql = Servers.sql(url);
        sql.execute("CREATE TABLE booking (id text PRIMARY KEY, note varchar(10)); CREATE TABLE ledger (id text)");
        RAIL.apply("""
                queues:
                  desk.messages: { outcome_retention: 1h }
                sagas:
                  visit:
                    deadline: 15m
                    steps:
                      - { name: serve, queue: desk.step, undo: desk.step, retry: { max_attempts: 2 } }
                      - { name: confirm, pivot: true }
                  trip:
                    deadline: 15m
                    steps:
                      - { name: book, queue: hotel.book, undo: hotel.cancel, retry: { max_attempts: 1 } }
                      - { name: pay, signal: true }
                      - { name: confirm, pivot: true }
                """);
        context = SpringApplication.run(Application.class, "--spring.main.banner-mode=off", "--logging.level.root=error",
                "--spring.main.register-shutdown-hook=false", "--spring.datasource.url=" + url,
                "--ticketrail.addr=" + RAIL.address(), "--ticketrail.create-tables=true");
    }

    @AfterAll
    static void stop() {
        context.close();
    }

    /** The transactions that wrote the rows of a saga, one for each row. */
    private static List<String> writers(String id, String entry) {
        return sql.queryForList("SELECT xmin::text FROM booking WHERE id = ? "
                + "UNION ALL SELECT xmin::text FROM ledger WHERE id = ? "
                + "UNION ALL SELECT xmin::text FROM ticketrail_inbox WHERE key LIKE '%|do|' || ?", String.class, id, entry, id);
    }

    private static SagaInfo.Phase end(String id) {
        return RAIL.client().saga("trip").await(id, Servers.PATIENCE).orElseThrow().phase();
    }

    @Test
    void jpaAndJdbcCommitWithTheRecord() {
        RAIL.client().saga("trip").start("kept", "book");
        eventually().until(() -> RAIL.client().saga("trip").get("kept").output("book", String.class).isPresent());
        List<String> step = writers("kept", "kept");
        assertThat(step).hasSize(3).containsOnly(step.get(0));

        RAIL.client().saga("trip").cancel("kept", "plans changed");
        assertThat(end("kept")).isEqualTo(SagaInfo.Phase.COMPENSATED);
        List<String> undo = writers("kept", "freed room of kept");
        assertThat(undo).hasSize(2).containsOnly(undo.get(0)).doesNotContain(step.get(0));
    }

    /** None of these may count as an inbox that is down, which would hold the message for ever. */
    @ParameterizedTest
    @CsvSource({"refuse, FULL", "too-long, DataIntegrityViolationException", "mark, ROLLED_BACK", "veto, ArithmeticException",
        "catch, ROLLED_BACK", "mark-session, ROLLED_BACK", "undo-session, ROLLED_BACK", "close-session, is closed",
        "close, ROLLED_BACK", "close-and-use, is closed"})
    void aFailedStepLeavesNothing(String how, String code) {
        RAIL.client().saga("trip").start(how, how);
        assertThat(end(how)).isEqualTo(SagaInfo.Phase.COMPENSATED);
        assertThat(RAIL.rail("saga", "show", "trip", how)).contains(code);
        assertThat(sql.queryForList("SELECT id FROM booking UNION SELECT id FROM ledger", String.class)).doesNotContain(how);
    }

    /** A verdict ends the attempts, and another read-only transaction uses them up. */
    @ParameterizedTest
    @CsvSource({"verdict, BANNED, 1", "wrapped-verdict, BANNED, 1", "read-only-call, OutboxException, 2",
        "read-only-event, OutboxException, 2"})
    void aFailureInACallbackOrAnotherTransactionIsThatOfTheMessage(String how, String code, int calls) {
        String step = how + " of a step";
        RAIL.client().saga("visit").start(how, step);
        String id = RAIL.client().queue("desk.messages").send(soon(how, 2)).id();

        assertThat(RAIL.client().message(id).await(Servers.PATIENCE).orElseThrow().failure().orElseThrow().code()).isEqualTo(code);
        SagaInfo saga = RAIL.client().saga("visit").await(how, Servers.PATIENCE).orElseThrow();
        assertThat(saga.failure().orElseThrow().code()).isEqualTo(code);
        assertThat(CALLS).filteredOn(how::equals).hasSize(calls);
        assertThat(CALLS).filteredOn(step::equals).hasSize(calls);
        assertThat(sql.queryForList("SELECT id FROM ledger", String.class)).doesNotContain(how, step);
    }

    /** An outage uses up no attempt, and a verdict after the commit must not deny its effect. */
    @ParameterizedTest
    @CsvSource({"read-only-inbox, 1", "after-commit, 2"})
    void aMessageOutlasts(String how, int attempts) {
        String id = RAIL.client().queue("desk.messages").send(soon(how, attempts)).id();
        assertThat(RAIL.client().message(id).await(Servers.PATIENCE).orElseThrow().failure()).isEmpty();
        assertThat(sql.queryForList("SELECT id FROM ledger", String.class)).containsOnlyOnce(how);
    }

    private static Message soon(String body, int attempts) {
        return Message.of(body).maxAttempts(attempts).backoff(Duration.ofMillis(10), Duration.ofMillis(10));
    }

    private static List<String> guestWriters(String guest) {
        return sql.queryForList("SELECT xmin::text FROM booking WHERE id = ? UNION ALL SELECT xmin::text FROM ledger WHERE id = ? "
                + "UNION ALL SELECT xmin::text FROM ticketrail_outbox WHERE aggregate = ?", String.class, guest, guest, guest);
    }

    @Test
    void theOutboxJoinsAJpaTransaction() {
        context.getBean(Hotel.class).checkIn("ann");
        List<String> kept = guestWriters("ann");
        assertThat(kept).hasSize(3).containsOnly(kept.get(0));

        // JPA finds this out only when it commits.
        assertThatThrownBy(() -> context.getBean(Hotel.class).checkIn("long ann")).isInstanceOf(DataIntegrityViolationException.class);
        assertThat(guestWriters("long ann")).isEmpty();
    }

    @Test
    void aListenerCommitsWithItsMarkerOnce() {
        RAIL.apply("queues: { hotel.walk-ins: { outcome_retention: 1h } }");
        Queue walkIns = RAIL.client().queue("hotel.walk-ins");
        Duration backoff = Duration.ofDays(1);
        String id = walkIns.send(Message.of("bob").backoff(backoff, backoff)).id();
        String failing = walkIns.send(Message.of("long bob").maxAttempts(1)).id();
        assertThat(RAIL.client().message(failing).await(Servers.PATIENCE).orElseThrow().failure().orElseThrow().code())
                .isEqualTo("DataIntegrityViolationException");
        eventually().until(() -> walkIns.counts().delayed() == 1);
        List<String> first = guestWriters("bob");
        String markers = "SELECT xmin::text FROM ticketrail_inbox WHERE key LIKE '|default|hotel.walk-ins|%'";
        assertThat(first).hasSize(3).containsOnly(sql.queryForObject(markers, String.class));

        RAIL.apply("topics: { hotel.events: {} }");
        RAIL.client().message(id).reschedule(Duration.ZERO);
        assertThat(RAIL.client().message(id).await(Servers.PATIENCE).orElseThrow().failure()).isEmpty();
        assertThat(guestWriters("bob")).isEqualTo(first);
        assertThat(guestWriters("long bob")).isEmpty();
    }

    @Test
    void aListenerRunsInTheTransactionOfItsProxy() {
        RAIL.client().queue("hotel.notes").sendMany(List.of("good note", "bad note"));
        eventually().ignoreExceptions().until(() -> RAIL.rail("msg", "peek", "hotel.notes.dlq").contains("bad note"));
        String notes = "SELECT id FROM ledger WHERE id LIKE '% note'";
        eventually().untilAsserted(() -> assertThat(sql.queryForList(notes, String.class)).containsExactly("good note"));
    }
}
