package io.github.ticketrail.client;

import io.github.ticketrail.v1.CommitRequest;
import io.github.ticketrail.v1.CompleteStepRequest;
import io.github.ticketrail.v1.NewEvent;
import io.github.ticketrail.v1.NewMessage;
import io.github.ticketrail.v1.SagaKey;
import io.github.ticketrail.v1.SagaPart;
import io.github.ticketrail.v1.StartSagaRequest;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.time.Instant;
import java.util.Map;
import java.util.regex.Pattern;

/**
 * The server's limits, so that a change which exceeds one fails in the caller's transaction and not in the relay. The options
 * check a priority, attempts and a backoff when they are set.
 */
final class Limits {
    /** The default limit of a body, and the limit of an input. */
    static final int BODY = 1 << 20;

    private static final int OUTPUT = 64 << 10;
    private static final int HEADERS = 16 << 10;
    private static final int TEXT = 512;
    private static final int FIELD = 256;
    private static final int ID = 200;
    private static final int TAGS = 64;
    private static final int SEARCH_KEYS = 3;
    private static final Duration LONGEST = Duration.ofDays(366);
    private static final Pattern NAME = Pattern.compile("(?!\\.)[\\w./:-]{1,200}(?<!\\.)");

    private Limits() {}

    static void check(CommitRequest parts, int bodyBytes) {
        parts.getEnqueueList().forEach(part -> message(part.getQueue(), part.getMessage(), bodyBytes));
        parts.getPublishList().forEach(part -> event(part.getTopic(), part.getEvent(), bodyBytes));
        parts.getSagaList().forEach(Limits::saga);
    }

    private static void message(String queue, NewMessage message, int bodyBytes) {
        name("queue", queue);
        bytes("body", message.getBody().size(), bodyBytes);
        text("content_type", message.getContentType(), FIELD);
        text("type", message.getType(), FIELD);
        id("group", message.getGroup(), 0, FIELD);
        id("dedup_id", message.getDedupId(), 0, FIELD);
        headers(message.getHeadersMap());
        if (Wire.nanos(message.getDelay()) > LONGEST.toNanos()) {
            throw refused("delay", "at most 366 days", Time.text(Duration.ofNanos(Wire.nanos(message.getDelay()))));
        }
    }

    private static void event(String topic, NewEvent event, int bodyBytes) {
        name("topic", topic);
        bytes("body", event.getBody().size(), bodyBytes);
        text("content_type", event.getContentType(), FIELD);
        text("type", event.getType(), FIELD);
        id("event_id", event.getEventId(), 0, FIELD);
        id("aggregate_id", event.getAggregateId(), 0, FIELD);
        headers(event.getHeadersMap());
        if (event.getTagsCount() > TAGS || event.containsTags("")) {
            throw refused("tags", "at most " + TAGS + ", each with a name", event.getTagsMap().keySet());
        }
        event.getTagsMap().forEach((name, value) -> {
            text("tags", name, FIELD);
            text("tags", value, FIELD);
        });
    }

    private static void saga(SagaPart part) {
        SagaKey saga = OutboxTable.saga(part);
        name("definition", saga.getDefinition());
        id("id", saga.getId(), 1, ID);
        if (part.hasStart()) {
            start(part.getStart());
        } else if (part.hasComplete()) {
            CompleteStepRequest signal = part.getComplete();
            text("step", signal.getStep(), FIELD);
            bytes("output", signal.getOutput().size(), OUTPUT);
            text("code", signal.getFailure().getCode(), FIELD);
            text("text", signal.getFailure().getText(), TEXT);
        } else {
            text("reason", part.getCancel().getReason(), TEXT);
        }
    }

    private static void start(StartSagaRequest start) {
        bytes("input", start.getInput().size(), BODY);
        headers(start.getHeadersMap());
        if (start.getSearchKeysCount() > SEARCH_KEYS) {
            throw refused("search_keys", "at most " + SEARCH_KEYS, start.getSearchKeysCount());
        }
        start.getSearchKeysList().forEach(key -> id("search_keys", key, 1, FIELD));
        if (start.hasDeadline()) {
            Instant deadline = Wire.instant(start.getDeadline());
            Instant now = Instant.now();
            if (!deadline.isAfter(now) || deadline.isAfter(now.plus(LONGEST))) {
                throw refused("deadline", "a time within the next 366 days", deadline);
            }
        }
    }

    private static void name(String field, String name) {
        if (!NAME.matcher(name).matches()) {
            throw refused(field, "1 to 200 of A-Z a-z 0-9 . _ - / : with no dot at either end", '"' + name + '"');
        }
    }

    private static void id(String field, String id, int least, int most) {
        text(field, id, most);
        if (size(id) < least || id.chars().anyMatch(Character::isISOControl)) {
            throw refused(field, least + " to " + most + " bytes without control characters", '"' + id + '"');
        }
    }

    private static void headers(Map<String, String> headers) {
        if (headers.containsKey("")) {
            throw refused("headers", "a name for each", "an empty one");
        }
        bytes("headers", headers.entrySet().stream().mapToInt(each -> size(each.getKey()) + size(each.getValue())).sum(), HEADERS);
    }

    private static void text(String field, String text, int most) {
        bytes(field, size(text), most);
    }

    private static int size(String text) {
        return text.getBytes(StandardCharsets.UTF_8).length;
    }

    private static void bytes(String field, int size, int most) {
        if (size > most) {
            throw refused(field, "at most " + most + " bytes", size);
        }
    }

    private static RefusedException refused(String field, String expected, Object got) {
        return new RefusedException(field + ": expected " + expected + ", but got " + got, "INVALID", Map.of("field", field), null);
    }
}
