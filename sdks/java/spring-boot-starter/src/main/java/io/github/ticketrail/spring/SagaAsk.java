package io.github.ticketrail.spring;

import java.lang.annotation.Documented;
import java.lang.annotation.ElementType;
import java.lang.annotation.Retention;
import java.lang.annotation.RetentionPolicy;
import java.lang.annotation.Target;

/**
 * Finds out whether a call of a step that did not end took effect, so that its {@link SagaUndo} need not wait for the timeout.
 * The method takes the {@link io.github.ticketrail.client.Call}, and returns a {@code boolean}.
 */
@Target({ElementType.METHOD, ElementType.ANNOTATION_TYPE})
@Retention(RetentionPolicy.RUNTIME)
@Documented
public @interface SagaAsk {
    /** The queue of the {@link SagaUndo}. It may hold {@code ${...}} placeholders. */
    String value();
}
