/**
 * Queues, workers and sagas on a Ticketrail cluster. Begin with {@link io.github.ticketrail.client.TicketrailClient}.
 *
 * <p>Calls block, and throw only unchecked exceptions. Clients, queues, topics, sagas, workers and inboxes are safe for use by
 * several threads; builders, messages, events and commits are not.
 */
@NullMarked
package io.github.ticketrail.client;

import org.jspecify.annotations.NullMarked;
