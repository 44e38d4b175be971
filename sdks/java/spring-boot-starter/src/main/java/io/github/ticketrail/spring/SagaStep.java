package io.github.ticketrail.spring;

import java.lang.annotation.Documented;
import java.lang.annotation.ElementType;
import java.lang.annotation.Retention;
import java.lang.annotation.RetentionPolicy;
import java.lang.annotation.Target;

/**
 * Carries out a step of a saga with a method of a bean. It ends as a {@link TicketrailListener} does. The inbox in the database
 * of the application keeps it from running once the step is done or undone.
 *
 * <p>The method may take the input of the saga, decoded as its type, and the {@link io.github.ticketrail.client.Call}, in any
 * order. Each text attribute may hold {@code ${...}} placeholders.
 */
@Target({ElementType.METHOD, ElementType.ANNOTATION_TYPE})
@Retention(RetentionPolicy.RUNTIME)
@Documented
public @interface SagaStep {
    /** The step's {@code queue} in the saga's definition. */
    String value();

    /**
     * Whether the method runs in the Spring transaction that writes the inbox's record, so that its changes through JDBC or JPA
     * commit with that record. It may then take the {@link java.sql.Connection} too. It must change nothing but this database.
     */
    boolean inTransaction() default false;

    /** How many calls from this queue run at a time. Default: {@code ticketrail.workers.concurrency}. */
    String concurrency() default "";

    /** The lease, such as {@code 30s}. It is extended while the method runs. Default: that of the queue. */
    String lease() default "";
}
