import { NestFactory } from "@nestjs/core";

import { AppModule } from "./app.module.js";
import { migrate } from "./database.js";

const role = process.argv[2];
if (role === "migrate") {
  await migrate();
} else if (role === "web") {
  const app = await NestFactory.create(AppModule.forRoot({ runsWorkers: false }));
  await app.enableShutdownHooks().listen(process.env.PORT ?? 3000, "127.0.0.1");
} else if (role === "worker") {
  const app = await NestFactory.createApplicationContext(AppModule.forRoot({ runsWorkers: true }));
  app.enableShutdownHooks();
} else {
  console.error("usage: shop migrate | web | worker");
  process.exitCode = 2;
}
