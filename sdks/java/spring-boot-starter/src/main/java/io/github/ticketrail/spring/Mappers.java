package io.github.ticketrail.spring;

import com.fasterxml.jackson.databind.ObjectMapper;
import io.github.ticketrail.client.JacksonCodec;
import io.github.ticketrail.client.JsonCodec;
import org.springframework.beans.factory.ListableBeanFactory;
import org.springframework.util.ClassUtils;

/** Finds the application's JSON mapper: Jackson 3 in Spring Boot 4, and Jackson 2 in Spring Boot 3. */
final class Mappers {
    private Mappers() {}

    static JsonCodec codec(ListableBeanFactory beans) {
        boolean hasJackson3 = ClassUtils.isPresent("tools.jackson.databind.json.JsonMapper", Mappers.class.getClassLoader());
        JsonCodec codec = hasJackson3 ? Jackson3Codec.find(beans) : null;
        if (codec != null) {
            return codec;
        }
        var mapper = beans.getBeanProvider(ObjectMapper.class).getIfAvailable();
        return mapper == null ? JacksonCodec.create() : JacksonCodec.of(mapper);
    }
}
