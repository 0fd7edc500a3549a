//! RabbitMQ's definitions files: their JSON, and the plan of an import.
