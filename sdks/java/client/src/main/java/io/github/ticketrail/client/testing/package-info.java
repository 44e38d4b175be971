/** Help for tests: a handler without a server, and a real server without Docker. */
@NullMarked
package io.github.ticketrail.client.testing;

import org.jspecify.annotations.NullMarked;
