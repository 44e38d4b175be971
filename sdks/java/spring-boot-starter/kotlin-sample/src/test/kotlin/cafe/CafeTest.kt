package cafe

import io.github.ticketrail.client.Call
import io.github.ticketrail.client.Inbox
import io.github.ticketrail.client.SagaInfo
import io.github.ticketrail.client.TaskException
import io.github.ticketrail.client.TicketrailClient
import io.github.ticketrail.client.testing.TestServer
import io.github.ticketrail.spring.SagaStep
import io.github.ticketrail.spring.SagaUndo
import io.github.ticketrail.spring.TicketrailAutoConfiguration
import io.github.ticketrail.spring.TicketrailListener
import org.assertj.core.api.Assertions.assertThat
import org.awaitility.Awaitility.await
import org.junit.jupiter.api.AfterAll
import org.junit.jupiter.api.Test
import org.junit.jupiter.api.TestInstance
import org.junit.jupiter.api.extension.ExtendWith
import org.springframework.beans.factory.getBean
import org.springframework.boot.SpringApplication
import org.springframework.boot.autoconfigure.AutoConfigurations
import org.springframework.boot.test.context.runner.ApplicationContextRunner
import org.springframework.boot.test.system.CapturedOutput
import org.springframework.boot.test.system.OutputCaptureExtension
import org.springframework.context.annotation.Bean
import org.springframework.stereotype.Component
import java.time.Duration
import java.util.concurrent.CopyOnWriteArrayList

@Component
class Barista {
    val returned: MutableList<Drink> = CopyOnWriteArrayList()

    @Bean
    fun inbox(): Inbox = Inbox.memory()

    @SagaStep("cup.take")
    fun take(drink: Drink) = drink.copy(size = "large")

    @SagaUndo("cup.return")
    fun giveBack(call: Call) {
        returned += call.ownOutput(Drink::class.java).get()
    }

    @SagaStep("cup.fill")
    fun fill(drink: Drink) {
        if (drink.name == "soup") throw TaskException.noEffect("SOLD_OUT", drink.name)
    }
}

class Suspending {
    @TicketrailListener("drinks")
    suspend fun brew(drink: Drink) = drink
}

@ExtendWith(OutputCaptureExtension::class)
@TestInstance(TestInstance.Lifecycle.PER_CLASS)
class CafeTest {
    private val patience = Duration.ofSeconds(60)
    private val server = TestServer.start()
    private val context = SpringApplication.run(Cafe::class.java, "--ticketrail.addr=${server.address()}")
    private val client = context.getBean<TicketrailClient>()

    @AfterAll
    fun stop() = server.use { context.close() }

    @Test
    fun `a listener and a lambda get data classes`(output: CapturedOutput) {
        client.queue("drinks").send(mapOf("name" to "tea"))
        await().atMost(patience).untilAsserted { assertThat(output.out).contains("served: Drink(name=hot tea, size=small)") }
    }

    @Test
    fun `a saga is completed or undone`() {
        server.apply(
            """
            sagas:
              cup:
                deadline: 15m
                steps:
                  - { name: take, queue: cup.take, undo: cup.return }
                  - { name: fill, queue: cup.fill, pivot: true }
            """.trimIndent(),
        )
        val cups = client.saga("cup")
        for ((name, phase) in mapOf("tea" to SagaInfo.Phase.COMPLETED, "soup" to SagaInfo.Phase.COMPENSATED)) {
            cups.start(name, Drink(name))
            assertThat(cups.await(name, patience).get().phase()).isEqualTo(phase)
        }
        assertThat(context.getBean<Barista>().returned).containsExactly(Drink("soup", "large"))
    }

    // By reflection, since Spring Boot 3 has these types in another package.
    @Test
    fun `actuator has both indicators`() {
        val endpoint = context.getBean("healthEndpoint")
        for (name in listOf("ticketrail", "ticketrailWorkers")) {
            val health = endpoint.javaClass.getMethod("healthForPath", Array<String>::class.java).invoke(endpoint, arrayOf(name))
            assertThat(health.javaClass.getMethod("getStatus").invoke(health)).hasToString("UP")
        }
    }

    @Test
    fun `a suspending listener fails the start`() {
        ApplicationContextRunner()
            .withConfiguration(AutoConfigurations.of(TicketrailAutoConfiguration::class.java))
            .withPropertyValues("ticketrail.addr=${server.address()}")
            .withUserConfiguration(Suspending::class.java)
            .run { assertThat(it.startupFailure).hasMessageContaining("it is a suspending function") }
    }
}
