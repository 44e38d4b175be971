package io.github.ticketrail.client;

import io.github.ticketrail.v1.Enqueue;
import io.github.ticketrail.v1.Publish;
import io.github.ticketrail.v1.ScheduleSettings;
import io.github.ticketrail.v1.ScheduledSaga;
import java.time.Instant;
import java.time.ZoneId;
import java.time.ZoneOffset;
import java.util.function.BiConsumer;

/**
 * When a {@link Schedule} runs, and what a run does. The expression is one of cron, such as {@code 30 2 * * MON-FRI}, or an
 * interval such as {@code @every 90s}. Each option changes and returns this object.
 */
public final class ScheduleSpec {
    /** What happens if the last run is unfinished when the next one is due. */
    public enum Overlap {
        /** The new run is skipped. */
        FORBID,
        /** The new run starts alongside it. */
        ALLOW,
        /** The last run's message is cancelled if no worker has it; otherwise the new run is skipped. */
        REPLACE
    }

    private final ScheduleSettings.Builder options = ScheduleSettings.newBuilder();
    private final BiConsumer<Wire, ScheduleSettings.Builder> target;

    private ScheduleSpec(String expression, BiConsumer<Wire, ScheduleSettings.Builder> target) {
        options.setExpression(expression);
        this.target = target;
    }

    /** Each run sends a body, or a {@link Message} without a delay and a dedup id. */
    public static ScheduleSpec send(String expression, String queue, Object message) {
        Message part = Message.from(message);
        return new ScheduleSpec(
                expression, (wire, settings) -> settings.setEnqueue(Enqueue.newBuilder().setQueue(queue).setMessage(part.toWire(wire))));
    }

    /** Each run publishes an event, which has neither an id nor a version. */
    public static ScheduleSpec publish(String expression, String topic, Event event) {
        return new ScheduleSpec(
                expression, (wire, settings) -> settings.setPublish(Publish.newBuilder().setTopic(topic).setEvent(event.toWire(wire))));
    }

    /** Each run starts a saga, whose id is the schedule's name and the planned time. */
    public static ScheduleSpec start(String expression, String definition, Object input) {
        return new ScheduleSpec(expression, (wire, settings) -> settings.setSaga(ScheduledSaga.newBuilder()
                .setDefinition(definition)
                .setInput(wire.bodies.encode(input))
                .setContentType(Bodies.contentType("", input))));
    }

    /** Sets the time zone of a cron expression: a region such as {@code Europe/Berlin}. Default: UTC. */
    public ScheduleSpec timeZone(ZoneId zone) {
        options.setTimeZone(zone.equals(ZoneOffset.UTC) ? "UTC" : zone.getId());
        return this;
    }

    /** Sets what happens if the last run is unfinished. Default: {@link Overlap#FORBID}, and for events {@link Overlap#ALLOW}. */
    public ScheduleSpec overlap(Overlap overlap) {
        options.setOverlap(io.github.ticketrail.v1.Overlap.valueOf("OVERLAP_" + overlap.name()));
        return this;
    }

    /** Sets how many missed runs start late after an outage, 0 to 100; more than 1 only with {@link Overlap#ALLOW}. Default: 1. */
    public ScheduleSpec catchUp(int runs) {
        options.setCatchUp(Settings.within("a number of runs", runs, 0, 100));
        return this;
    }

    /** Plans no run before this time. */
    public ScheduleSpec from(Instant start) {
        options.setStart(Wire.timestamp(start));
        return this;
    }

    /** Plans no run at or after this time. */
    public ScheduleSpec until(Instant end) {
        options.setEnd(Wire.timestamp(end));
        return this;
    }

    ScheduleSettings toWire(Wire wire) {
        ScheduleSettings.Builder settings = options.clone();
        // Otherwise every run would join the trace of the call that has stored the schedule.
        target.accept(new Wire(wire.namespace, wire.bodies, Tracing.none()), settings);
        return settings.build();
    }
}
