//! The front end for RabbitMQ's management API.
