package io.github.ticketrail.client;

import io.github.ticketrail.v1.DeleteScheduleRequest;
import io.github.ticketrail.v1.DeleteScheduleResponse;
import io.github.ticketrail.v1.GetScheduleRequest;
import io.github.ticketrail.v1.GetScheduleResponse;
import io.github.ticketrail.v1.ListSchedulesRequest;
import io.github.ticketrail.v1.ListSchedulesResponse;
import io.github.ticketrail.v1.Pause;
import io.github.ticketrail.v1.PauseScheduleRequest;
import io.github.ticketrail.v1.PauseScheduleResponse;
import io.github.ticketrail.v1.PutScheduleRequest;
import io.github.ticketrail.v1.PutScheduleResponse;
import io.github.ticketrail.v1.ResumeScheduleRequest;
import io.github.ticketrail.v1.ResumeScheduleResponse;
import io.github.ticketrail.v1.TriggerScheduleRequest;
import io.github.ticketrail.v1.TriggerScheduleResponse;
import java.time.Instant;
import java.util.ArrayList;
import java.util.List;

/** A recurring message, event or saga. If it does not exist, each call but {@link #put} is refused with {@code SCHEDULE_NOT_FOUND}. */
public final class Schedule {
    private final TicketrailClient client;
    private final String name;

    Schedule(TicketrailClient client, String name) {
        this.client = client;
        this.name = name;
    }

    /** Returns the schedule's name. */
    public String name() {
        return name;
    }

    /** Creates the schedule, or replaces all its settings. A pause stays. */
    public void put(ScheduleSpec spec) {
        var request =
                PutScheduleRequest.newBuilder().setNamespace(client.namespace()).setSchedule(name).setSettings(spec.toWire(client.wire));
        client.calls.call(Calls.method("ScheduleService/PutSchedule", PutScheduleRequest::parser, PutScheduleResponse::parser),
                id -> request.setRequestId(id).build());
    }

    /** Returns the schedule, with its next runs. */
    public ScheduleInfo get() {
        var request = GetScheduleRequest.newBuilder().setNamespace(client.namespace()).setSchedule(name);
        var method = Calls.method("ScheduleService/GetSchedule", GetScheduleRequest::parser, GetScheduleResponse::parser);
        return info(client.calls.call(method, id -> request.build()).getSchedule());
    }

    /** Skips all runs until {@link #resume}. The reason is for people. */
    public void pause(String reason) {
        var request = PauseScheduleRequest.newBuilder().setNamespace(client.namespace()).setSchedule(name)
                .setPause(Pause.newBuilder().setReason(Wire.text(reason)));
        client.calls.call(Calls.method("ScheduleService/PauseSchedule", PauseScheduleRequest::parser, PauseScheduleResponse::parser),
                id -> request.setRequestId(id).build());
    }

    /** Ends a pause. */
    public void resume() {
        var request = ResumeScheduleRequest.newBuilder().setNamespace(client.namespace()).setSchedule(name);
        var method = Calls.method("ScheduleService/ResumeSchedule", ResumeScheduleRequest::parser, ResumeScheduleResponse::parser);
        client.calls.call(method, id -> request.setRequestId(id).build());
    }

    /** Starts an extra run now, even in a pause. If the overlap forbids that, it is refused with {@code RUN_UNFINISHED}. */
    public void trigger() {
        var request = TriggerScheduleRequest.newBuilder().setNamespace(client.namespace()).setSchedule(name);
        var method = Calls.method("ScheduleService/TriggerSchedule", TriggerScheduleRequest::parser, TriggerScheduleResponse::parser);
        client.calls.call(method, id -> request.setRequestId(id).build());
    }

    /** Deletes the schedule. Work that its runs have started continues. */
    public void delete() {
        var request = DeleteScheduleRequest.newBuilder().setNamespace(client.namespace()).setSchedule(name);
        var method = Calls.method("ScheduleService/DeleteSchedule", DeleteScheduleRequest::parser, DeleteScheduleResponse::parser);
        client.calls.call(method, id -> request.setRequestId(id).build());
    }

    static List<ScheduleInfo> list(TicketrailClient client) {
        var request = ListSchedulesRequest.newBuilder().setNamespace(client.namespace());
        var method = Calls.method("ScheduleService/ListSchedules", ListSchedulesRequest::parser, ListSchedulesResponse::parser);
        List<ScheduleInfo> all = new ArrayList<>();
        do {
            ListSchedulesResponse page = client.calls.call(method, id -> request.build());
            page.getSchedulesList().forEach(schedule -> all.add(info(schedule)));
            request.setPageToken(page.getNextPageToken());
        } while (!request.getPageToken().isEmpty());
        return List.copyOf(all);
    }

    private static ScheduleInfo info(io.github.ticketrail.v1.ScheduleInfo schedule) {
        record Info(String name, String expression, String timeZone, boolean isPaused, List<Instant> nextRuns)
                implements ScheduleInfo {}
        String zone = schedule.getSettings().getTimeZone();
        return new Info(schedule.getName(), schedule.getSettings().getExpression(), zone.isEmpty() ? "UTC" : zone,
                schedule.hasPause(), schedule.getNextRunsList().stream().map(Wire::instant).toList());
    }
}
