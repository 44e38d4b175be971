package io.github.ticketrail.client;

import org.jspecify.annotations.Nullable;

/**
 * Carries out a step of a saga, or undoes it.
 *
 * @param <T> the type of the saga's input, or of the item in a step with {@code each}
 */
@FunctionalInterface
public interface StepHandler<T> {
    /** Does the work, and ends as a {@link Handler} does. It must have no effect after {@link Call#deadline}. */
    @Nullable Object handle(T input, Call call) throws Exception;
}
