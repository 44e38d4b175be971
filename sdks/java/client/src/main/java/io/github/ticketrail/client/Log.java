package io.github.ticketrail.client;

/** The SDK's logger. */
final class Log {
    static final System.Logger LOG = System.getLogger("io.github.ticketrail.client");

    private Log() {}
}
