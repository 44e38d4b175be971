package io.github.ticketrail.spring;

import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.SerializationFeature;
import io.github.ticketrail.client.JacksonCodec;
import io.github.ticketrail.client.JsonCodec;
import io.github.ticketrail.client.internal.OnlyData;
import io.github.ticketrail.client.internal.WholeBigIntegers;
import java.io.IOException;
import java.lang.reflect.Type;
import org.jspecify.annotations.Nullable;
import org.springframework.util.function.SingletonSupplier;

/** JSON with a copy of the application's Jackson 2 mapper, and the checks of the default codec. */
final class Jackson2Codec implements JsonCodec {
    /** The copy is made at the first use, because other beans may configure the original while the application starts. */
    private final SingletonSupplier<JacksonCodec> codec;

    Jackson2Codec(ObjectMapper original) {
        codec = SingletonSupplier.of(() -> JacksonCodec.of(
                new Copy(original).registerModules(OnlyData.module(), WholeBigIntegers.module())
                        .enable(SerializationFeature.ORDER_MAP_ENTRIES_BY_KEYS)));
    }

    @Override
    public byte[] encode(Object value) throws IOException {
        return codec.obtain().encode(value);
    }

    @Override
    public @Nullable Object decode(byte[] json, Type type) throws IOException {
        return codec.obtain().decode(json, type);
    }

    /** {@link ObjectMapper#copy} throws for a subclass that does not override it. */
    private static final class Copy extends ObjectMapper {
        private static final long serialVersionUID = 1L;

        Copy(ObjectMapper original) {
            super(original);
        }
    }
}
