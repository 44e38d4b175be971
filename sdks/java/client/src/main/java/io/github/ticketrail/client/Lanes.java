package io.github.ticketrail.client;

import java.util.ArrayList;
import java.util.Comparator;
import java.util.List;

/** Spreads long polls over connections. A proxy may allow 100 streams on one, and other calls must not queue behind them. */
final class Lanes {
    private static final int WAITS_ON_MAIN = 32;
    private static final int WAITS_ON_OTHERS = 90;
    private static final int MOST = 64;

    /** One set of connections. */
    static final class Lane {
        final Routes routes;
        private int room;

        private Lane(Routes routes, int room) {
            this.routes = routes;
            this.room = room;
        }
    }

    private final Lane main;
    private final List<Lane> others = new ArrayList<>();
    private boolean closed;

    Lanes(Routes main) {
        this.main = new Lane(main, WAITS_ON_MAIN);
    }

    synchronized Lane enter() {
        Lane lane = main.room > 0 || closed ? main : other();
        lane.room--;
        return lane;
    }

    private Lane other() {
        if (others.size() < MOST && others.stream().allMatch(lane -> lane.room <= 0)) {
            others.add(new Lane(main.routes.another(), WAITS_ON_OTHERS));
        }
        return others.stream().max(Comparator.comparingInt(lane -> lane.room)).orElseThrow();
    }

    synchronized void leave(Lane lane) {
        lane.room++;
    }

    synchronized void close() {
        closed = true;
        others.forEach(lane -> lane.routes.close());
    }
}
