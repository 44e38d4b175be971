package io.github.ticketrail.client.internal;

import com.fasterxml.jackson.core.JsonGenerator;
import com.fasterxml.jackson.databind.BeanDescription;
import com.fasterxml.jackson.databind.JsonSerializer;
import com.fasterxml.jackson.databind.SerializationConfig;
import com.fasterxml.jackson.databind.SerializerProvider;
import com.fasterxml.jackson.databind.module.SimpleModule;
import com.fasterxml.jackson.databind.ser.BeanSerializerModifier;

/** Makes Jackson 2 refuse a field that holds a future, or other work that is not done. */
public final class OnlyData extends BeanSerializerModifier {
    private static final long serialVersionUID = 1L;

    private OnlyData() {}

    /** Returns the module that adds this check to a mapper. */
    public static SimpleModule module() {
        return new SimpleModule(OnlyData.class.getName()).setSerializerModifier(new OnlyData());
    }

    @Override
    public JsonSerializer<?> modifySerializer(SerializationConfig config, BeanDescription bean, JsonSerializer<?> usual) {
        return DataTypes.isData(bean.getBeanClass()) ? usual : new JsonSerializer<Object>() {
            @Override
            public void serialize(Object value, JsonGenerator json, SerializerProvider serializers) {
                throw DataTypes.notData(value.getClass());
            }
        };
    }
}
