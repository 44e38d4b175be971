package io.github.ticketrail.client;

import io.github.ticketrail.v1.CommitRequest;
import io.github.ticketrail.v1.NewEvent;
import io.github.ticketrail.v1.NewMessage;
import io.github.ticketrail.v1.StartSagaRequest;
import java.util.Map;

/** The headers that hooks have added to a call. The caller's own win. */
record Headers(Map<String, String> added) {
    NewMessage addTo(NewMessage message) {
        return added.isEmpty() ? message : message.toBuilder().putAllHeaders(added).putAllHeaders(message.getHeadersMap()).build();
    }

    NewEvent addTo(NewEvent event) {
        return added.isEmpty() ? event : event.toBuilder().putAllHeaders(added).putAllHeaders(event.getHeadersMap()).build();
    }

    StartSagaRequest addTo(StartSagaRequest start) {
        return added.isEmpty() ? start : start.toBuilder().putAllHeaders(added).putAllHeaders(start.getHeadersMap()).build();
    }

    CommitRequest addTo(CommitRequest commit) {
        if (added.isEmpty()) {
            return commit;
        }
        CommitRequest.Builder changed = commit.toBuilder().clearEnqueue().clearPublish().clearSaga();
        commit.getEnqueueList().forEach(part -> changed.addEnqueue(part.toBuilder().setMessage(addTo(part.getMessage()))));
        commit.getPublishList().forEach(part -> changed.addPublish(part.toBuilder().setEvent(addTo(part.getEvent()))));
        commit.getSagaList().forEach(
                part -> changed.addSaga(part.hasStart() ? part.toBuilder().setStart(addTo(part.getStart())).build() : part));
        return changed.build();
    }
}
