package io.github.ticketrail.spring;

import java.lang.reflect.Method;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.annotation.AnnotationTransactionAttributeSource;

/** Checks the {@code @Transactional} of a handler with {@code inTransaction}. It needs spring-tx, which is optional. */
final class TransactionAttributes {
    private TransactionAttributes() {}

    /** Changes outside the inbox's transaction would be made twice after a crash, or be lost although the message is acked. */
    static void requireJoining(Class<?> type, Method method) {
        // As Spring's proxies find it: on the method, its class or an interface, and also if the method is not public.
        TransactionDefinition attribute = new AnnotationTransactionAttributeSource(false).getTransactionAttribute(method, type);
        if (attribute == null) {
            return;
        }
        String found = switch (attribute.getPropagationBehavior()) {
            case TransactionDefinition.PROPAGATION_REQUIRES_NEW -> "REQUIRES_NEW";
            case TransactionDefinition.PROPAGATION_NOT_SUPPORTED -> "NOT_SUPPORTED";
            case TransactionDefinition.PROPAGATION_NEVER -> "NEVER";
            default -> attribute.isReadOnly() ? "readOnly" : null;
        };
        if (found != null) {
            throw new IllegalArgumentException("expected a method that writes in the inbox's transaction, but it is @Transactional "
                    + "with " + found + "; give the method a plain @Transactional, or remove inTransaction");
        }
    }
}
