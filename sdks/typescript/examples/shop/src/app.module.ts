import { Module, type DynamicModule } from "@nestjs/common";
import { TypeOrmModule } from "@nestjs/typeorm";
import { PostgresInbox } from "@ticketrail/client";
import { TicketrailModule } from "@ticketrail/client/nestjs";
import { DataSource, type EntityManager } from "typeorm";
import type { PostgresDriver } from "typeorm/driver/postgres/PostgresDriver.js";

import { databaseOptions } from "./database.js";
import { FulfilmentService } from "./fulfilment.service.js";
import { HealthController } from "./health.controller.js";
import { OrdersController } from "./orders.controller.js";

@Module({
  imports: [TypeOrmModule.forRootAsync({ useFactory: databaseOptions })],
  controllers: [HealthController, OrdersController],
  providers: [FulfilmentService],
})
export class AppModule {
  static forRoot({ runsWorkers }: { runsWorkers: boolean }): DynamicModule {
    const ticketrail = TicketrailModule.forRootAsync({
      inject: [DataSource],
      useFactory: (dataSource: DataSource) => {
        const pool = (dataSource.driver as PostgresDriver).master;
        const inbox = new PostgresInbox(pool).withOrm<EntityManager>((run) => dataSource.transaction(run));
        return { inbox, workers: runsWorkers && { concurrency: 8 } };
      },
    });
    return { module: AppModule, imports: [ticketrail] };
  }
}
