"""Changes of the record that several planners share."""
