package io.github.ticketrail.client;

/** Finds out whether a call of a step that did not end took effect. */
@FunctionalInterface
public interface AskHandler {
    /** Returns whether the other side has an effect under {@link Call#forwardKey}. */
    boolean hadEffect(Call call) throws Exception;
}
