package io.github.ticketrail.spring;

import java.lang.annotation.Documented;
import java.lang.annotation.ElementType;
import java.lang.annotation.Retention;
import java.lang.annotation.RetentionPolicy;
import java.lang.annotation.Target;

/**
 * Undoes a step of a saga with a method of a bean, which is written as a {@link SagaStep} is. It runs only if there may be
 * something to undo, and must succeed if there is nothing left.
 */
@Target({ElementType.METHOD, ElementType.ANNOTATION_TYPE})
@Retention(RetentionPolicy.RUNTIME)
@Documented
public @interface SagaUndo {
    /** The step's {@code undo} in the saga's definition. */
    String value();

    /** As {@link SagaStep#inTransaction}. */
    boolean inTransaction() default false;

    /** How many calls from this queue run at a time. Default: {@code ticketrail.workers.concurrency}. */
    String concurrency() default "";

    /** The lease, such as {@code 30s}. It is extended while the method runs. Default: that of the queue. */
    String lease() default "";
}
