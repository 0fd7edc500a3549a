# One node without logins, for development and tests: docs/operate/containers.md.
name: highwater-standalone
services:
  highwater:
    build: {context: .., dockerfile: deploy/Dockerfile}
    environment: {HIGHWATER_STANDALONE: "true"}
    # gRPC, the console, Kafka, AMQP and its management API. Only on 127.0.0.1, because every client may do everything.
    ports: ["127.0.0.1:7400:7400", "127.0.0.1:7402:7402", "127.0.0.1:9094:9094", "127.0.0.1:5672:5672", "127.0.0.1:15672:15672"]
    volumes: ["data:/var/lib/highwater"]
volumes:
  data:
