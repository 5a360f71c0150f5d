"""The admin interface: serves the dashboard, JSON and metrics, and accepts operators' commands."""
