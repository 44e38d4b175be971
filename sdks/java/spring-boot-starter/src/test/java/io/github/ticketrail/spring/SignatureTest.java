package io.github.ticketrail.spring;

import static io.github.ticketrail.spring.Servers.application;
import static org.assertj.core.api.Assertions.assertThat;
import static org.junit.jupiter.params.provider.Arguments.arguments;

import io.github.ticketrail.client.Call;
import io.github.ticketrail.client.Inbox;
import io.github.ticketrail.client.Message;
import jakarta.transaction.Transactional.TxType;
import java.sql.Connection;
import java.util.concurrent.CompletableFuture;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.Arguments;
import org.junit.jupiter.params.provider.MethodSource;
import org.springframework.aop.framework.ProxyFactory;
import org.springframework.scheduling.annotation.Async;
import org.springframework.transaction.annotation.Propagation;
import org.springframework.transaction.annotation.Transactional;

/** A method that cannot work fails the start, and the error names it. */
class SignatureTest {
    static class TwoBodies {
        @TicketrailListener("q")
        void on(String body, int more) {}
    }

    static class ListenerWithCall {
        @TicketrailListener("q")
        void on(Call call) {}
    }

    static class WithMessage {
        @TicketrailListener("q")
        void on(Message message) {}
    }

    static class Static {
        @TicketrailListener("q")
        static void on() {}
    }

    static class ReturnsFuture {
        @TicketrailListener("q")
        CompletableFuture<String> on() {
            return new CompletableFuture<>();
        }
    }

    static class Asynchronous {
        @Async
        @TicketrailListener("q")
        void on() {}
    }

    static class UnknownPlaceholder {
        @TicketrailListener("${absent}")
        void on() {}
    }

    static class NoQueue {
        @TicketrailListener({})
        void on() {}
    }

    static class WrongConcurrency {
        @TicketrailListener(value = "q", concurrency = "many")
        void on() {}
    }

    static class WrongLease {
        @SagaStep(value = "q", lease = "1ms")
        void on() {}
    }

    static class ConnectionOutsideTransaction {
        @SagaStep("q")
        void on(Connection db) {}
    }

    static class TransactionOfAnotherInbox {
        @SagaStep(value = "q", inTransaction = true)
        void on() {}
    }

    static class TransactionInMemory {
        @SagaUndo(value = "q", inTransaction = true)
        void on(Connection db) {}
    }

    static class TwoSteps {
        @SagaStep("q")
        void on() {}

        @SagaStep("q")
        void on(String input) {}
    }

    static class TwoOptions {
        @SagaStep("q")
        void step() {}

        @SagaUndo(value = "q", concurrency = "2")
        void on() {}
    }

    static class AskWithoutUndo {
        @SagaAsk("q")
        boolean on() {
            return true;
        }
    }

    static class AskWithoutAnswer {
        @SagaAsk("q")
        void on() {}
    }

    static class NewTransaction {
        @Transactional(propagation = Propagation.REQUIRES_NEW)
        @TicketrailListener(value = "q", inTransaction = true)
        void on() {}
    }

    @Transactional(propagation = Propagation.NOT_SUPPORTED)
    static class ClassWithoutTransaction {
        @SagaStep(value = "q", inTransaction = true)
        void on() {}
    }

    @Transactional(propagation = Propagation.NEVER)
    interface Never {
        void on();
    }

    static class InterfaceWithoutTransaction implements Never {
        @Override
        @SagaUndo(value = "q", inTransaction = true)
        public void on() {}
    }

    static class NewJakartaTransaction {
        @jakarta.transaction.Transactional(TxType.REQUIRES_NEW)
        @SagaStep(value = "q", inTransaction = true)
        void on() {}
    }

    @Transactional(readOnly = true)
    static class ReadOnly {
        @TicketrailListener(value = "q", inTransaction = true)
        void on() {}
    }

    static Stream<Arguments> wrong() {
        return Stream.of(
                arguments(NewTransaction.class, "it is @Transactional with REQUIRES_NEW"),
                arguments(ClassWithoutTransaction.class, "it is @Transactional with NOT_SUPPORTED"),
                arguments(InterfaceWithoutTransaction.class, "it is @Transactional with NEVER"),
                arguments(NewJakartaTransaction.class, "it is @Transactional with REQUIRES_NEW"),
                arguments(ReadOnly.class, "it is @Transactional with readOnly"),
                arguments(TwoBodies.class, "parameter 2 is a body too"),
                arguments(ListenerWithCall.class, "[a body, a Task] as parameters, but parameter 1 is a Call"),
                arguments(WithMessage.class, "a body of your own type"),
                arguments(Static.class, "it is static"),
                arguments(ReturnsFuture.class, "it returns a CompletableFuture"),
                arguments(Asynchronous.class, "it is @Async"),
                arguments(UnknownPlaceholder.class, "placeholder 'absent'"),
                arguments(NoQueue.class, "the names of queues"),
                arguments(WrongConcurrency.class, "a number as the concurrency, but it is many"),
                arguments(WrongLease.class, "a lease"),
                arguments(ConnectionOutsideTransaction.class, "parameter 1 is a Connection"),
                arguments(TransactionOfAnotherInbox.class, "its own Inbox bean"),
                arguments(TransactionInMemory.class, "it is in memory"),
                arguments(TwoSteps.class, "one handler for q"),
                arguments(TwoOptions.class, "one concurrency and one lease for q"),
                arguments(AskWithoutUndo.class, "q has none"),
                arguments(AskWithoutAnswer.class, "boolean, but it is void"));
    }

    @ParameterizedTest
    @MethodSource("wrong")
    void failsTheStart(Class<?> bean, String why) {
        application().withBean(Inbox.class, Inbox::memory).withBean(bean).run(context ->
                assertThat(context).getFailure().hasMessageContainingAll(" on " + bean.getName() + ".on: ", why));
    }

    static class Final {
        @TicketrailListener("q")
        final void on() {}
    }

    @Test
    void aFinalMethodBehindAProxyFailsTheStart() {
        application().withBean(Final.class, () -> (Final) new ProxyFactory(new Final()).getProxy())
                .run(context -> assertThat(context).getFailure().hasMessageContaining("it is final or private"));
    }
}
