package quickcart;

import com.zaxxer.hikari.HikariDataSource;
import io.github.ticketrail.client.Inbox;
import io.github.ticketrail.client.PostgresInbox;
import io.github.ticketrail.client.TicketrailClient;
import io.github.ticketrail.client.Worker;
import java.nio.file.Path;
import java.util.List;

/** Runs one of QuickCart's workers. Start reading at {@link Courier}; crates/quickcart/README.md describes the shop. */
public final class Main {
    private Main() {}

    /** Runs the worker that the argument names, until the process is asked to stop. */
    public static void main(String[] args) {
        if (args.length != 1 || !List.of("courier", "fraud").contains(args[0])) {
            System.err.println("usage: quickcart courier|fraud");
            System.exit(2);
        }
        Path dir = Path.of(System.getenv().getOrDefault("QUICKCART_DIR", "quickcart-data"));
        Desk desk = new Desk(dir, args[0]);
        if (System.getenv("QUICKCART_STEERED") != null) {
            desk.followStdin();
        }
        try (TicketrailClient client = TicketrailClient.create()) {
            Worker worker = args[0].equals("courier")
                    ? new Courier(new Couriers(dir)).start(client, inbox(), desk)
                    : Fraud.start(client);
            // With the SDK's stopOnShutdown(), SIGTERM gives the exit code 143. The demo expects 0 of a graceful stop.
            Runtime.getRuntime().addShutdownHook(new Thread(() -> {
                worker.close();
                Runtime.getRuntime().halt(worker.failure().isPresent() ? 1 : 0);
            }));
            worker.await();
        }
    }

    private static Inbox inbox() {
        String url = System.getenv().getOrDefault("QUICKCART_DATABASE_URL", "");
        if (!url.startsWith("postgresql://")) {
            System.err.println("expected a postgresql:// URL in QUICKCART_DATABASE_URL, but there is none");
            System.exit(1);
        }
        HikariDataSource pool = new HikariDataSource();
        pool.setJdbcUrl("jdbc:" + url);
        PostgresInbox inbox = PostgresInbox.of(pool);
        inbox.createTable();
        return inbox;
    }
}
