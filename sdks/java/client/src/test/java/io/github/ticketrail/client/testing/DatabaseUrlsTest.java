package io.github.ticketrail.client.testing;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import org.junit.jupiter.api.Test;

class DatabaseUrlsTest {
    @Test
    void aJdbcUrlKeepsWhatSaysWhereTheOutboxIs() {
        assertEquals("postgres://a@db/shop?x=1", DatabaseUrls.forRail("postgres://a@db/shop?x=1"));
        assertEquals("postgresql://db:5433/shop", DatabaseUrls.forRail("jdbc:postgresql://db:5433/shop?loggerLevel=OFF"));
        assertEquals("postgresql://db/shop?password=a%20b%26&options=-c%20search_path%3Down",
                DatabaseUrls.forRail("jdbc:postgresql://db/shop?currentSchema=own&password=a+b%26"));
        assertEquals("postgresql://db/shop?options=-c%20search_path%3Da%2C%5C%20b",
                DatabaseUrls.forRail("jdbc:postgresql://db/shop?currentSchema=own&currentSchema=a%2C+b"));
        assertThrows(IllegalArgumentException.class, () -> DatabaseUrls.forRail("jdbc:h2:mem:"));
    }
}
