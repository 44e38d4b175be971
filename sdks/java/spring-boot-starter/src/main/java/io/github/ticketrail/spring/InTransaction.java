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
    private UnaryOperator<Connection> timed = UnaryOperator.identity();

    /** {@code attributes} gives the inbox's transactions those of the method's {@code @Transactional}. */
    InTransaction(HandlerMethod method, UnaryOperator<Transactions> attributes) {
        this.method = method;
        this.attributes = attributes;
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
        return method.call(body, task, null, timed.apply(db));
    }

    @Override
    public @Nullable Object handle(Object input, Call call, Connection db) throws Exception {
        return method.call(input, call.task(), call, timed.apply(db));
    }
}
