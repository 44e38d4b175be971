# Without a profile, one process migrates, serves and works.
spring:
  datasource:
    url: jdbc:postgresql://localhost/shop
    # Each running handler holds a connection, and there are five queues.
    hikari: { maximum-pool-size: 20, minimum-idle: 2 }
  jpa.open-in-view: false
  mvc.problemdetails.enabled: true
server:
  address: 127.0.0.1
  port: ${PORT:8080}
ticketrail.workers.concurrency: 4
---
spring.config.activate.on-profile: migrate | worker
spring.main.web-application-type: none
---
spring.config.activate.on-profile: migrate | web
ticketrail.workers.auto-startup: false
---
spring.config.activate.on-profile: web | worker
spring.flyway.enabled: false
