package io.github.ticketrail.client;

import java.time.Instant;
import java.util.List;

/** A schedule, as it was when it was read. Only the SDK implements this. */
public interface ScheduleInfo {
    /** Returns its name. */
    String name();

    /** Returns its cron expression, or its {@code @every}. */
    String expression();

    /** Returns the IANA name of its time zone. */
    String timeZone();

    /** Returns whether it is paused. */
    boolean isPaused();

    /** Returns its next planned times: up to five, and one in a list of schedules. */
    List<Instant> nextRuns();
}
