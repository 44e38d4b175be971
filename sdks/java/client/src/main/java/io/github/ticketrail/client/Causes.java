package io.github.ticketrail.client;

import java.sql.SQLException;
import java.util.ArrayList;
import java.util.List;
import java.util.Objects;

/** What an exception's chain of causes says about a failure. */
final class Causes {
    /** A chain can be a cycle. */
    private static final int DEPTH = 32;
    /** The most bytes of a text that leave room for its root cause. */
    private static final int OUTER_BYTES = 300;

    private Causes() {}

    /** The exception and its causes, from the outside in. */
    static List<Throwable> chain(Throwable error) {
        List<Throwable> chain = new ArrayList<>();
        for (Throwable cause = error; cause != null && chain.size() < DEPTH; cause = cause.getCause()) {
            chain.add(cause);
        }
        return chain;
    }

    /** The name of the network's exception, if there is one in the chain, and otherwise that of the outermost. */
    static String code(Throwable error) {
        String name = chain(error).stream().map(cause -> cause.getClass().getName())
                .filter(candidate -> candidate.startsWith("java.net."))
                .findFirst()
                .orElse(error.getClass().getName());
        return name.substring(Math.max(name.lastIndexOf('.'), name.lastIndexOf('$')) + 1);
    }

    /** The exception's text, with that of its root cause. */
    @SuppressWarnings("ReferenceEquality") // An error without a cause is its own root.
    static String text(Throwable error) {
        List<Throwable> chain = chain(error);
        Throwable root = chain.getLast();
        String outer = Objects.toString(error.getMessage(), "");
        String inner = Objects.toString(root.getMessage(), root.getClass().getName());
        if (root == error || outer.equals(inner) || Wire.text(outer).contains(inner)) {
            return outer;
        }
        return Wire.cut(outer, OUTER_BYTES) + ": " + inner;
    }

    static boolean hasSqlState(Throwable error, String state) {
        return chain(error).stream().anyMatch(cause -> cause instanceof SQLException sql && state.equals(sql.getSQLState()));
    }

    /** The first SQLSTATE in the chain; empty if there is none. */
    static String sqlState(Throwable error) {
        for (Throwable cause : chain(error)) {
            if (cause instanceof SQLException sql && sql.getSQLState() != null) {
                return sql.getSQLState();
            }
        }
        return "";
    }
}
