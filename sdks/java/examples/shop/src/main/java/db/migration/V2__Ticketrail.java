package db.migration;

import io.github.ticketrail.client.Outbox;
import org.flywaydb.core.api.migration.BaseJavaMigration;
import org.flywaydb.core.api.migration.Context;

/** Creates the outbox and the inbox. */
public class V2__Ticketrail extends BaseJavaMigration {
    @Override
    public void migrate(Context context) {
        Outbox.install(context.getConnection());
    }
}
