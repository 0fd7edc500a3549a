//! Lists, changes, imports and exports RabbitMQ's objects for a client.
