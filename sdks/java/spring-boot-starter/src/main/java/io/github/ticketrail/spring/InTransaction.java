package io.github.ticketrail.spring;

import io.github.ticketrail.client.Call;
import io.github.ticketrail.client.DatabaseHandler;
import io.github.ticketrail.client.Task;
import io.github.ticketrail.client.TransactionHandler;
import io.github.ticketrail.client.Transactions;
import io.github.ticketrail.client.internal.ChoosesTransactions;
import java.sql.Connection;
import java.util.function.UnaryOperator;
import org.jspecify.annotations.Nullable;

/** A listener, a step or an undo with {@code inTransaction}. */
final class InTransaction implements DatabaseHandler<Object>, TransactionHandler<Object>, ChoosesTransactions {
    private final HandlerMethod method;
    private final UnaryOperator<Transactions> attributes;
    private final UnaryOperator<Exception> failures;
    private UnaryOperator<Connection> timed = UnaryOperator.identity();

    /** The operators apply the method's {@code @Transactional} to the inbox's transactions, and to what the method throws. */
    InTransaction(HandlerMethod method, UnaryOperator<Transactions> attributes, UnaryOperator<Exception> failures) {
        this.method = method;
        this.attributes = attributes;
        this.failures = failures;
    }

    @Override
    public Transactions choose(Transactions ofInbox) {
        Transactions chosen = attributes.apply(ofInbox);
        if (chosen instanceof SpringTransactions spring) {
            timed = spring::timed;
        }
        return chosen;
    }

    @Override
    public @Nullable Object handle(Object body, Task task, Connection db) throws Exception {
        return call(body, task, null, db);
    }

    @Override
    public @Nullable Object handle(Object input, Call call, Connection db) throws Exception {
        return call(input, call.task(), call, db);
    }

    private @Nullable Object call(Object body, Task task, @Nullable Call call, Connection db) throws Exception {
        try {
            return method.call(body, task, call, timed.apply(db));
        } catch (Exception error) {
            throw failures.apply(error);
        }
    }
}
