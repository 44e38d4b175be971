package io.github.ticketrail.client;

import java.nio.charset.StandardCharsets;
import java.util.List;

/** Writes a stack trace within the server's limit. What is cut is the middle: the frames where the failure began stay. */
final class StackTraces {
    private static final int BYTES = 4 << 10;
    /** The share of all exceptions around the root cause, and the frames of each. */
    private static final int OUTER_BYTES = 1_536;
    private static final int OUTER_FRAMES = 3;
    private static final int LINE_BYTES = 300;
    /** Room for the line that counts the frames which are left out. */
    private static final int MORE_BYTES = 32;

    private StackTraces() {}

    static String of(Throwable error) {
        List<Throwable> chain = Causes.chain(error);
        StringBuilder text = new StringBuilder();
        int used = 0;
        for (Throwable outer : chain.subList(0, chain.size() - 1)) {
            String section = section(title(outer, error), outer.getStackTrace(), OUTER_FRAMES, OUTER_BYTES);
            if (used + size(section) > OUTER_BYTES) {
                break;
            }
            text.append(section);
            used += size(section);
        }
        Throwable root = chain.getLast();
        return text + section(title(root, error), root.getStackTrace(), Integer.MAX_VALUE, BYTES - used);
    }

    /** Where a thread is. */
    static String of(String title, StackTraceElement[] frames) {
        return section(title, frames, Integer.MAX_VALUE, BYTES);
    }

    @SuppressWarnings("ReferenceEquality") // It asks for a position in the chain, whose errors may be equal.
    private static String title(Throwable cause, Throwable outermost) {
        return (cause == outermost ? "" : "Caused by: ") + cause;
    }

    private static String section(String title, StackTraceElement[] frames, int mostFrames, int mostBytes) {
        StringBuilder text = new StringBuilder(line(title));
        int used = size(text.toString()) + MORE_BYTES;
        int shown = 0;
        for (; shown < Math.min(frames.length, mostFrames); shown++) {
            String line = line("\tat " + frames[shown]);
            used += size(line);
            if (used > mostBytes) {
                break;
            }
            text.append(line);
        }
        return text + (shown < frames.length ? "\t... " + (frames.length - shown) + " more\n" : "");
    }

    private static String line(String text) {
        return Wire.cut(text, LINE_BYTES) + "\n";
    }

    private static int size(String text) {
        return text.getBytes(StandardCharsets.UTF_8).length;
    }
}
