package io.github.ticketrail.spring;

import java.lang.annotation.Documented;
import java.lang.annotation.ElementType;
import java.lang.annotation.Retention;
import java.lang.annotation.RetentionPolicy;
import java.lang.annotation.Target;

/**
 * Calls a method of a bean for each message of a queue. To return acks the message, with the result as its output; to throw
 * retries it, unless a {@link io.github.ticketrail.client.TaskException} says otherwise.
 *
 * <p>The method may take the body, decoded as its type, and the {@link io.github.ticketrail.client.Task}, in any order. Each
 * attribute may hold {@code ${...}} placeholders.
 */
@Target({ElementType.METHOD, ElementType.ANNOTATION_TYPE})
@Retention(RetentionPolicy.RUNTIME)
@Documented
public @interface TicketrailListener {
    /** The queues, 1 to 16. The messages of earlier queues come first. */
    String[] value();

    /**
     * Whether the method runs in the Spring transaction that writes the marker that its message is done, so that its changes
     * through JDBC or JPA commit with that marker. A message that comes again is then acked, and the method does not run. It may
     * take the {@link java.sql.Connection} too.
     */
    boolean inTransaction() default false;

    /** How many calls run at a time. Default: {@code ticketrail.workers.concurrency}. */
    String concurrency() default "";

    /** The lease, such as {@code 30s}. It is extended while the method runs. Default: the queue's. */
    String lease() default "";

    /**
     * The time after which the method is interrupted, and its message retried, such as {@code 2m}. Default: no limit, and 60 s in a
     * transaction.
     */
    String timeout() default "";
}
