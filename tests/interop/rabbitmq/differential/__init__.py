"""Plays the same steps against RabbitMQ and Highwater, and compares the messages that survive. See README.md."""
