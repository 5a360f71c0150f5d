"""The HTTP client and server, their socket and address helpers, and transfers with executors."""
