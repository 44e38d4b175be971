package io.github.ticketrail.client;

import static org.junit.jupiter.api.Assertions.assertFalse;

import java.util.function.BooleanSupplier;

/** Waits for what another thread or process does. */
final class Poll {
    private Poll() {}

    static void until(String what, BooleanSupplier condition) {
        long deadline = System.nanoTime() + 30 * Time.SECOND;
        while (!condition.getAsBoolean()) {
            assertFalse(Time.isOver(deadline), "expected " + what + " within 30 s");
            Time.sleep(5 * Time.MILLISECOND);
        }
    }
}
