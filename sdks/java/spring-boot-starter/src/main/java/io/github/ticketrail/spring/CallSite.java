package io.github.ticketrail.spring;

import org.jspecify.annotations.Nullable;
import org.springframework.transaction.TransactionStatus;
import org.springframework.transaction.interceptor.TransactionAspectSupport;
import org.springframework.transaction.support.TransactionTemplate;

/**
 * Where a thread is: in which {@code @Transactional} method, and in how many templates inside that method. Spring tells whose
 * transaction the method has, but not whose a template has joined.
 */
record CallSite(@Nullable TransactionStatus method, long templates) {
    /** It reaches a protected method. The public one throws outside a method, which is too slow for each transaction. */
    private abstract static class Aspect extends TransactionAspectSupport {
        static @Nullable TransactionStatus status() {
            TransactionInfo info = currentTransactionInfo();
            return info == null ? null : info.getTransactionStatus();
        }
    }

    /** The start of the innermost method. */
    static CallSite ofMethod() {
        return new CallSite(Aspect.status(), 0);
    }

    static CallSite here() {
        return new CallSite(Aspect.status(), StackWalker.getInstance().walk(frames -> frames
                .takeWhile(frame -> !frame.getClassName().equals(TransactionAspectSupport.class.getName()))
                .filter(frame -> frame.getClassName().equals(TransactionTemplate.class.getName()))
                .count()));
    }

    @SuppressWarnings("ReferenceEquality") // Two calls of one method differ only in their identity.
    boolean isInTemplateSince(CallSite earlier) {
        return templates > (method == earlier.method ? earlier.templates : 0);
    }
}
